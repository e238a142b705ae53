package routing

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
)

const (
	// quickReadTimeout is how long a request waits for the records of one partition before it tries the next. A GET
	// continues after the timeout, so a later attempt finds the records in the cache.
	quickReadTimeout = 25 * time.Millisecond
	// maxSlowReads limits how many of those timeouts one request sits through.
	maxSlowReads = 8
)

// ErrSlowRead means that a queue has records, but has locked none because it could not read them in time.
var ErrSlowRead = reason.Sentinel(reason.ObjectStoreUnavailable, "the records of the queue could not be read in time; retry")

// Claim is a request's attempt to lock records of one share partition that this node leads.
type Claim struct {
	Leader *share.Leader
	Key    share.Key
	// The outcome, which is complete after AwaitClaims.
	share.Acquired
	Err error

	pending *share.Acquisition
}

// BeginClaims plans locks in the order of claims until the limits of req are reached, and returns the size of their
// batches. It waits for a slow read only if it has found nothing else, and then for at most readTimeout. The caller must
// call AwaitClaims, or refund the claims.
func BeginClaims(ctx context.Context, claims []*Claim, req share.AcquireRequest, readTimeout time.Duration) (bytes int) {
	p := claimPlan{remaining: req}
	var slow []*Claim
	for len(claims) > 0 && p.bytes == 0 && len(slow) < maxSlowReads {
		if claims = p.add(ctx, claims, quickReadTimeout); len(claims) > 0 {
			slow, claims = append(slow, claims[0]), claims[1:]
		}
	}
	if p.bytes == 0 && len(slow) > 0 && readTimeout > 0 {
		p.add(ctx, slow[:1], readTimeout)
	}
	return p.bytes
}

// claimPlan divides the limits of a request among its partitions.
type claimPlan struct {
	remaining share.AcquireRequest
	bytes     int
}

// add begins claims until the request is full. If a read is slow, it stops and returns the claims from that one on.
func (p *claimPlan) add(ctx context.Context, claims []*Claim, timeout time.Duration) (rest []*Claim) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for i, c := range claims {
		p.remaining.Key, p.remaining.Accompanied = c.Key, p.bytes > 0
		a, err := c.Leader.BeginAcquire(ctx, p.remaining)
		if err != nil && ctx.Err() != nil {
			c.Err = ErrSlowRead
			return claims[i:]
		}
		if c.Err = err; err != nil {
			continue
		}
		c.pending = a
		p.bytes += a.Bytes
		p.remaining.MaxRecords -= a.Records
		p.remaining.MaxBytes -= a.Bytes
		// Throttled records may crash their consumer, which would use up a delivery of all others in the response.
		if p.remaining.MaxRecords <= 0 || p.remaining.MaxBytes <= 0 || a.Throttled {
			break
		}
	}
	return nil
}

// AwaitClaims waits until the planned locks are committed. Their shards commit concurrently.
func AwaitClaims(ctx context.Context, claims []*Claim) {
	for _, c := range claims {
		if c.pending != nil {
			c.pending.Flush()
		}
	}
	for _, c := range claims {
		if c.pending != nil {
			c.Acquired, c.Err = c.pending.Wait(ctx)
			c.pending = nil
		}
	}
}

// Planned reports whether BeginClaims has found records for a claim that has not been awaited.
func (c *Claim) Planned() bool { return c.pending != nil && c.pending.Records > 0 }

// Resume calls share.Acquisition.Resume for a planned claim.
func (c *Claim) Resume() bool { return c.pending.Resume() }

// Refund unlocks the records of a claim that will not be sent.
func (c *Claim) Refund() {
	if c.Planned() {
		c.pending.Refund()
	} else if c.Records > 0 {
		c.Leader.Refund(c.Key, c.LockID)
	}
	c.Acquired, c.pending = share.Acquired{}, nil
}

// QueueLeader returns the queues of a replica if it is the leader and serves the partition.
func QueueLeader(local Replica, partitionID uint64) (*share.Leader, error) {
	if _, err := local.LeaderBounds(partitionID); err != nil {
		return nil, err
	}
	return local.Queues(), nil
}
