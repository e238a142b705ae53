package controller

import (
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
)

// minImbalance is the smallest difference in the count of replicas, leaders or slots that triggers a move. With a value
// below 2, they would move back and forth forever.
const minImbalance = 2

// move is a candidate for moving one replica of a shard to another node.
type move struct {
	shard    *fsm.Shard
	to       string
	zoneGain int
	gap      int
}

func (m *move) better(other *move) bool {
	if other == nil {
		return true
	}
	if m.zoneGain != other.zoneGain {
		return m.zoneGain > other.zoneGain
	}
	return m.gap > other.gap
}

// balanceReplicas adds a replica on a less loaded node, or in a zone that the shard does not use yet. The shard then
// has a surplus replica, which removeDesiredReplica removes later. Only one replica moves at a time. Shards that are
// not stable are skipped, so that one stuck shard does not keep the others from using a new node.
func (p *planner) balanceReplicas() {
	if slices.ContainsFunc(p.view.Shards(), p.replicaIsMoving) {
		return
	}
	var best *move
	for _, s := range p.view.Shards() {
		if !p.mayBalance(s) || !p.fullyHealthy(s) {
			continue
		}
		for _, n := range p.view.Nodes() {
			if m := p.moveTo(s, n); m != nil && m.better(best) {
				best = m
			}
		}
	}
	if best == nil {
		return
	}
	p.load[best.to]++
	p.proposeReplicas(best.shard, append(slices.Clip(best.shard.Replicas), p.newReplica(best.to)))
}

// replicaIsMoving reports whether a shard has a surplus replica, and is able to finish the move.
func (p *planner) replicaIsMoving(s *fsm.Shard) bool {
	healthy := 0
	for _, r := range s.Replicas {
		if p.shouldKeep(r) && p.observed.Alive[r.GetNodeId()] {
			healthy++
		}
	}
	return healthy > fsm.ReplicationFactor && p.observed.group(GroupID(s.Number)).Known()
}

// mayBalance reports whether a shard's replicas or leadership may be moved for balance. A shard that takes part in a
// move of partitions is left alone, because a change of leader would extend the pause of their producers.
func (p *planner) mayBalance(s *fsm.Shard) bool {
	return p.stable(GroupID(s.Number)) && p.view.ShardState(s.Number) == fsm.ShardActive && !p.isMoving(s.Number)
}

func (p *planner) fullyHealthy(s *fsm.Shard) bool {
	for _, r := range s.Replicas {
		if !p.shouldKeep(r) || !p.observed.Alive[r.GetNodeId()] {
			return false
		}
	}
	return len(s.Replicas) == fsm.ReplicationFactor
}

// moveTo returns the best move of one of the shard's replicas to a node, or nil if no move is an improvement.
func (p *planner) moveTo(s *fsm.Shard, to *fsm.Node) *move {
	if !p.usable(to) || p.observed.Fitness[to.ID].Faults != 0 {
		return nil
	}
	nodes := make(map[string]bool)
	for _, r := range s.Replicas {
		nodes[r.GetNodeId()] = true
	}
	if nodes[to.ID] {
		return nil
	}
	var best *move
	for _, r := range s.Replicas {
		before := len(p.zonesOf(nodes))
		nodes[r.GetNodeId()], nodes[to.ID] = false, true
		after := len(p.zonesOf(nodes))
		nodes[r.GetNodeId()], nodes[to.ID] = true, false
		m := &move{shard: s, to: to.ID, zoneGain: after - before, gap: p.load[r.GetNodeId()] - p.load[to.ID]}
		if (m.zoneGain > 0 || m.zoneGain == 0 && m.gap >= minImbalance && !p.addsSecondHandicap(to.ID, nodes)) && m.better(best) {
			best = m
		}
	}
	return best
}
