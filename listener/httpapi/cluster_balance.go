package httpapi

import (
	"context"
	"net/http"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// Balance describes the load of the cluster, and what the balancer would do about it.
type Balance struct {
	Mode             string        `json:"mode" enum:"on,plan,off" doc:"In the mode plan, the balancer plans but changes nothing."`
	WaitingFor       string        `json:"waiting_for,omitzero" doc:"What the balancer waits for before it acts. The wording may change between versions."`
	Imbalance        float64       `json:"imbalance" doc:"The traffic of the busiest node divided by the mean."`
	PlannedImbalance float64       `json:"planned_imbalance" doc:"The imbalance after the plan."`
	WindowMs         int64         `json:"window_ms" doc:"The length of the period over which the rates were measured."`
	AutoShards       bool          `json:"auto_shards" doc:"Whether the cluster adds shards as nodes join."`
	ShardTarget      uint32        `json:"shard_target,omitzero" doc:"The number of shards that an operator has requested."`
	ShrinkTo         string        `json:"shrink_to,omitzero" doc:"The node to which the cluster is shrinking."`
	Nodes            []NodeLoad    `json:"nodes" doc:"The nodes, sorted by id."`
	Shards           []ShardLoad   `json:"shards" doc:"The shards, sorted by number."`
	Plan             []BalanceStep `json:"plan" doc:"The steps that would even out the current load, in order."`
}

// Traffic is a rate of record bytes.
type Traffic struct {
	In  float64 `json:"in_bytes_per_second" doc:"The rate of writes."`
	Out float64 `json:"out_bytes_per_second" doc:"The rate of reads."`
}

// NodeLoad is the load of a node.
type NodeLoad struct {
	Node     string   `json:"node" example:"n1" doc:"The node's id."`
	Traffic  *Traffic `json:"traffic,omitzero" doc:"The sum over the shards that the node leads. It is absent if the node did not report it."`
	Leaders  int      `json:"leaders" doc:"The number of shards that the node leads."`
	Replicas int      `json:"replicas" doc:"The number of shard replicas assigned to the node."`
}

// ShardLoad is the load of a shard.
type ShardLoad struct {
	Shard      uint32          `json:"shard" doc:"The shard's number."`
	State      string          `json:"state" enum:"starting,active,draining" doc:"Only an active shard receives partitions."`
	Leader     string          `json:"leader,omitzero" example:"n1" doc:"The leading node, if one is known."`
	Traffic    Traffic         `json:"traffic" doc:"The sum over the shard's partitions."`
	Partitions int             `json:"partitions" doc:"The number of partitions in the shard."`
	Slots      int             `json:"slots" doc:"The number of slots for consumer groups and transactional ids."`
	Busiest    []PartitionLoad `json:"busiest" doc:"The busiest partitions first, without those of topics that the caller may not describe."`
}

// PartitionLoad is the load of a partition.
type PartitionLoad struct {
	Topic     string  `json:"topic" example:"orders" doc:"The topic's name."`
	Partition int32   `json:"partition" doc:"The partition's number."`
	Traffic   Traffic `json:"traffic" doc:"The partition's traffic."`
	Pinned    bool    `json:"pinned" doc:"True if the balancer may not move the partition."`
}

// BalanceStep is one step of the balancer's plan.
type BalanceStep struct {
	Kind       string         `json:"kind" enum:"leader,partitions" doc:"A step either transfers the leadership of from_shard, or moves partitions."`
	FromShard  uint32         `json:"from_shard" doc:"The shard that has the traffic now."`
	ToShard    uint32         `json:"to_shard" doc:"The shard to which the partitions move."`
	FromNode   string         `json:"from_node" doc:"The node that has the traffic now."`
	ToNode     string         `json:"to_node" doc:"The node that has the traffic afterward."`
	Partitions []PartitionSet `json:"partitions" doc:"The partitions that move, without those of topics that the caller may not describe."`
	Traffic    Traffic        `json:"traffic" doc:"The traffic that the step moves."`
}

// BalanceModeChange has the new mode of the balancer.
type BalanceModeChange struct {
	Mode string `json:"mode" enum:"on,plan,off" doc:"In the mode plan, the balancer plans but changes nothing."`
}

// ShardCountChange has either a number of shards, or auto.
type ShardCountChange struct {
	Shards uint32 `json:"shards,omitzero" minimum:"1" maximum:"1024" doc:"The number of shards to reach and keep."`
	Auto   bool   `json:"auto,omitzero" doc:"Instead of shards, lets the cluster add shards as nodes join."`
}

type (
	setBalanceModeInput struct{ Body BalanceModeChange }
	setShardCountInput  struct{ Body ShardCountChange }
)

func (s *Server) registerBalance() {
	const tag = "Cluster"
	handle(s, route{ID: "GetBalance", Method: http.MethodGet, Path: "/cluster/balance", Tag: tag, Summary: "Describe the load and the balancer's plan"}, s.getBalance)
	handle(s, route{
		ID: "SetBalanceMode", Method: http.MethodPut, Path: "/cluster/balance/mode", Tag: tag, Summary: "Set the mode of the balancer",
	}, func(ctx context.Context, in *setBalanceModeInput) (*noContent, error) {
		return withoutContent(s.admin.SetBalanceMode(ctx, &streamhousev1.SetBalanceModeRequest{Mode: in.Body.Mode}))
	})
	handle(s, route{
		ID: "SetShardCount", Method: http.MethodPut, Path: "/cluster/shard-count", Tag: tag, Summary: "Set the number of shards",
		Description: "The cluster adds or drains shards in the background.",
	}, func(ctx context.Context, in *setShardCountInput) (*noContent, error) {
		return withoutContent(s.admin.SetShardCount(ctx, &streamhousev1.SetShardCountRequest{Shards: in.Body.Shards, Auto: in.Body.Auto}))
	})
}

func (s *Server) getBalance(ctx context.Context, _ *noInput) (*Balance, error) {
	r, err := s.admin.GetBalance(ctx, &streamhousev1.GetBalanceRequest{})
	if err != nil {
		return nil, err
	}
	out := &Balance{
		Mode: r.Mode, WaitingFor: r.WaitingFor, Imbalance: r.Imbalance, PlannedImbalance: r.PlannedImbalance, WindowMs: r.WindowMs,
		AutoShards: r.AutoShards, ShardTarget: r.ShardTarget, ShrinkTo: r.ShrinkTo,
	}
	for _, n := range r.Nodes {
		load := NodeLoad{Node: n.NodeId, Leaders: int(n.LedShards), Replicas: int(n.Replicas)}
		if n.Reported {
			load.Traffic = new(newTraffic(n.Traffic))
		}
		out.Nodes = append(out.Nodes, load)
	}
	for _, sh := range r.Shards {
		out.Shards = append(out.Shards, newShardLoad(sh))
	}
	for _, step := range r.Plan {
		out.Plan = append(out.Plan, BalanceStep{
			Kind: step.Kind, FromShard: step.FromShard, ToShard: step.ToShard, FromNode: step.FromNode, ToNode: step.ToNode,
			Partitions: newPartitionSets(step.Partitions), Traffic: newTraffic(step.Traffic),
		})
	}
	return out, nil
}

func newShardLoad(s *streamhousev1.ShardLoad) ShardLoad {
	out := ShardLoad{Shard: s.Shard, State: s.State, Leader: s.Leader, Traffic: newTraffic(s.Traffic), Partitions: int(s.Partitions), Slots: int(s.Slots)}
	for _, p := range s.Busiest {
		out.Busiest = append(out.Busiest, PartitionLoad{Topic: p.Topic, Partition: p.Partition, Traffic: newTraffic(p.Traffic), Pinned: p.Pinned})
	}
	return out
}

func newTraffic(t *streamhousev1.Traffic) Traffic {
	return Traffic{In: t.GetInBytesPerSecond(), Out: t.GetOutBytesPerSecond()}
}
