package balancer

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
)

// action is a step with the details that its execution needs.
type action struct {
	Step

	// reason says why the step was planned.
	reason string
	// partitionIDs is set for StepPartitions, and toReplica for StepLeader.
	partitionIDs []uint64
	toReplica    string
	// swap means that the next action is the opposite leader transfer, and that both must start together.
	swap bool
}

// planner models the load of the cluster, and applies each step to the model as it plans it. It performs no I/O.
type planner struct {
	*observation

	history  history
	cooldown time.Duration
	// leaders holds the nodes that lead an active shard, sorted by id. No move can give load to the other nodes, so they
	// do not count toward the mean.
	leaders []*nodeModel
	shards  []*shardModel // the active shards, sorted by number
	mean    float64
	// share is the load that a node should have. It is below the mean if there are hot partitions, because each of them
	// needs a node of its own.
	share   float64
	actions []action
	// awaitsLeadership is set if a node could lead a shard and leads none.
	awaitsLeadership bool
	// topics is nil until listPartitions has run.
	topics []topicModel
}

type nodeModel struct {
	id       string
	handicap int
	load     float64
	shards   []*shardModel
	// streak is the node's entry in history.streaks if the node is due, and otherwise 0.
	streak int
}

type shardModel struct {
	ShardLoad

	node *nodeModel
	// hot is the partition whose load alone exceeds the mean of the nodes, or nil.
	hot *PartitionLoad
	// The remaining fields are set by listPartitions.
	movable   []candidate
	byTopic   map[int]int // number of partitions, by index in planner.topics
	hasPinned bool
}

func (s *shardModel) load() float64 { return s.Traffic.Total() }

// newPlanner returns a planner for the load in r, and sets the imbalance of r.
func newPlanner(o *observation, r *Report, h history, interval time.Duration) *planner {
	p := &planner{observation: o, history: h, cooldown: cooldownIntervals * interval}
	total := 0.0
	for _, load := range r.Nodes {
		n := &nodeModel{id: load.NodeID, handicap: o.handicap(load.NodeID)}
		for _, s := range r.Shards {
			if s.Leader == n.id && o.view.ShardState(s.Shard) == fsm.ShardActive {
				n.shards, n.load = append(n.shards, &shardModel{ShardLoad: s, node: n}), n.load+s.Traffic.Total()
			}
		}
		if len(n.shards) > 0 {
			p.leaders, p.shards, total = append(p.leaders, n), append(p.shards, n.shards...), total+n.load
		} else if n.handicap == 0 {
			p.awaitsLeadership = true
		}
	}
	slices.SortFunc(p.shards, func(a, b *shardModel) int { return cmp.Compare(a.Shard, b.Shard) })
	remaining := len(p.leaders)
	p.mean = total / float64(max(remaining, 1))
	for _, s := range p.shards {
		for i, partition := range s.Busiest {
			if partition.Traffic.Total() > p.mean {
				s.hot, total, remaining = cmp.Or(s.hot, &s.Busiest[i]), total-partition.Traffic.Total(), remaining-1
			}
		}
	}
	p.share = max(total, 0) / float64(max(remaining, 1))
	r.Imbalance, r.PlannedImbalance = p.imbalance(), p.imbalance()
	return p
}

func (p *planner) maxLoad() (load float64) {
	for _, n := range p.leaders {
		load = max(load, n.load)
	}
	return load
}

func (p *planner) imbalance() float64 {
	if p.mean == 0 {
		return 1
	}
	return p.maxLoad() / p.mean
}

func (p *planner) above(n *nodeModel) bool { return n.load > (1+tolerance)*p.mean }

func (p *planner) below(n *nodeModel) bool { return n.load < (1-tolerance)*p.share }

// extendStreaks returns the streaks after the current load. A node that is due stays due until it is within the
// tolerance, because one check may not have enough steps for it.
func (p *planner) extendStreaks(previous map[string]int) map[string]int {
	streaks := make(map[string]int)
	p.extendWriteStreaks(streaks, previous)
	if p.maxLoad() < minLoad {
		return streaks
	}
	for _, n := range p.leaders {
		switch streak := previous[n.id]; {
		case n.load > overloadedRatio*p.mean, streak >= requiredChecks && p.above(n):
			streaks[n.id] = max(streak, 0) + 1
		case n.load < underloadedRatio*p.share, streak <= -requiredChecks && p.below(n):
			streaks[n.id] = min(streak, 0) - 1
		}
	}
	return streaks
}

// plan returns the steps for the nodes whose streak is at least minStreak. Every step relieves or fills such a node, so
// a node that cannot be helped does not make the balancer chase the noise of the others.
func (p *planner) plan(streaks map[string]int, minStreak int) []action {
	var busyDisks []string
	for _, n := range p.leaders {
		if abs(streaks[n.id]) >= minStreak {
			n.streak = streaks[n.id]
		}
		if streaks[writeStreakKey(n.id)] >= minStreak {
			busyDisks = append(busyDisks, n.id)
		}
	}
	if len(busyDisks) == 0 && !slices.ContainsFunc(p.leaders, func(n *nodeModel) bool { return n.streak != 0 }) {
		return nil
	}
	p.listPartitions()
	for len(p.actions) < maxSteps {
		if !p.evenOut() && !p.isolateHotPartition() && !p.evenOutWrites(busyDisks) {
			break
		}
	}
	return p.actions
}

// byLoad returns the nodes, the least loaded first.
func (p *planner) byLoad() []*nodeModel {
	return slices.SortedStableFunc(slices.Values(p.leaders), func(a, b *nodeModel) int { return cmp.Compare(a.load, b.load) })
}

// evenOut plans the cheapest step for the busiest node that has one, and reports whether it found any.
func (p *planner) evenOut() bool {
	nodes := p.byLoad()
	for _, from := range slices.Backward(nodes) {
		targets := slices.DeleteFunc(slices.Clone(nodes), func(to *nodeModel) bool {
			due := from.streak > 0 && p.above(from) || to.streak < 0 && p.below(to)
			return !due || from.load-to.load < 2*p.minGain() || !p.nodes[to.id].acceptsLoad() || to.handicap > from.handicap
		})
		if slices.ContainsFunc(targets, func(to *nodeModel) bool { return p.transferLeader(from, to) }) {
			return true
		}
		// Which partitions can move hardly depends on the destination, so only the least loaded one is tried.
		if to := p.destination(targets); to != nil && p.movePartitions(from, to) {
			return true
		}
	}
	return false
}

func (p *planner) minGain() float64 { return minGainRatio * p.mean }

// gain returns by how much moving load reduces the higher load of two nodes. Moving a node's only busy partition gains
// nothing, because it makes the destination just as busy.
func gain(from, to *nodeModel, load float64) float64 {
	return from.load - max(from.load-load, to.load+load)
}

// wanted returns the load that should move between two nodes. It brings one of them to its share.
func (p *planner) wanted(from, to *nodeModel) float64 {
	return min(max(min(from.load-p.share, p.share-to.load), 2*p.minGain()), (from.load-to.load)/2)
}

// explain returns the reason for a step between two nodes. It must be called before the step is applied.
func (p *planner) explain(from, to *nodeModel) string {
	return fmt.Sprintf("node %s has %.2f times the mean load, and node %s has %.2f times", from.id, from.load/p.mean, to.id, to.load/p.mean)
}
