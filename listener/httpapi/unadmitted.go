package httpapi

import (
	"context"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/internal/connlimit"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// maxUnadmitted limits the concurrent requests that wait for a decision on their credentials, and separately those
// that need no credentials. As in the gRPC listener, a single host may use half of the slots.
const maxUnadmitted = 32

var errTooManyUnadmitted = reason.Sentinel(reason.NoLeader, "too many requests without accepted credentials are in progress; retry later")

func newUnadmittedSlots() *connlimit.Limiter {
	return &connlimit.Limiter{Total: maxUnadmitted, PerHost: maxUnadmitted / 2}
}

func (x *exchange) takeSlot(slots *connlimit.Limiter) (release func(), err error) {
	if release, err = slots.AdmitHost(hostName(x.r.RemoteAddr)); err != nil {
		return nil, errTooManyUnadmitted
	}
	return release, nil
}

// authenticate checks that the caller may use the route, and holds a slot if it has to wait for the decision.
func (x *exchange) authenticate(ctx context.Context) error {
	if decided, err := x.s.auth.TryAdmit(ctx); decided {
		return err
	}
	release, err := x.takeSlot(x.s.undecided)
	if err != nil {
		return err
	}
	defer release()
	return x.s.auth.Admit(ctx)
}

// limitUnauthenticated takes a slot for a request that lacks credentials or presents them in its body. A flood of
// logins would otherwise queue for the password check, which Kafka's logins share.
func (x *exchange) limitUnauthenticated() (release func(), err error) {
	if auth.Methods[x.route.method()].AllowAnonymous && (x.route.hasBody || x.s.auth.MustAuthenticate(x.caller)) {
		return x.takeSlot(x.s.unauthenticated)
	}
	return func() {}, nil
}
