package httpapi

import (
	"context"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/reason"
)

var errNotBasicOrBearer = reason.Sentinel(reason.Unauthenticated, `the Authorization header must have the form "Basic BASE64" with a user and a password, or "Bearer TOKEN"`)

// logInBasic identifies the caller by the request's HTTP Basic credentials, if it has any.
//
// No response has a Basic challenge. The registry's clients send their credentials without one, and a browser would
// attach the password to all later requests to this port.
func (x *exchange) logInBasic(ctx context.Context) error {
	user, password, ok := x.r.BasicAuth()
	if !ok || auth.Methods[x.route.method()].AllowAnonymous {
		return nil
	}
	if !x.s.started.Load() {
		return x.s.errStarting()
	}
	var decided bool
	if x.caller, decided = x.s.auth.TryBasic(x.peer, user, password); decided {
		return nil
	}
	if err := x.checkBrowser(); err != nil { // a page of another site must not get to try passwords
		return err
	}
	release, err := x.takeSlot(x.s.unauthenticated)
	if err != nil {
		return err
	}
	defer release()
	ctx, cancel := context.WithTimeout(ctx, routing.DefaultDeadline)
	defer cancel()
	x.caller, err = x.s.auth.CheckBasic(auth.WithCall(ctx, x.peer, x.route.method()), user, password)
	return err
}
