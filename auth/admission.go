package auth

import (
	"context"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/fsm/access"
)

// Admit returns nil if the caller may use the request's method on at least one resource. A listener calls Admit before
// reading the request body. Denials are audited. Admit may wait for the metadata leader.
func (a *Authorizer) Admit(ctx context.Context) error {
	if decided, err := a.TryAdmit(ctx); decided {
		return err
	}
	c := callOf(ctx)
	return a.decideFresh(ctx, c, func() *denial { return a.checkMethod(c) })
}

// TryAdmit is the non-blocking version of Admit. If decided is false, the listener must call Admit.
func (a *Authorizer) TryAdmit(ctx context.Context) (decided bool, err error) {
	c := callOf(ctx)
	if c.rules.AllowAnonymous {
		return true, nil
	}
	if a.mustCatchUp(c) || !a.issuer.tryCheck(c.token) {
		return false, nil
	}
	d := a.checkMethod(c)
	if d != nil && !c.anonymous() {
		return false, nil
	}
	return true, a.reportDenial(ctx, c, d)
}

// MustAuthenticate reports whether c lacks acceptable credentials. Admit denies such a caller every method that is not
// marked as Open.
func (a *Authorizer) MustAuthenticate(c Caller) bool {
	return a.decide(&call{Caller: c}, accessCheck{}).rejects()
}

// TrustsTraceContext reports whether the caller's trace context should be used. A trace context lets a caller force the
// sampling of all its requests, so a cluster that enforces ACLs ignores the trace context of unauthenticated callers.
func (a *Authorizer) TrustsTraceContext(ctx context.Context) bool {
	return a.Mode() != access.Enforce || !callOf(ctx).anonymous()
}

// checkMethod returns an enforced denial if the caller has none of the method's permissions on any resource. It ignores
// denials that are not enforced, because Authorize audits them later with the name of the resource.
func (a *Authorizer) checkMethod(c *call) *denial {
	m := &c.rules
	needs := m.Permissions
	switch {
	case m.AnyUser, len(needs) > 0 && strings.HasPrefix(c.method, Kafka): // check only the credentials; Kafka responses report denials per resource
		needs = []Permission{{}}
	case len(needs) == 0: // the method has no rules
		needs = []Permission{AlterCluster}
	case len(m.Alternatives) > 0:
		needs = slices.Concat(needs, m.Alternatives)
	}
	var first *denial
	for _, need := range needs {
		d := a.decide(c, accessCheck{op: need.Operation, resource: access.AnyResource(need.Type)})
		if !d.rejects() {
			return nil
		}
		if first == nil {
			first = d
		}
	}
	return first
}
