package broker

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// producerIDBlockSize is how many producer ids a node allocates from the metadata group at a time.
	producerIDBlockSize = 1000
	// maxBlockAge is far below the time after which producers expire, so a new id is above all expired ones.
	maxBlockAge = time.Hour
	// renewTimeout limits the wait for a new block while the old one has ids left. After a failure, the old block is used
	// for renewBackoff, so that producers can start while the metadata group is unavailable.
	renewTimeout = time.Second
	renewBackoff = 10 * time.Second
)

// producerIDs hands out ids from the block that this node has allocated. The rest of the block is discarded when the
// node stops. It is also discarded once it is stale, because a producer with an old id is allowed to start above sequence 0,
// and can then lose its first batch.
type producerIDs struct {
	// allocating is held while a block is allocated. It is a channel rather than a mutex so that a waiter can be
	// canceled.
	allocating chan struct{}

	mu   sync.Mutex
	next int64 // guarded by mu
	end  int64 // guarded by mu; first id after the block
	// allocatedAt is when the block was allocated, and failedAt is when a renewal last failed. Both are guarded by mu.
	allocatedAt, failedAt time.Time
}

// pop returns the next id, unless the block is used up or should be renewed. Ids below fresh are stale.
func (p *producerIDs) pop(fresh int64) (int64, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next == 0 {
		p.next++ // skip 0, because a request with id 0 asks for a new id
	}
	stale := p.next < fresh || time.Since(p.allocatedAt) > maxBlockAge
	if p.next >= p.end || stale && time.Since(p.failedAt) > renewBackoff {
		return 0, false
	}
	p.next++
	return p.next - 1, true
}

// renew replaces the block. It returns an error only if no ids are left. The caller must hold allocating.
func (p *producerIDs) renew(ctx context.Context, meta metadata.Proposer) error {
	p.mu.Lock()
	hasIDs := p.next < p.end
	p.mu.Unlock()
	if hasIDs {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), renewTimeout) // a canceled request must not start the backoff
		defer cancel()
	}
	res, err := meta.Propose(ctx, fsm.AllocateProducerIDsCommand(producerIDBlockSize))
	first := res.GetFirstProducerId()
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case err == nil:
		p.next, p.end, p.allocatedAt, p.failedAt = first, first+producerIDBlockSize, time.Now(), time.Time{}
	case hasIDs:
		p.failedAt, err = time.Now(), nil
	}
	return err
}

// InitProducer returns a new producer id with epoch 0. If id identifies an existing producer, it returns that id with
// the next epoch instead, unless the epochs are exhausted or the id predates a cluster recovery.
func (b *Broker) InitProducer(ctx context.Context, id int64, epoch int32) (newID int64, newEpoch int32, err error) {
	if err := b.auth.Authorize(ctx, access.Write, access.AnyResource(access.Topics)); err != nil {
		return 0, 0, err
	}
	switch {
	case id < 0:
		return 0, 0, reason.Invalid("producer_id", "got %d; must not be negative", id)
	case epoch < 0 || epoch > math.MaxInt16:
		return 0, 0, reason.Invalid("producer_epoch", "got %d; must be between 0 and %d", epoch, math.MaxInt16)
	case id > 0:
		if err := b.checkAllocated(ctx, id); err != nil {
			return 0, 0, err
		}
		// A cluster recovery loses the state of producers, so a retry under an id from before the recovery would be
		// stored twice.
		if epoch < math.MaxInt16 && id >= b.meta.View().FirstProducerID() {
			return id, epoch + 1, nil
		}
	}
	if newID, err = b.newProducerID(ctx); err != nil {
		b.CountProduceError("", err) // A producer without an id sends no request that could fail instead.
		return 0, 0, err
	}
	auth.ClientRow(ctx).CountProducer()
	return newID, 0, nil
}

// checkAllocated returns an error if the id was never allocated. It waits for a barrier before it rejects an id.
func (b *Broker) checkAllocated(ctx context.Context, id int64) error {
	if id < b.meta.View().NextProducerID() {
		return nil
	}
	if err := b.meta.Barrier(ctx); err != nil {
		return err
	}
	if id < b.meta.View().NextProducerID() {
		return nil
	}
	return reason.Invalid("producer_id", "%d was never allocated", id)
}

func (b *Broker) newProducerID(ctx context.Context) (int64, error) {
	p, fresh := &b.ids, b.meta.View().FreshProducerID()
	for {
		if id, ok := p.pop(fresh); ok {
			return id, nil
		}
		if err := b.lockAllocation(ctx); err != nil {
			return 0, err
		}
		id, ok := p.pop(fresh) // another request may have allocated a block in the meantime
		var err error
		if !ok {
			err = p.renew(ctx, b.cfg.Commands)
		}
		<-p.allocating
		if ok || err != nil {
			return id, err
		}
	}
}

// lockAllocation waits until no other request is allocating producer ids. If ctx ends during an outage of the metadata
// group, the error reports the outage, as that of the other request will.
func (b *Broker) lockAllocation(ctx context.Context) error {
	start := time.Now()
	select {
	case b.ids.allocating <- struct{}{}:
		return nil
	case <-ctx.Done():
	}
	if _, known := b.meta.Leader(); known && time.Since(start) < routing.StallTime {
		return ctx.Err()
	}
	return reason.Outage(fmt.Errorf("wait for a block of producer ids: %w: %w", metadata.ErrNoLeader, ctx.Err()))
}
