package auth

import (
	"context"
	"strings"

	"github.com/streamhouse/streamhouse/fsm/access"
)

// Admit returns nil if the caller may call its method at all. A listener asks before it reads the request. A refusal is audited. It may
// wait for the metadata's leader.
func (a *Authorizer) Admit(ctx context.Context) error {
	if decided, err := a.TryAdmit(ctx); decided {
		return err
	}
	c := callOf(ctx)
	return a.settle(ctx, c, func() *refusal { return a.admission(c, Methods[c.method]) })
}

// TryAdmit is Admit if that need not wait.
func (a *Authorizer) TryAdmit(ctx context.Context) (decided bool, err error) {
	c := callOf(ctx)
	m := Methods[c.method]
	if m.Open {
		return true, nil
	}
	if a.mustCatchUp(c) || !a.issuer.tryCheck(c.token) {
		return false, nil
	}
	r := a.admission(c, m)
	if r != nil && !c.anonymous() {
		return false, nil
	}
	return true, a.report(ctx, c, r)
}

// Stranger reports whether Admit refuses a caller all methods that are not open.
func (a *Authorizer) Stranger(c Caller) bool {
	return a.decide(&call{Caller: c}, question{}).stands()
}

// MayTrace reports whether the caller's trace context counts. With it a caller has every call sampled, so a cluster that enforces takes
// none from callers without credentials.
func (a *Authorizer) MayTrace(ctx context.Context) bool {
	return a.Mode() != access.Enforce || !callOf(ctx).anonymous()
}

// admission returns a refusal that stands if the caller has none of the method's rights on any resource. Authorize audits those that do not
// stand, with the name of the resource.
func (a *Authorizer) admission(c *call, m Method) *refusal {
	needs := m.Needs
	switch {
	case m.AnyUser, len(needs) > 0 && strings.HasPrefix(c.method, Kafka): // Kafka's answers have an error for each resource
		needs = []Right{{}}
	case len(needs) == 0: // the table lacks the method
		needs = []Right{alterCluster}
	}
	var first *refusal
	for _, need := range needs {
		r := a.decide(c, question{op: need.Operation, resource: access.Some(need.Type)})
		if !r.stands() {
			return nil
		}
		if first == nil {
			first = r
		}
	}
	return first
}
