package client

import (
	"container/heap"
	"slices"
)

// A partition can move to another shard. Its batches would still be stored through the sender of its former shard,
// because every node forwards writes, but the extra hop costs throughput. The queue therefore changes to the sender of
// the new shard once none of its batches is in flight, so that two streams never carry the same partition.

// retargetLocked tells q which sender should send its batches.
func (q *queue) retargetLocked(s *sender) {
	if q.successor = s; s == q.sender {
		q.successor = nil
	}
	q.wakeLocked()
}

// movedQueues returns the active queues whose partitions have moved.
func (s *sender) movedQueues() []*queue {
	s.p.mu.Lock()
	defer s.p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.active), func(q *queue) bool { return q.successor == nil })
}

// handOver passes the queues of moved partitions to their new senders, unless they have batches in flight. Only the run
// goroutine may call it, because the new sender recycles buffers that this one must no longer be sending.
func (s *sender) handOver(queues []*queue) {
	if len(queues) == 0 {
		return
	}
	s.promiseMu.Lock() // the new sender's promises must not overtake those that are running
	defer s.promiseMu.Unlock()
	s.p.mu.Lock()
	defer s.p.mu.Unlock()
	if s.p.ctx.Err() != nil { // the new sender may have stopped, and would never fail the batches
		return
	}
	for _, q := range queues {
		if q.successor != nil && q.inFlight == 0 {
			heap.Remove(&s.active, q.index)
			q.sender, q.successor = q.successor, nil
			q.wakeLocked()
		}
	}
}
