package balancer

import (
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// Proto returns the report as a protobuf.
func (r *Report) Proto() *streamhousev1.GetBalanceResponse {
	return &streamhousev1.GetBalanceResponse{
		Mode: r.Mode, AutoShards: r.AutoShards, ShardTarget: r.ShardTarget, ShrinkTo: r.ShrinkTo,
		Nodes: convert(r.Nodes, NodeLoad.proto), Shards: convert(r.Shards, ShardLoad.proto), Plan: convert(r.Plan, Step.proto),
		Imbalance: r.Imbalance, PlannedImbalance: r.PlannedImbalance, WaitingFor: r.WaitingFor, WindowMs: r.Window.Milliseconds(),
	}
}

// ReportFromProto is the inverse of Report.Proto.
func ReportFromProto(p *streamhousev1.GetBalanceResponse) *Report {
	return &Report{
		Mode: p.GetMode(), AutoShards: p.GetAutoShards(), ShardTarget: p.GetShardTarget(), ShrinkTo: p.GetShrinkTo(),
		Nodes: convert(p.GetNodes(), nodeFromProto), Shards: convert(p.GetShards(), shardFromProto), Plan: convert(p.GetPlan(), stepFromProto),
		Imbalance: p.GetImbalance(), PlannedImbalance: p.GetPlannedImbalance(), WaitingFor: p.GetWaitingFor(),
		Window: time.Duration(p.GetWindowMs()) * time.Millisecond,
	}
}

func convert[A, B any](in []A, f func(A) B) (out []B) {
	for _, a := range in {
		out = append(out, f(a))
	}
	return out
}

func count32(n int) uint32 { return uint32(n) } //nolint:gosec // counts of shards and partitions are small

func (t Traffic) proto() *streamhousev1.Traffic {
	return &streamhousev1.Traffic{InBytesPerSecond: t.In, OutBytesPerSecond: t.Out}
}

func trafficFromProto(p *streamhousev1.Traffic) Traffic {
	return Traffic{In: p.GetInBytesPerSecond(), Out: p.GetOutBytesPerSecond()}
}

func (n NodeLoad) proto() *streamhousev1.NodeLoad {
	return &streamhousev1.NodeLoad{
		NodeId: n.NodeID, Traffic: n.Traffic.proto(), LedShards: count32(n.LedShards), Replicas: count32(n.Replicas), Reported: n.Reported,
		DiskBytes: n.DiskBytes, DiskFreeBytes: n.DiskFreeBytes,
	}
}

func nodeFromProto(p *streamhousev1.NodeLoad) NodeLoad {
	return NodeLoad{
		NodeID: p.GetNodeId(), Traffic: trafficFromProto(p.GetTraffic()), LedShards: int(p.GetLedShards()), Replicas: int(p.GetReplicas()),
		Reported: p.GetReported(), DiskBytes: p.GetDiskBytes(), DiskFreeBytes: p.GetDiskFreeBytes(),
	}
}

func (s ShardLoad) proto() *streamhousev1.ShardLoad {
	return &streamhousev1.ShardLoad{
		Shard: s.Shard, State: s.State, Leader: s.Leader, Traffic: s.Traffic.proto(), Partitions: count32(s.Partitions), Slots: count32(s.Slots),
		Busiest: convert(s.Busiest, func(p PartitionLoad) *streamhousev1.PartitionLoad {
			return &streamhousev1.PartitionLoad{PartitionId: p.ID, Topic: p.Topic, Partition: p.Partition, Traffic: p.Traffic.proto(), Pinned: p.Pinned}
		}),
	}
}

func shardFromProto(s *streamhousev1.ShardLoad) ShardLoad {
	return ShardLoad{
		Shard: s.GetShard(), State: s.GetState(), Leader: s.GetLeader(), Traffic: trafficFromProto(s.GetTraffic()),
		Partitions: int(s.GetPartitions()), Slots: int(s.GetSlots()),
		Busiest: convert(s.GetBusiest(), func(p *streamhousev1.PartitionLoad) PartitionLoad {
			return PartitionLoad{
				ID: p.GetPartitionId(), Topic: p.GetTopic(), Partition: p.GetPartition(), Traffic: trafficFromProto(p.GetTraffic()), Pinned: p.GetPinned(),
			}
		}),
	}
}

func (s Step) proto() *streamhousev1.BalanceStep {
	return &streamhousev1.BalanceStep{
		Kind: string(s.Kind), FromShard: s.FromShard, ToShard: s.ToShard, FromNode: s.FromNode, ToNode: s.ToNode, Traffic: s.Traffic.proto(),
		Partitions: convert(s.Partitions, func(set PartitionSet) *streamhousev1.PartitionSet {
			return &streamhousev1.PartitionSet{Topic: set.Topic, Partitions: set.Partitions}
		}),
	}
}

func stepFromProto(s *streamhousev1.BalanceStep) Step {
	return Step{
		Kind: StepKind(s.GetKind()), FromShard: s.GetFromShard(), ToShard: s.GetToShard(), FromNode: s.GetFromNode(), ToNode: s.GetToNode(),
		Traffic: trafficFromProto(s.GetTraffic()),
		Partitions: convert(s.GetPartitions(), func(set *streamhousev1.PartitionSet) PartitionSet {
			return PartitionSet{Topic: set.GetTopic(), Partitions: set.GetPartitions()}
		}),
	}
}
