package balancer

import "time"

// Report describes the load of the cluster and what the balancer would do about it. It names topics regardless of
// permissions.
type Report struct {
	// Mode is "on", "plan" or "off".
	Mode string
	// AutoShards, ShardTarget and ShrinkTo are the settings of the same names in fsm.Scaling.
	AutoShards  bool
	ShardTarget uint32
	ShrinkTo    string
	// Nodes is sorted by id, and Shards by number.
	Nodes  []NodeLoad
	Shards []ShardLoad
	// Plan holds the steps that would even out the load, in order.
	Plan []Step
	// Imbalance is the load of the busiest node divided by the mean, and PlannedImbalance is that ratio after the plan.
	// Both are 1 in an idle cluster.
	Imbalance, PlannedImbalance float64
	// WaitingFor says why the balancer does not act now. It completes the sentence "The balancer waits for ...", and is
	// empty if there is nothing to wait for.
	WaitingFor string
	// Window is the period over which the rates were measured.
	Window time.Duration
}

// Traffic is a rate of record batches, in bytes per second.
type Traffic struct {
	In, Out float64
}

// Total returns the sum of both directions, which is the load that the balancer evens out.
func (t Traffic) Total() float64 { return t.In + t.Out }

func (t Traffic) plus(o Traffic) Traffic { return Traffic{t.In + o.In, t.Out + o.Out} }

func (t Traffic) minus(o Traffic) Traffic { return Traffic{max(t.In-o.In, 0), max(t.Out-o.Out, 0)} }

func (t Traffic) times(factor float64) Traffic { return Traffic{t.In * factor, t.Out * factor} }

// NodeLoad is the load of the shards that a node leads.
type NodeLoad struct {
	NodeID    string
	Traffic   Traffic
	LedShards int
	Replicas  int
	// Reported is false if the node did not report its load.
	Reported bool
	// DiskBytes and DiskFreeBytes describe the file system of the data directory. They are 0 if unknown.
	DiskBytes, DiskFreeBytes int64
}

// ShardLoad is the load of a shard.
type ShardLoad struct {
	Shard uint32
	// State is "active", "starting" or "draining".
	State string
	// Leader is the id of the node that leads the shard, or empty.
	Leader            string
	Traffic           Traffic
	Partitions, Slots int
	// Busiest lists up to 20 partitions, the busiest first.
	Busiest []PartitionLoad
}

// PartitionLoad is the load of a partition.
type PartitionLoad struct {
	ID        uint64
	Topic     string
	Partition int32
	Traffic   Traffic
	Pinned    bool
}

// StepKind says what a step changes.
type StepKind string

// The kinds of steps.
const (
	// StepLeader transfers the leadership of FromShard to ToNode.
	StepLeader StepKind = "leader"
	// StepPartitions moves partitions from FromShard to ToShard.
	StepPartitions StepKind = "partitions"
)

// Step is one step of a plan.
type Step struct {
	Kind               StepKind
	FromShard, ToShard uint32
	FromNode, ToNode   string
	// Partitions is sorted by topic.
	Partitions []PartitionSet
	// Traffic is the load that the step moves.
	Traffic Traffic
}

// PartitionSet names partitions of one topic.
type PartitionSet struct {
	Topic      string
	Partitions []int32
}
