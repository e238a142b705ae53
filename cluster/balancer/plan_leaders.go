package balancer

import (
	"slices"

	"github.com/streamhouse/streamhouse/internal/fitness"
)

// transferLeader plans the best transfer of one leadership between two nodes, or the best swap of two, and reports
// whether it found one. A transfer pauses a whole shard, so it must achieve at least half of what a move could.
func (p *planner) transferLeader(from, to *nodeModel) bool {
	if !p.leaderCountsEven() {
		return false
	}
	var give, take *shardModel
	best := max(p.minGain(), p.wanted(from, to)/2)
	consider := func(a, b *shardModel, load float64) {
		if g := gain(from, to, load); g > best {
			give, take, best = a, b, g
		}
	}
	for _, a := range from.shards {
		if !p.transferable(a, to) {
			continue
		}
		if len(from.shards) > len(to.shards) {
			consider(a, nil, a.load())
		}
		for _, b := range to.shards {
			if len(p.actions)+2 <= maxSteps && p.transferable(b, from) {
				consider(a, b, a.load()-b.load())
			}
		}
	}
	if give == nil {
		return false
	}
	reason := p.explain(from, to)
	p.addTransfer(give, to, reason, take != nil)
	if take != nil {
		p.addTransfer(take, from, reason, false)
	}
	return true
}

func (p *planner) transferable(s *shardModel, to *nodeModel) bool {
	_, inSync := p.groups[s.Shard].inSyncOn(to.id)
	touched := slices.ContainsFunc(p.actions, func(a action) bool { return a.FromShard == s.Shard || a.ToShard == s.Shard })
	fit := to.handicap <= s.node.handicap && p.nodes[to.id].fitness.Phase == fitness.Trusted
	busier := p.nodes[to.id].fitness.Busy != 0 && p.nodes[s.node.id].fitness.Busy == 0
	return inSync && fit && !busier && !touched && !s.hasPinned && s.hot == nil && p.now.Sub(p.history.transferredAt[s.Shard]) >= p.cooldown
}

// leaderCountsEven reports whether no node leads two shards more than another. Otherwise the controller, which evens
// out the leaders by count, may be about to transfer some. A swap keeps the counts even, and so does a transfer to a
// node that leads fewer shards, so the controller has no reason to undo either.
func (p *planner) leaderCountsEven() bool {
	fewest, most := len(p.shards), 0
	for _, n := range p.leaders {
		fewest, most = min(fewest, len(n.shards)), max(most, len(n.shards))
	}
	if p.awaitsLeadership {
		fewest = 0
	}
	return most-fewest <= 1
}

func (p *planner) addTransfer(s *shardModel, to *nodeModel, reason string, swap bool) {
	from := s.node
	replicaID, _ := p.groups[s.Shard].inSyncOn(to.id)
	p.actions = append(p.actions, action{
		Step:   Step{Kind: StepLeader, FromShard: s.Shard, ToShard: s.Shard, FromNode: from.id, ToNode: to.id, Traffic: s.Traffic},
		reason: reason, toReplica: replicaID, swap: swap,
	})
	from.shards = slices.DeleteFunc(from.shards, func(other *shardModel) bool { return other == s })
	to.shards, s.node = append(to.shards, s), to
	from.load, to.load = from.load-s.load(), to.load+s.load()
}
