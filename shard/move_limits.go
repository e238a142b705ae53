package shard

import (
	"maps"
	"sync"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// A finished move is installed whatever its size, so the destination must reject a move that does not fit before it
// finishes. Each request of the source says how much the move uses of each limit, and the destination's leader reserves
// that much until the move is settled.

// LimitUsage returns the usage of the shard's limits on hosted state and open parts in this replica's applied state.
func (s *Shard) LimitUsage() []slots.Usage {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	return s.fsm.state.limitUsage(nil, s.fsm.state.openParts)
}

func (s *state) limitUsage(p *hosted.Part, openParts int) (all []slots.Usage) {
	for _, m := range s.machines {
		all = append(all, m.Usage(p)...)
	}
	return append(all, slots.Usage{Name: "open transactions in partitions", Used: int64(openParts), Limit: MaxOpenParts})
}

// moveUsage returns what a move would add to its destination, by the name of the limit.
func (s *Shard) moveUsage(mv *fsm.Move) map[string]int64 {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	openParts := 0
	for _, id := range mv.Partitions {
		if p := s.fsm.state.partitions[id]; p != nil {
			openParts += p.countedParts()
		}
	}
	added := make(map[string]int64)
	for _, u := range s.fsm.state.limitUsage(hosted.NewPart(mv.Partitions, mv.Slots), openParts) {
		if u.Used > 0 {
			added[u.Name] = u.Used
		}
	}
	return added
}

// moveReservations holds the usage of the incoming moves. It is not replicated, because every request repeats the usage.
type moveReservations struct {
	mu     sync.Mutex
	byMove map[uint64]map[string]int64
}

// reserveForMove returns an error unless the shard has capacity for a move in addition to the other incoming ones.
func (s *Shard) reserveForMove(id uint64, added map[string]int64) error {
	r := &s.reservations
	r.mu.Lock()
	defer r.mu.Unlock()
	if maps.Equal(r.byMove[id], added) {
		return nil
	}
	view := s.cfg.Metadata.View()
	maps.DeleteFunc(r.byMove, func(other uint64, _ map[string]int64) bool {
		_, unsettled := s.transfer(other)
		return other == id || view.MoveClosed(other) && !unsettled
	})
	for _, u := range s.LimitUsage() {
		for _, other := range r.byMove {
			u.Used += other[u.Name]
		}
		if added[u.Name] > u.Spare() {
			return reason.New(reason.CannotMove, "shard %d would have %d %s; moves may fill it to %d%% of the limit of %d",
				s.cfg.Shard, u.Used+added[u.Name], u.Name, slots.MoveFillPercent, u.Limit)
		}
	}
	if r.byMove == nil {
		r.byMove = make(map[uint64]map[string]int64)
	}
	r.byMove[id] = added
	return nil
}
