package queue

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/streamhouse/streamhouse/shard/share"
)

// Member identifies a Kafka share consumer.
type Member struct{ Group, ID string }

func (m Member) key(partitionID uint64) share.Key {
	return share.Key{Group: m.Group, PartitionID: partitionID}
}

// Session serves a Kafka share consumer from the partitions that this node leads. It is safe for concurrent use.
type Session struct {
	s      *Service
	member Member
	ahead  lookahead
	guard  suspectGuard

	mu sync.Mutex
	// leaders has the partitions in which the member may hold locks, by their ids.
	leaders map[uint64]*share.Leader
	closed  bool
	why     share.Departure
}

// NewSession returns a session, which the caller must close.
func (s *Service) NewSession(m Member) *Session {
	return &Session{s: s, member: m, ahead: lookahead{slots: s.aheadSlots, member: m}, leaders: make(map[uint64]*share.Leader)}
}

// Forget gives up the member's share of a partition's locks. The member keeps the records that it holds.
func (se *Session) Forget(topicID [16]byte, partition int32) {
	se.ahead.reset()
	t, ok := se.s.meta.View().TopicByUUID(topicID)
	if !ok || partition < 0 || int(partition) >= len(t.PartitionIDs) {
		return
	}
	id := t.PartitionIDs[partition]
	se.mu.Lock()
	leader := se.leaders[id]
	se.mu.Unlock()
	if leader != nil {
		leader.Detach(se.member.key(id), se.member.ID, share.Forgotten)
	}
}

// Close releases the member's records, and waits for that until ctx is done. lost means that the member has not asked for
// it, and may still be working. Close is idempotent, and a concurrent Fetch releases what it locks afterward.
func (se *Session) Close(ctx context.Context, lost bool) {
	se.ahead.reset() // A release would count the delivery of records that were never sent.
	se.guard.reset()
	se.mu.Lock()
	if !se.closed {
		se.closed, se.why = true, share.Closed
		if lost {
			se.why = share.Lost
		}
	}
	leaders, why := se.leaders, se.why
	se.leaders = make(map[uint64]*share.Leader)
	se.mu.Unlock()
	ids := slices.Sorted(maps.Keys(leaders))
	pending := make([]*share.Pending, len(ids))
	for i, id := range ids {
		pending[i] = leaders[id].Detach(se.member.key(id), se.member.ID, why)
	}
	for _, id := range ids {
		leaders[id].Flush()
	}
	for _, p := range pending {
		_ = p.Wait(ctx) // After a failure, the locks expire or the next leader ends them.
	}
}

// remember notes the partitions from which the member has tried to acquire. It returns false if the session is closed.
func (se *Session) remember(parts []*PartitionFetch) (open bool) {
	se.mu.Lock()
	defer se.mu.Unlock()
	known := len(se.leaders)
	for _, p := range parts {
		se.leaders[p.claim.Key.PartitionID] = p.claim.Leader
	}
	if len(se.leaders) > known { // A session can outlive any number of topics.
		view := se.s.meta.View()
		maps.DeleteFunc(se.leaders, func(id uint64, _ *share.Leader) bool { return view.PartitionClosed(id) })
	}
	return !se.closed
}
