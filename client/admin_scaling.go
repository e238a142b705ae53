package client

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// BalanceMode says what the balancer does.
type BalanceMode string

// Balancer modes.
const (
	// BalanceOn makes the balancer execute its plans.
	BalanceOn BalanceMode = "on"
	// BalancePlan makes the balancer plan, but change nothing.
	BalancePlan BalanceMode = "plan"
	// BalanceOff stops the balancer.
	BalanceOff BalanceMode = "off"
)

// AutoShards is the argument of [Admin.SetShardCount] that lets the cluster add shards as nodes join.
const AutoShards = -1

// Balance describes the load of a cluster, and what the balancer would do about it.
type Balance struct {
	// Mode is the mode of the balancer.
	Mode BalanceMode
	// AutoShards is true if the cluster adds shards as nodes join.
	AutoShards bool
	// ShardTarget is the number of shards that an operator has requested, or 0.
	ShardTarget int
	// ShrinkTo is the node to which the cluster is shrinking, or empty.
	ShrinkTo string
	// Nodes is sorted by node ID.
	Nodes []NodeLoad
	// Shards is sorted by shard number.
	Shards []ShardLoad
	// Plan lists the steps that would even out the current load, in order.
	Plan []BalanceStep
	// Imbalance is the load of the busiest node divided by the mean. PlannedImbalance is its value after the plan.
	Imbalance, PlannedImbalance float64
	// WaitingFor is a human-readable reason why the balancer does not act now, or empty.
	WaitingFor string
	// Window is the length of the period over which the rates were measured.
	Window time.Duration
}

// Traffic is a rate of record bytes.
type Traffic struct {
	// In is the rate of writes and Out is the rate of reads, in bytes per second.
	In, Out float64
}

// NodeLoad is the load of the shards that a node leads.
type NodeLoad struct {
	// Node is the ID of the node.
	Node string
	// Traffic is the sum over the shards that the node leads.
	Traffic Traffic
	// Leaders is the number of shards that the node leads. Replicas is the number of its replicas.
	Leaders, Replicas int
	// Reported is false if the node did not report its load.
	Reported bool
	// DiskTotalBytes and DiskFreeBytes describe the disk of the node's data directory.
	DiskTotalBytes, DiskFreeBytes int64
}

// ShardLoad is the load of a shard.
type ShardLoad struct {
	// Number is the shard number.
	Number uint32
	// State is the state of the shard.
	State ShardState
	// Leader is the ID of the leading node, or empty if the leader is unknown.
	Leader string
	// Traffic is the sum over the shard's partitions.
	Traffic Traffic
	// Partitions and Slots are the numbers of the shard's partitions and consumer group slots.
	Partitions, Slots int
	// Busiest lists the busiest partitions first. It omits topics that the caller may not describe.
	Busiest []PartitionLoad
}

// PartitionLoad is the load of a partition.
type PartitionLoad struct {
	TopicPartition

	// Traffic is the rate of the partition's reads and writes.
	Traffic Traffic
	// Pinned is true if the balancer may not move the partition.
	Pinned bool
}

// BalanceStep is one step of the balancer's plan.
type BalanceStep struct {
	// Kind is "leader" for a transfer of the leadership of FromShard, or "partitions" for a move.
	Kind string
	// FromShard and ToShard are the source and the destination of a move.
	FromShard, ToShard uint32
	// FromNode and ToNode are the nodes that carry the traffic before and after the step.
	FromNode, ToNode string
	// Partitions omits topics that the caller may not describe.
	Partitions []PartitionSet
	// Traffic is the traffic that the step moves.
	Traffic Traffic
}

// scalingRequest is like request, and explains the response of a node that cannot move partitions.
func scalingRequest[Req, Res any](
	ctx context.Context, a *Admin, policy retryPolicy, method func(api, context.Context, *Req, ...grpc.CallOption) (*Res, error), req *Req,
) (*Res, error) {
	res, err := request(ctx, a.c, policy, method, req)
	return res, explainUnimplemented(err, "the node runs a version that cannot move partitions or change the shards; upgrade all nodes and finish the upgrade")
}

func preconditionError(reason Reason, message string) error {
	return &Error{Code: codes.FailedPrecondition, Reason: reason, Message: message}
}

// SetShardCount sets the number of shards, and returns without waiting for shards to be added or drained. With
// [AutoShards], the cluster adds shards as nodes join, and never removes one.
func (a *Admin) SetShardCount(ctx context.Context, shards int32) error {
	if shards < 1 && shards != AutoShards {
		return invalidFieldError("shards", "got %d; must be at least 1, or AutoShards", shards)
	}
	req := &streamhousev1.SetShardCountRequest{Shards: uint32(max(shards, 0)), Auto: shards == AutoShards}
	_, err := scalingRequest(ctx, a, idempotent, api.SetShardCount, req)
	return err
}

// ShrinkCluster starts to reduce the cluster to one node, and returns without waiting. The cluster then has no
// redundancy. An empty node cancels the shrink.
func (a *Admin) ShrinkCluster(ctx context.Context, node string) error {
	_, err := scalingRequest(ctx, a, idempotent, api.ShrinkCluster, &streamhousev1.ShrinkClusterRequest{NodeId: node})
	return err
}

// SetBalanceMode sets the mode of the balancer.
func (a *Admin) SetBalanceMode(ctx context.Context, mode BalanceMode) error {
	_, err := scalingRequest(ctx, a, idempotent, api.SetBalanceMode, &streamhousev1.SetBalanceModeRequest{Mode: string(mode)})
	return err
}

// GetBalance returns the load of the nodes and shards, and the balancer's plan. It changes nothing.
func (a *Admin) GetBalance(ctx context.Context) (Balance, error) {
	res, err := scalingRequest(ctx, a, idempotent, api.GetBalance, &streamhousev1.GetBalanceRequest{})
	if err != nil {
		return Balance{}, err
	}
	b := Balance{
		Mode: BalanceMode(res.GetMode()), AutoShards: res.GetAutoShards(), ShardTarget: int(res.GetShardTarget()), ShrinkTo: res.GetShrinkTo(),
		Imbalance: res.GetImbalance(), PlannedImbalance: res.GetPlannedImbalance(), WaitingFor: res.GetWaitingFor(),
		Window: time.Duration(res.GetWindowMs()) * time.Millisecond,
	}
	for _, n := range res.GetNodes() {
		b.Nodes = append(b.Nodes, NodeLoad{
			Node: n.GetNodeId(), Traffic: trafficFrom(n.GetTraffic()), Leaders: int(n.GetLedShards()), Replicas: int(n.GetReplicas()),
			Reported: n.GetReported(), DiskTotalBytes: n.GetDiskBytes(), DiskFreeBytes: n.GetDiskFreeBytes(),
		})
	}
	for _, s := range res.GetShards() {
		b.Shards = append(b.Shards, shardLoadFrom(s))
	}
	for _, s := range res.GetPlan() {
		b.Plan = append(b.Plan, BalanceStep{
			Kind: s.GetKind(), FromShard: s.GetFromShard(), ToShard: s.GetToShard(), FromNode: s.GetFromNode(), ToNode: s.GetToNode(),
			Partitions: partitionSetsFrom(s.GetPartitions()), Traffic: trafficFrom(s.GetTraffic()),
		})
	}
	return b, nil
}

func shardLoadFrom(s *streamhousev1.ShardLoad) ShardLoad {
	out := ShardLoad{
		Number: s.GetShard(), State: ShardState(s.GetState()), Leader: s.GetLeader(), Traffic: trafficFrom(s.GetTraffic()),
		Partitions: int(s.GetPartitions()), Slots: int(s.GetSlots()),
	}
	for _, p := range s.GetBusiest() {
		out.Busiest = append(out.Busiest, PartitionLoad{
			TopicPartition: TopicPartition{Topic: p.GetTopic(), Partition: p.GetPartition()}, Traffic: trafficFrom(p.GetTraffic()), Pinned: p.GetPinned(),
		})
	}
	return out
}

func trafficFrom(t *streamhousev1.Traffic) Traffic {
	return Traffic{In: t.GetInBytesPerSecond(), Out: t.GetOutBytesPerSecond()}
}
