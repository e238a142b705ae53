package locate

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
)

// TopicInfo describes a topic and its partitions.
type TopicInfo struct {
	*fsm.Topic
	Partitions []PartitionInfo
}

// PartitionInfo describes a partition.
type PartitionInfo struct {
	*fsm.Partition
	// Leader is the node that leads the partition's shard, or "" if it is unknown.
	Leader string
	// LeaderEpoch increases with every new leader, even across a cluster recovery. It is -1 if the term is unknown.
	LeaderEpoch int32
	// Replicas lists the nodes that are assigned a replica.
	Replicas []string
	// InSync lists the replicas that recently had all committed records. Partitions of the same shard share the slice.
	InSync []string
}

// DescribeTopics describes topics and their partitions, including the current leaders.
func (l *Locator) DescribeTopics(ctx context.Context, topics []*fsm.Topic) []*TopicInfo {
	view := l.meta.View()
	out := make([]*TopicInfo, len(topics))
	leaders := make(map[uint32]*routing.LeaderInfo)
	for i, t := range topics {
		out[i] = describePartitions(view, t, leaders)
	}
	l.FindLeaders(ctx, leaders)
	inSync := make(map[uint32][]string, len(leaders))
	for _, t := range out {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			leader := leaders[p.Shard]
			p.Leader, p.LeaderEpoch = leader.NodeID, leaderEpoch(view, p.Partition, *leader)
			if inSync[p.Shard] == nil {
				inSync[p.Shard] = l.inSync(p.Replicas, *leader)
			}
			p.InSync = inSync[p.Shard]
		}
	}
	return out
}

// leaderEpoch converts a leader's Raft term to a Kafka leader epoch.
func leaderEpoch(view *fsm.View, p *fsm.Partition, leader routing.LeaderInfo) int32 {
	if leader.Term == 0 {
		return -1
	}
	return view.LeaderEpoch(p, leader.Term)
}

// describePartitions describes a topic's partitions except for their leaders, and adds their shards to leaders.
func describePartitions(view *fsm.View, t *fsm.Topic, leaders map[uint32]*routing.LeaderInfo) *TopicInfo {
	out := &TopicInfo{Topic: t, Partitions: make([]PartitionInfo, 0, len(t.PartitionIDs))}
	// The caller may have found the topic in an earlier view. If it has lost its name since, the epochs of its partitions
	// can have risen above those that the next topic of that name will have.
	if current, ok := view.TopicByUUID(t.UUID); !ok || current.RestoreID != t.RestoreID {
		return out
	}
	for p := range PartitionsOf(view, t.PartitionIDs) {
		if leaders[p.Shard] == nil {
			leaders[p.Shard] = new(routing.LeaderInfo)
		}
		out.Partitions = append(out.Partitions, PartitionInfo{Partition: p, Replicas: ReplicaNodes(view, p.Shard)})
	}
	return out
}
