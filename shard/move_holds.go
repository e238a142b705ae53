package shard

import (
	"context"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
)

// holdTimeout limits how long a request waits for the outcome of a move. A move normally needs a few commits after its
// fence. If it takes longer, a leader has failed, and the other partitions of a Kafka request should not wait for it.
const holdTimeout = time.Second

// hold makes the requests for the partitions of a move wait until the outcome is applied. Apply would reject them, but a
// rejection costs a Kafka client its backoff, and the client's next batch could overtake the rejected one. A hold is
// only in the leader's memory, so safety never depends on it. Its fields are guarded by proposer.mu.
type hold struct {
	partitions []uint64
	// until is when requests stop waiting at the source. At the destination it is zero, and each request waits for
	// holdTimeout, because requests arrive there only after the move has finished.
	until time.Time
	ended chan struct{}
}

func newHold() *hold { return &hold{ended: make(chan struct{})} }

// startHold stops queueing the batches of the partitions.
func (p *proposer) startHold(h *hold, partitions []uint64, incoming bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if h.partitions = partitions; !incoming {
		h.until = time.Now().Add(holdTimeout)
	}
	for _, id := range partitions {
		p.holds[id] = h
	}
	p.holding.Store(len(p.holds) > 0)
}

func (p *proposer) endHold(h *hold) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range h.partitions {
		if p.holds[id] == h {
			delete(p.holds, id)
		}
	}
	p.holding.Store(len(p.holds) > 0)
	close(h.ended)
}

// heldLocked returns the partitions of the batches that are in a hold.
func (p *proposer) heldLocked(batches []AppendBatch) (ids []uint64) {
	for i := 0; len(p.holds) > 0 && i < len(batches); i++ {
		if id := batches[i].PartitionID; p.holds[id] != nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// awaitHolds waits until none of the batches is in a hold, or until the holds have timed out.
func (p *proposer) awaitHolds(ctx context.Context, batches []AppendBatch) {
	if !p.holding.Load() {
		return
	}
	deadline := time.Now().Add(holdTimeout)
	for i := range batches {
		p.mu.Lock()
		h, until := p.holds[batches[i].PartitionID], deadline
		if h != nil && !h.until.IsZero() {
			until = h.until
		}
		p.mu.Unlock()
		if h == nil {
			continue
		}
		timer := time.NewTimer(time.Until(until))
		select {
		case <-h.ended:
		case <-timer.C:
		case <-ctx.Done():
		}
		timer.Stop()
	}
}

// checkHere returns a *MovedError if the partitions of some batches belong to another shard. Apply makes the binding
// check. This one keeps such batches out of the log, and lets the caller reroute them before it starts its next append.
func (s *Shard) checkHere(view *fsm.View, batches []AppendBatch) error {
	if view.LastMoveID() == 0 {
		return nil
	}
	var moved []uint64
	for i := range batches {
		id := batches[i].PartitionID
		if p, ok := view.Partition(id); ok && p.Shard != s.cfg.Shard && !s.hasArrived(id) {
			moved = append(moved, id)
		}
	}
	if len(moved) == 0 {
		return nil
	}
	s.proposer.mu.Lock()
	defer s.proposer.mu.Unlock()
	return newMovedError(append(moved, s.proposer.heldLocked(batches)...))
}

// hasArrived reports whether the replicated state has a partition open. The state of a new leader can be ahead of its
// node's metadata.
func (s *Shard) hasArrived(partitionID uint64) bool {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	p := s.fsm.state.partitions[partitionID]
	return p != nil && p.in(held)
}

func newMovedError(ids []uint64) error {
	slices.Sort(ids)
	return &MovedError{PartitionIDs: slices.Compact(ids)}
}
