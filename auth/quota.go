package auth

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// burst limits the unused quota that an idle user can accumulate to the amount earned in this time.
	burst = time.Second
	// maxDelay is the longest time that a node holds a request in memory to throttle it.
	maxDelay = time.Second
	// maxDebt limits how long a user can be throttled, however large the request was.
	maxDebt = 10 * time.Minute
)

// debts holds a token bucket for each user and quota kind. As in Kafka, a bucket can go negative, because the size of a
// response is known only after the read, and a batch may exceed one second's quota. A negative balance is called debt,
// and is measured as the time that the bucket needs to refill to zero.
type debts struct {
	mu  sync.Mutex
	all map[debtor]debt // guarded by mu
}

type debtor struct {
	user string
	kind access.QuotaKind
}

type debt struct {
	rate   float64
	paidAt time.Time
}

// add charges n units to the bucket for q, unless the bucket's debt already exceeds limit. It returns the debt before
// the charge. The debt is negative if the user had unused quota.
func (d *debts) add(q access.Quota, n int, limit time.Duration) time.Duration {
	if q.PerSecond == 0 {
		return 0
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	now, key, owed := time.Now(), debtor{q.User, q.Kind}, -burst
	if old := d.all[key]; old.rate == q.PerSecond { // a changed quota starts without debt
		owed = max(old.paidAt.Sub(now), -burst)
	}
	if n > 0 && owed <= limit {
		d.all[key] = debt{q.PerSecond, now.Add(min(owed+quotaTime(q, n), maxDebt))}
	}
	return owed
}

// quotaTime returns how long it takes to earn n units at the rate of q, capped at burst plus maxDebt.
func quotaTime(q access.Quota, n int) time.Duration {
	return time.Duration(min(float64(n)/q.PerSecond, (burst+maxDebt).Seconds()) * float64(time.Second))
}

// refund reverses a charge of n units made by add.
func (d *debts) refund(q access.Quota, n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	key := debtor{q.User, q.Kind}
	if old := d.all[key]; old.rate == q.PerSecond {
		d.all[key] = debt{q.PerSecond, old.paidAt.Add(-quotaTime(q, n))}
	}
}

func (d *debts) sweep() {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.all, func(_ debtor, old debt) bool { return time.Since(old.paidAt) > burst })
}

// quota returns the caller's quota of the given kind. The rate is 0 if the caller has none.
func (a *Authorizer) quota(ctx context.Context, kind access.QuotaKind) access.Quota {
	s := a.state()
	if !s.HasQuotas() {
		return access.Quota{}
	}
	p, _ := callOf(ctx).principal(s) // the error is irrelevant, because the request has already been allowed
	q := access.Quota{User: p.User, Kind: kind, PerSecond: s.Rate(p.User, kind)}
	if q.PerSecond == 0 && !p.Admin {
		q.PerSecond = s.Rate(access.DefaultUser, kind)
	}
	return q
}

// Charge counts bytes against the caller's quota, which may delay its next requests.
//
// If the caller has used at least half of its burst and has no request quota, it can send smaller requests without
// losing throughput. Charge then returns the time needed to earn the bytes at the quota's rate. Otherwise it returns 0.
func (a *Authorizer) Charge(ctx context.Context, kind access.QuotaKind, bytes int) time.Duration {
	q := a.quota(ctx, kind)
	if q.PerSecond == 0 {
		return 0
	}
	cost := quotaTime(q, bytes)
	if owed := a.debts.add(q, bytes, maxDebt); owed+cost < -burst/2 || a.quota(ctx, access.Requests).PerSecond > 0 {
		return 0
	}
	return cost
}

// ReservePartitions charges n new partitions to the caller's quota, or returns an error if the quota does not allow
// them. The calling code must pass the outcome of the change to finish. If the change definitely failed, finish refunds
// the partitions.
func (a *Authorizer) ReservePartitions(ctx context.Context, n int) (finish func(error), err error) {
	q := a.quota(ctx, access.Partitions)
	if limit := max(q.PerSecond*maxDebt.Seconds(), 1); q.PerSecond > 0 && float64(n) > limit {
		return nil, reason.Invalid("partitions", "the quota of user %s allows at most %d new partitions per request", q.User, int(limit))
	}
	return a.reserveMutation(ctx, q, n)
}

// reserveMutation charges the creation or deletion of n partitions if the quota q allows it.
func (a *Authorizer) reserveMutation(ctx context.Context, q access.Quota, n int) (finish func(error), err error) {
	if q.PerSecond == 0 || n <= 0 {
		return func(error) {}, nil
	}
	m, limit := mutationsOf(ctx), time.Duration(0)
	if m != nil && !m.strict {
		limit = maxDebt - maxDelay // debt is capped at maxDebt, so further partitions would not be charged
	}
	if owed := a.debts.add(q, n, limit); owed > limit {
		a.metrics.throttled.WithLabelValues(string(q.Kind)).Inc()
		if m != nil {
			m.throttled.Store(true)
		}
		return nil, quotaExceeded(q, owed)
	}
	if m != nil && !m.strict {
		m.throttled.Store(true)
	}
	return func(err error) {
		if err != nil && !slices.Contains(unknownOutcomes, reason.Of(err).Reason) {
			a.debts.refund(q, n)
		}
	}, nil
}

// unknownOutcomes lists the failures after which a change may still have been applied.
var unknownOutcomes = []reason.Reason{reason.OutcomeUnknown, reason.DeadlineExceeded, reason.Canceled, reason.Internal}

// quotaExceeded returns the error for a request that exceeds a quota. It uses a reason that all client versions retry.
func quotaExceeded(q access.Quota, owed time.Duration) error {
	return reason.New(reason.TooManyInflightBytes, "user %s exceeded its quota of %.10g %s per second; retry in %s; nothing was written",
		q.User, q.PerSecond, q.Kind, owed.Round(time.Millisecond)).With("quota", string(q.Kind))
}

// chargeRequests charges the given number of requests, unless they would have to wait longer than limit. Among the
// quotas that apply to the caller's method, it returns the one that causes the longest delay, and that delay.
func (a *Authorizer) chargeRequests(ctx context.Context, requests int, limit time.Duration) (q access.Quota, owed time.Duration) {
	if !a.state().HasQuotas() {
		return q, 0
	}
	m := callOf(ctx).rules
	if m.AllowAnonymous {
		return q, 0
	}
	if mutation := mutationsOf(ctx); mutation != nil && mutation.throttled.Load() {
		m.Quota = access.Partitions
	}
	q = a.quota(ctx, m.Quota)
	if owed = a.debts.add(q, 0, limit); owed <= limit {
		requestQuota := a.quota(ctx, access.Requests)
		if d := a.debts.add(requestQuota, requests, limit); d > owed {
			q, owed = requestQuota, d
		}
	}
	if owed > 0 {
		a.metrics.throttled.WithLabelValues(string(q.Kind)).Add(float64(requests))
	}
	return q, max(owed, 0)
}

// Throttle counts a request and returns how long the caller's quotas delay it. It rejects a request that would wait
// longer than maxDelay.
func (a *Authorizer) Throttle(ctx context.Context) (time.Duration, error) {
	q, owed := a.chargeRequests(ctx, 1, maxDelay)
	if owed > maxDelay {
		ClientRow(ctx).CountThrottle(maxDelay) // If the client keeps retrying, its retries cover the rest.
		return 0, quotaExceeded(q, owed)
	}
	return owed, nil
}

// Delay counts a request on a stream or connection, and returns how long the next request must wait.
func (a *Authorizer) Delay(ctx context.Context) time.Duration {
	_, owed := a.chargeRequests(ctx, 1, maxDebt)
	return owed
}

// Wait sleeps for a delay returned by Delay or Throttle. It returns early if a quota change clears the debt.
func (a *Authorizer) Wait(ctx context.Context, delay time.Duration) error {
	for delay > 0 {
		step := min(delay, maxDelay)
		if err := delayClient(ctx, step); err != nil {
			return err
		}
		_, owed := a.chargeRequests(ctx, 0, maxDebt)
		delay = min(delay-step, owed)
	}
	return nil
}

// delayClient sleeps for d, which counts as the client's throttled time.
func delayClient(ctx context.Context, d time.Duration) error {
	ClientRow(ctx).CountThrottle(d)
	return pause.For(ctx, d)
}
