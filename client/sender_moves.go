package client

import "slices"

// A partition can move to another shard. Its batches would still be stored through the sender of its former shard,
// because every node forwards writes, but the extra hop costs throughput. The queue therefore changes to the sender of
// the new shard once none of its batches is in flight, so that two streams never carry the same partition.

// retargetLocked tells q which sender should send its batches.
func (q *queue) retargetLocked(s *sender) {
	if q.successor = s; s == q.sender {
		q.successor = nil
	}
	if q.active {
		q.sender.notify()
	}
}

// handOver passes the queues of moved partitions to their new senders, unless they have batches in flight. Only the run
// goroutine may call it, because the new sender recycles buffers that this one must no longer be sending.
func (s *sender) handOver() {
	s.promiseMu.Lock() // the new sender's promises must not overtake those that are running
	defer s.promiseMu.Unlock()
	s.p.mu.Lock()
	defer s.p.mu.Unlock()
	if s.p.ctx.Err() != nil { // the new sender may have stopped, and would never fail the batches
		return
	}
	s.active = slices.DeleteFunc(s.active, func(q *queue) bool {
		if q.successor == nil || q.inFlight > 0 {
			return false
		}
		q.sender, q.successor, q.active = q.successor, nil, false
		q.sender.addLocked(q)
		q.sender.notify()
		return true
	})
}
