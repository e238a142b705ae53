package auth

import (
	"context"
	"slices"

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

// AllowsAll reports whether the caller is certain to be allowed op on every resource of a type. It returns false if the
// caller has any deny ACL for that type.
func (s Scope) AllowsAll(op access.Operation, t access.ResourceType) bool {
	if s.state == nil {
		return s.all
	}
	denies := func(a access.ACL) bool {
		return a.Deny && a.Type == t && (a.User == s.user || a.User == access.Wildcard)
	}
	// Only a wildcard matches the empty name.
	return s.Allows(op, access.Resource{Type: t}) && !slices.ContainsFunc(s.state.ACLs(), denies)
}

// Allows reports whether the caller may perform op on r.
func (s Scope) Allows(op access.Operation, r access.Resource) bool {
	if s.state == nil {
		return s.all
	}
	allowed, _ := s.state.Decide(s.user, s.host, op, r)
	return allowed
}
