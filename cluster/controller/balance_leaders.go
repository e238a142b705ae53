package controller

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

const (
	// minLeaderTenure is how long a replica must have been the leader before its leadership is transferred for load
	// balancing.
	minLeaderTenure = 5 * time.Second
	// swapGrace is how long a node keeps all of its leaderships after it has gained one. The balancer swaps two leaders
	// in two transfers, and the counts are uneven in between.
	swapGrace = 2 * time.Second
)

// spreadLeaders moves one leadership from a node to a node that leads at least minImbalance fewer shards. If the two
// nodes have no shard in common, the leadership passes through other nodes, whose counts stay the same.
//
// The balancer moves leaders by load, and keeps the counts within a difference of 1. The two therefore never undo each
// other's transfers.
func (p *planner) spreadLeaders() {
	leads, transfers := p.leaderCounts(), p.possibleTransfers()
	sources := slices.Sorted(maps.Keys(transfers))
	slices.SortStableFunc(sources, func(a, b string) int {
		return cmp.Or(cmp.Compare(leads[b], leads[a]), cmp.Compare(p.tenure(transfers[b][0]), p.tenure(transfers[a][0])))
	})
	for _, source := range sources {
		if first := transferChain(source, transfers, leads); first != nil {
			p.add(first.Group, first)
			for t := first.Then; t != nil; t = t.Then {
				p.busy[t.Group] = true
			}
			return
		}
	}
}

func (p *planner) tenure(t *Transfer) time.Duration { return p.observed.group(t.Group).LedFor }

// possibleTransfers returns the balancing transfers that each node could make, longest-serving leader first.
func (p *planner) possibleTransfers() map[string][]*Transfer {
	transfers := make(map[string][]*Transfer)
	var justGained []string
	for _, s := range p.view.Shards() {
		id := GroupID(s.Number)
		g := p.observed.group(id)
		from := fsm.NodeOf(g.Leader)
		if g.Known() && g.LedFor < swapGrace {
			justGained = append(justGained, from)
		}
		if !p.mayBalance(s) || g.LedFor < minLeaderTenure {
			continue
		}
		healthy := p.healthyVoter(s)
		for _, srv := range g.voters() {
			fit := p.handicapOf(srv.ReplicaID) <= min(p.handicapOf(g.Leader), 0) && !srv.Lagging && p.acceptsLeader(fsm.NodeOf(srv.ReplicaID))
			busier := p.observed.Fitness[fsm.NodeOf(srv.ReplicaID)].Busy != 0 && p.observed.Fitness[from].Busy == 0
			if srv.ReplicaID != g.Leader && fit && !busier && healthy(srv.ReplicaID) && p.nodeUsable(fsm.NodeOf(srv.ReplicaID)) {
				transfers[from] = append(transfers[from], &Transfer{Group: id, Leader: g.Leader, To: srv.ReplicaID, ForBalance: true})
			}
		}
	}
	for _, nodeID := range justGained {
		delete(transfers, nodeID)
	}
	for _, list := range transfers {
		slices.SortStableFunc(list, func(a, b *Transfer) int { return cmp.Compare(p.tenure(b), p.tenure(a)) })
	}
	return transfers
}

// acceptsLeader reports whether a node's recovery allows it another leadership.
func (p *planner) acceptsLeader(nodeID string) bool {
	state := p.observed.Fitness[nodeID]
	if state.Stuck || state.Phase == fitness.Waiting {
		return false
	}
	return state.Phase == fitness.Trusted || !slices.ContainsFunc(p.view.Shards(), func(s *fsm.Shard) bool {
		g := p.observed.group(GroupID(s.Number)) // A shard without a known leader may be electing this node.
		return !g.Known() || fsm.NodeOf(g.Leader) == nodeID && g.LedFor < fitness.TrialInterval
	})
}

// transferChain returns the shortest chain of transfers from source to a node that leads at least minImbalance fewer
// shards, or nil if there is none. Among chains of equal length, it prefers the one to the node that leads the fewest.
//
// The chain starts at the receiving end. If that node cannot take a leadership, for example because it lags, no other
// transfer is made. Otherwise the surplus leadership would circulate among the healthy nodes for as long as it lags.
func transferChain(source string, transfers map[string][]*Transfer, leads map[string]int) *Transfer {
	reachedBy := map[string]*Transfer{source: nil}
	for level := []string{source}; ; {
		var next []string
		for _, from := range level {
			for _, t := range transfers[from] {
				to := fsm.NodeOf(t.To)
				if _, reached := reachedBy[to]; !reached {
					reachedBy[to], next = t, append(next, to)
				}
			}
		}
		if len(next) == 0 {
			return nil
		}
		end := slices.MinFunc(next, func(a, b string) int { return cmp.Compare(leads[a], leads[b]) })
		if leads[source]-leads[end] >= minImbalance {
			for t := reachedBy[end]; t != nil; t = t.Then {
				t.Then = reachedBy[fsm.NodeOf(t.Leader)]
			}
			return reachedBy[end]
		}
		level = next
	}
}
