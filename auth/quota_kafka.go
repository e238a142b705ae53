package auth

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/streamhouse/streamhouse/fsm/access"
)

// After each response, the node stops reading from a Kafka connection for as long as the connection's user is in debt.
// A client could evade this delay by reconnecting, so the functions in this file also check the debt before a request
// is served.

// responseWindow limits the size of one response to the quota earned in this time.
const responseWindow = 2 * time.Second

// MaxResponseBytes returns the maximum size of a response to the caller. It is 0 while the caller is in debt, and
// math.MaxInt if the caller has no quota.
func (a *Authorizer) MaxResponseBytes(ctx context.Context, kind access.QuotaKind) int {
	q := a.quota(ctx, kind)
	switch {
	case q.PerSecond == 0:
		return math.MaxInt
	case a.debts.add(q, 0, 0) > 0:
		return 0
	default:
		return int(min(math.Ceil(q.PerSecond*responseWindow.Seconds()), math.MaxInt32))
	}
}

// TryCharge counts bytes against the caller's quota unless the caller is in debt, and reports whether it did.
// Concurrent requests can each get the same limit, so a request may send its response only if TryCharge succeeds.
func (a *Authorizer) TryCharge(ctx context.Context, kind access.QuotaKind, bytes int) bool {
	return a.debts.add(a.quota(ctx, kind), bytes, 0) <= 0
}

// WaitForQuota waits until the caller's current debt is paid off. While it waits, the request's size n counts as
// additional debt, so that requests on many connections are admitted one at a time. The request itself is not charged.
// WaitForQuota fails only if ctx is done.
func (a *Authorizer) WaitForQuota(ctx context.Context, kind access.QuotaKind, n int) error {
	const limit = maxDebt / 2 // leaves capacity for the debt to grow by n
	q := a.quota(ctx, kind)
	if a.debts.add(q, 0, 0) <= 0 {
		return nil
	}
	a.metrics.throttled.WithLabelValues(string(kind)).Inc()
	owed := a.debts.add(q, n, limit)
	for ; owed > limit; owed = a.debts.add(q, n, limit) {
		if err := delayClient(ctx, maxDelay); err != nil {
			return err
		}
		q = a.quota(ctx, kind)
	}
	defer a.debts.refund(q, n)
	for ; owed > 0 && a.quota(ctx, kind) == q; owed -= maxDelay { // a new quota starts without debt
		if err := delayClient(ctx, min(owed, maxDelay)); err != nil {
			return err
		}
	}
	return nil
}

// mutations is the state of the partition quota for one Kafka request that creates or deletes partitions (KIP-599).
type mutations struct {
	strict bool
	// throttled is set if the caller must wait after this request until its debt is paid off.
	throttled atomic.Bool
}

type mutationsKey struct{}

// WithMutationQuota returns the context for a Kafka request that creates or deletes partitions. If strict is set, the
// request is rejected while the caller is in debt. Older request versions have no error code for this rejection, so
// they are served and the caller is throttled afterward. In both cases Delay returns the throttle time.
func WithMutationQuota(ctx context.Context, strict bool) context.Context {
	return context.WithValue(ctx, mutationsKey{}, &mutations{strict: strict})
}

// mutationsOf returns the state that WithMutationQuota stored in ctx, or nil if there is none.
func mutationsOf(ctx context.Context) *mutations {
	m, _ := ctx.Value(mutationsKey{}).(*mutations)
	return m
}

// ReserveDeletedPartitions charges the deletion of n partitions to the caller's quota, like ReservePartitions. Only
// Kafka requests are charged for deletions, and a deletion is never rejected for its size.
func (a *Authorizer) ReserveDeletedPartitions(ctx context.Context, n int) (finish func(error), err error) {
	if mutationsOf(ctx) == nil {
		n = 0
	}
	return a.reserveMutation(ctx, a.quota(ctx, access.Partitions), n)
}
