package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/streamhouse/streamhouse/auth"
)

const (
	// loginTimeout is how long a client has to authenticate, if authentication is required.
	loginTimeout = 10 * time.Second
	// maxUnauthenticatedBytes limits the size of a request from an unauthenticated client. Such requests bypass the
	// limiter, so that only authenticated clients can hold memory that other requests wait for.
	maxUnauthenticatedBytes = 16 << 10
)

var errLoginFailed = errors.New("authentication failed")

// identity holds the caller and the authentication state of a connection. Only the reader uses it.
type identity struct {
	caller auth.Caller
	// login is the SASL exchange in progress, or nil. After SaslHandshake v0, rawSASL is set and the client sends SASL
	// messages without a request header.
	login   *auth.Login
	rawSASL bool
	// loginFailed is set if authentication failed. The connection is then closed after the current response is written.
	loginFailed bool
	// loginTimer closes the connection if the client does not authenticate in time. It is nil if authentication is not
	// required.
	loginTimer *time.Timer
}

// identify determines the caller from the connection, and starts the login timer if the caller must authenticate.
func (c *conn) identify() {
	if c.id.caller = auth.CallerOf(c.Conn); c.server.auth.MustAuthenticate(c.id.caller) {
		c.id.loginTimer = time.AfterFunc(loginTimeout, c.abort)
	}
}

func (id *identity) stopTimer() {
	if id.loginTimer != nil {
		id.loginTimer.Stop()
	}
}

// admit checks that the caller may send the next request, and returns the request's context. Only the size of the
// request has been read at this point. As in Kafka, a failure closes the connection, because the protocol has no way to
// report it.
func (c *conn) admit(ctx context.Context, size int) (context.Context, error) {
	head, err := c.in.Peek(2)
	if err != nil {
		return ctx, err
	}
	key := keyOf(head)
	rules := c.server.apis[key].rules
	if size > maxUnauthenticatedBytes && rules.AllowAnonymous && c.server.auth.MustAuthenticate(c.id.caller) {
		return ctx, badFrame("request of %d bytes exceeds the limit of %d bytes before authentication", size, maxUnauthenticatedBytes)
	}
	ctx = auth.WithRules(ctx, c.id.caller, auth.Kafka+key.Name(), rules)
	if !rules.AllowAnonymous { // the timer is no longer needed: if Admit rejects the caller, the connection is closed
		c.id.stopTimer()
	}
	auth.SetClient(ctx, c.client.Client, c.client.row) // The request's own client id is not read until its quota allows it.
	if err = c.server.auth.Admit(ctx); err != nil {
		c.reportUnadmitted(ctx, err)
	}
	return ctx, err
}
