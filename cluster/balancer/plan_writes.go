package balancer

import (
	"fmt"
	"slices"
)

// A node writes the records of all its replicas to disk, so nodes that lead equal loads can still have unequal disk
// loads. This is typical after growth, when each node leads one full shard and one empty shard. The planner then moves
// partitions between two shards with the same leader, which leaves the load of every leader unchanged.
//
// The ratios refer to the mean write rate. They are tighter than those for leaders, because a node has three times as
// many replicas as it leads shards, and their sum is less noisy.
const (
	overloadedWriteRatio = 1.15
	writeTolerance       = 0.05
	minWriteGainRatio    = 0.025
)

// writeStreakKey returns the key in history.streaks for a node's write rate. A node id cannot contain a slash.
func writeStreakKey(nodeID string) string { return nodeID + "/writes" }

// replicaNodes returns the nodes that have a replica of a shard.
func (p *planner) replicaNodes(s *shardModel) (ids []string) {
	if desired, ok := p.view.Shard(s.Shard); ok {
		for _, r := range desired.Replicas {
			ids = append(ids, r.GetNodeId())
		}
	}
	return ids
}

// writeRates returns the bytes per second that each node writes for its replicas, and their mean.
func (p *planner) writeRates() (byNode map[string]float64, mean float64) {
	byNode = make(map[string]float64)
	total := 0.0
	for _, s := range p.shards {
		for _, id := range p.replicaNodes(s) {
			byNode[id] += s.Traffic.In
			total += s.Traffic.In
		}
	}
	return byNode, total / float64(max(len(byNode), 1))
}

// extendWriteStreaks adds the streaks of the nodes that write too much. It skips the nodes that store a hot partition,
// because no move can relieve them.
func (p *planner) extendWriteStreaks(streaks, previous map[string]int) {
	rates, mean := p.writeRates()
	for _, s := range p.shards {
		if s.hot != nil && s.hot.Traffic.In > 0 {
			for _, id := range p.replicaNodes(s) {
				delete(rates, id)
			}
		}
	}
	for id, rate := range rates {
		streak := previous[writeStreakKey(id)]
		if rate >= minLoad && (rate > overloadedWriteRatio*mean || streak >= requiredChecks && rate > (1+writeTolerance)*mean) {
			streaks[writeStreakKey(id)] = streak + 1
		}
	}
}

// evenOutWrites plans a move that relieves the disk of one of the given nodes, and reports whether it found one.
func (p *planner) evenOutWrites(due []string) bool {
	rates, mean := p.writeRates()
	var best writeMove
	for _, id := range due {
		if rates[id] <= (1+writeTolerance)*mean {
			continue
		}
		for _, from := range p.shards {
			if !slices.Contains(p.replicaNodes(from), id) {
				continue
			}
			for _, to := range from.node.shards {
				if mv := p.relieve(id, from, to, rates); mv.gain > best.gain {
					best = mv
				}
			}
		}
	}
	if best.gain <= minWriteGainRatio*mean {
		return false
	}
	p.addMove(best.from, best.to, best.partitions, fmt.Sprintf("the replicas of node %s write %.2f times the mean", best.nodeID, rates[best.nodeID]/mean))
	return true
}

// writeMove is a candidate move. gain is by how much it reduces the highest write rate among nodeID and the nodes that
// receive load.
type writeMove struct {
	nodeID     string
	from, to   *shardModel
	partitions []candidate
	gain       float64
}

// relieve returns the move between two shards that helps a node with a replica of the first. Its gain is 0 if there is
// none. It moves at most about half of the difference between the write rates of the two shards.
func (p *planner) relieve(nodeID string, from, to *shardModel, rates map[string]float64) writeMove {
	sources, destinations := p.replicaNodes(from), p.replicaNodes(to)
	if slices.Contains(destinations, nodeID) || from.Traffic.In <= to.Traffic.In || to.hot != nil || !p.hasSpace(to) {
		return writeMove{}
	}
	busiestReceiver := 0.0
	for _, id := range destinations {
		if !slices.Contains(sources, id) {
			busiestReceiver = max(busiestReceiver, rates[id])
		}
	}
	gap := rates[nodeID] - busiestReceiver
	if gap <= 0 {
		return writeMove{}
	}
	partitions := p.pick(from, to.node, min(gap, from.Traffic.In-to.Traffic.In)/2, func(t Traffic) float64 { return t.In })
	moved := sum(partitions).In
	return writeMove{nodeID: nodeID, from: from, to: to, partitions: partitions, gain: min(moved, gap-moved)}
}
