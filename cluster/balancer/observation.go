package balancer

import (
	"fmt"
	"slices"
	"strings"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

const (
	// A disk is nearly full if it has less free space than both of these limits.
	minFreeDiskFraction = 0.1
	minFreeDiskBytes    = 10 << 30
)

// observation is everything that the planner knows about the cluster at one time.
type observation struct {
	view *fsm.View
	now  time.Time
	// nodes holds the reports of the nodes that responded, by id.
	nodes map[string]nodeReport
	// groups holds the Raft groups whose leader responded, by shard.
	groups map[uint32]group
}

// nodeReport is what a node reports about itself.
type nodeReport struct {
	measurement

	diskBytes, diskFreeBytes int64
	fitness                  fitness.State
	storeUnavailable         bool
}

// acceptsLoad reports whether the node's replicas may receive more partitions.
func (r nodeReport) acceptsLoad() bool {
	return r.fitness.Fit() && float64(r.diskFreeBytes) >= min(minFreeDiskFraction*float64(r.diskBytes), minFreeDiskBytes)
}

// handicap returns the fsm.View.LeaderHandicap of a node.
func (o *observation) handicap(nodeID string) int {
	return o.view.LeaderHandicap(nodeID, o.nodes[nodeID].fitness.Faults)
}

// group is the state of a shard's Raft group as reported by its leader. Its fields hold replica ids.
type group struct {
	leader         string
	term           uint64
	voters, inSync []string
}

// inSyncOn returns the group's in-sync replica on a node.
func (g group) inSyncOn(nodeID string) (replicaID string, ok bool) {
	if i := slices.IndexFunc(g.inSync, func(id string) bool { return fsm.NodeOf(id) == nodeID }); i >= 0 {
		return g.inSync[i], true
	}
	return "", false
}

// describe returns a report that has the load, but no plan.
func (o *observation) describe() *Report {
	scaling := o.view.Scaling()
	r := &Report{
		Mode:       strings.ToLower(strings.TrimPrefix(scaling.Balance.String(), "BALANCE_MODE_")),
		AutoShards: scaling.AutoShards, ShardTarget: scaling.ShardTarget, ShrinkTo: scaling.ShrinkTo,
	}
	var loads []ShardLoad
	for _, n := range o.view.Nodes() {
		report, ok := o.nodes[n.ID]
		loads, r.Window = append(loads, report.shards...), max(r.Window, report.window)
		r.Nodes = append(r.Nodes, NodeLoad{NodeID: n.ID, Reported: ok, DiskBytes: report.diskBytes, DiskFreeBytes: report.diskFreeBytes})
	}
	slices.SortFunc(r.Nodes, func(a, b NodeLoad) int { return strings.Compare(a.NodeID, b.NodeID) })
	nodes, measured := make(map[string]*NodeLoad), make(map[uint32]ShardLoad)
	for i := range r.Nodes {
		nodes[r.Nodes[i].NodeID] = &r.Nodes[i]
	}
	for _, sum := range sumByShard(loads, 1) {
		measured[sum.Shard] = sum
	}
	for _, number := range o.view.ShardNumbers() {
		s := o.describeShard(number, measured[number])
		r.Shards = append(r.Shards, s)
		if n := nodes[s.Leader]; n != nil {
			n.Traffic, n.LedShards = n.Traffic.plus(s.Traffic), n.LedShards+1
		}
	}
	for _, s := range o.view.Shards() {
		for _, replica := range s.Replicas {
			if n := nodes[replica.GetNodeId()]; n != nil {
				n.Replicas++
			}
		}
	}
	return r
}

func (o *observation) describeShard(number uint32, measured ShardLoad) ShardLoad {
	s := ShardLoad{
		Shard: number, State: strings.ToLower(strings.TrimPrefix(o.view.ShardState(number).String(), "SHARD_STATE_")),
		Leader: fsm.NodeOf(o.groups[number].leader), Traffic: measured.Traffic,
		Partitions: o.view.ShardPartitions(number), Slots: len(o.view.SlotsOf(number)),
	}
	for _, load := range measured.Busiest {
		p, ok := o.view.OpenPartition(load.ID)
		if !ok || p.Shard != number {
			s.Traffic = s.Traffic.minus(load.Traffic) // It must not be attributed to the partitions that remain.
			continue
		}
		load.Topic, load.Partition, _ = o.view.PartitionName(load.ID)
		load.Pinned = p.Pinned
		s.Busiest = append(s.Busiest, load)
	}
	return s
}

// missing names the first node or shard of which too little is known for a plan. It returns "" if there is none.
func (o *observation) missing() string {
	for _, n := range o.view.Nodes() {
		if _, ok := o.nodes[n.ID]; !ok {
			return fmt.Sprintf("node %s to report its load", n.ID)
		}
	}
	for _, number := range o.view.ShardsIn(fsm.ShardActive, fsm.ShardDraining) {
		if _, ok := o.groups[number]; !ok {
			return fmt.Sprintf("shard %d to elect a leader", number)
		}
	}
	return ""
}

// obstacle names the first condition under which the balancer must not act. It returns "" if there is none.
func (o *observation) obstacle() string {
	if o.view.FeatureLevel() < fsm.FeatureLevelMoves {
		return fmt.Sprintf("the upgrade of all nodes to feature level %d", fsm.FeatureLevelMoves)
	}
	if to := o.view.Scaling().ShrinkTo; to != "" {
		return "the end of the shrink to node " + to
	}
	if missing := o.missing(); missing != "" {
		return missing
	}
	for _, n := range o.view.Nodes() {
		switch {
		case n.State != metav1.NodeState_NODE_STATE_ACTIVE:
			return fmt.Sprintf("node %s, which is draining or being decommissioned", n.ID)
		case o.nodes[n.ID].storeUnavailable:
			return fmt.Sprintf("node %s to reach the object store", n.ID)
		}
	}
	for _, number := range o.view.ShardNumbers() {
		switch g, state := o.groups[number], o.view.ShardState(number); {
		case state == fsm.ShardStarting:
			return fmt.Sprintf("shard %d to start", number)
		case state == fsm.ShardDraining:
			return fmt.Sprintf("shard %d to be drained", number)
		case len(g.inSync) <= len(g.voters)/2:
			return fmt.Sprintf("shard %d to have a quorum of in-sync replicas", number)
		}
	}
	return ""
}
