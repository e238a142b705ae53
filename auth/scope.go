package auth

import (
	"context"

	"github.com/streamhouse/streamhouse/fsm/access"
)

// Scope holds the permissions of one caller at one moment. It is faster than Authorizer.Allows for many resources,
// because it verifies the credentials only once. Equal scopes allow the same, so a Scope can be the key of a cache. The
// zero value allows nothing.
type Scope struct {
	all        bool
	state      *access.State
	user, host string
}

// Scope returns the caller's current permissions.
func (a *Authorizer) Scope(ctx context.Context) Scope {
	c, s := callOf(ctx), a.state()
	if a.decide(c, accessCheck{}).rejects() {
		return Scope{}
	}
	if s.Mode() != access.Enforce {
		return Scope{all: true}
	}
	switch p, err := c.principal(s); {
	case err != nil:
		return Scope{}
	case p.Admin:
		return Scope{all: true}
	default:
		return Scope{state: s, user: p.User, host: c.host}
	}
}

// Allows reports whether the caller may perform op on r.
func (s Scope) Allows(op access.Operation, r access.Resource) bool {
	if s.state == nil {
		return s.all
	}
	allowed, _ := s.state.Decide(s.user, s.host, op, r)
	return allowed
}
