package auth

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/events"
)

// accessChange is one part of a change to users, ACLs or quotas. previous is set if the part is destructive.
type accessChange struct{ change, previous string }

// auditAccessChange audits a change in every security mode. s is the state before it, and err its result.
func (a *Authorizer) auditAccessChange(ctx context.Context, s *access.State, err error, c *metav1.ChangeAccess) {
	for _, part := range describeChange(s, c) {
		if part.previous != "" && mayHaveChanged(err) {
			a.auditDestructive(ctx, s, err, Destructive{Previous: part.previous, security: true}, part.change)
		} else {
			a.auditChange(ctx, s, err, part.change)
		}
	}
}

// describeChange returns the parts of a change to s. They contain no secrets.
func describeChange(s *access.State, c *metav1.ChangeAccess) (parts []accessChange) {
	remove := func(previous, format string, args ...any) {
		parts = append(parts, accessChange{fmt.Sprintf(format, args...), previous})
	}
	add := func(format string, args ...any) { remove("", format, args...) }
	for _, u := range c.GetPutUsers() {
		if u.GetCreatedMs() != 0 {
			add("create user %s", u.GetName())
		}
		if u.Admin != nil {
			add("set admin=%t for user %s", u.GetAdmin(), u.GetName())
		}
		if u.Disabled != nil {
			add("set disabled=%t for user %s", u.GetDisabled(), u.GetName())
		}
	}
	for _, name := range c.GetDeleteUsers() {
		remove(describeUser(s, name), "delete user %s", name)
	}
	for _, keys := range c.GetSetScram() {
		if len(keys.GetSalt()) == 0 {
			remove(describeUser(s, keys.GetUser()), "delete the %s password of user %s", keys.GetMechanism(), keys.GetUser())
		} else {
			add("set the %s password of user %s", keys.GetMechanism(), keys.GetUser())
		}
	}
	for _, id := range c.GetDeleteTokens() {
		previous := "" // A new token replaces only expired ones.
		if t, ok := s.Token(id); ok && len(c.GetAddTokens()) == 0 {
			previous = fmt.Sprintf("user %s, label %q", t.GetUser(), t.GetLabel())
		}
		remove(previous, "delete token %s", id)
	}
	for _, t := range c.GetAddTokens() {
		add("create token %s of user %s", t.GetId(), t.GetUser())
	}
	added := access.ACLsFromProto(c.GetAddAcls())
	for _, acl := range access.ACLsFromProto(c.GetRemoveAcls()) {
		previous := acl.String()
		if slices.Contains(added, acl) {
			previous = ""
		}
		remove(previous, "remove ACL %s", acl)
	}
	for _, acl := range added {
		add("add ACL %s", acl)
	}
	for _, q := range c.GetSetQuotas() {
		add("set quota %s=%.10g for user %q", q.GetKind(), q.GetPerSecond(), q.GetUser())
	}
	if c.GetMode() != "" {
		add("set mode %s", c.GetMode())
	}
	return parts
}

// describeUser returns what is lost with a user, without its secrets.
func describeUser(s *access.State, name string) string {
	u, _ := s.User(name)
	var mechanisms, quotas []string
	for _, keys := range u.Scram {
		mechanisms = append(mechanisms, keys.GetMechanism())
	}
	for _, q := range s.Quotas() {
		if q.User == name {
			quotas = append(quotas, fmt.Sprintf("%s=%.10g", q.Kind, q.PerSecond))
		}
	}
	return cmp.Or(events.Join(
		events.If(u.Admin, "admin"), events.If(u.Disabled, "disabled"), events.List("passwords", mechanisms),
		events.If(len(u.Tokens) > 0, fmt.Sprintf("tokens %d", len(u.Tokens))), events.List("quotas", quotas),
	), "no passwords, tokens or quotas")
}
