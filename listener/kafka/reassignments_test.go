package kafka

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

type ongoingReassignment = kmsg.ListPartitionReassignmentsResponseTopicPartition

// newReassignmentFixture returns a fixture with the topic t. Its even partitions are in shard 0, which has the replicas
// 1, 2 and 3. Its odd partitions are in shard 1, which has the replicas 2, 3 and 1.
func newReassignmentFixture(t *testing.T) *fixture {
	t.Helper()
	f := newAdminFixture(t)
	f.Meta.CreateTopic(t, "t", 4, nil)
	for number, shard := range []uint32{0, 1, 0, 1} {
		p, _ := partitionByNumber(f.Meta.View(), "t", int32(number))
		require.Equal(t, shard, p.Shard)
	}
	return f
}

// reassign sends the same target for partitions of the topic t, and returns the result of the first.
func (f *fixture) reassign(t *testing.T, replicas []int32, partitions ...int32) reassignmentResult {
	t.Helper()
	topic := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: "t"}
	for _, number := range partitions {
		topic.Partitions = append(topic.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: number, Replicas: replicas})
	}
	r := &kmsg.AlterPartitionAssignmentsRequest{Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{topic}}
	return roundTrip(t, f.dial(t), r, &kmsg.AlterPartitionAssignmentsResponse{}).Topics[0].Partitions[0]
}

func (f *fixture) ongoing(t *testing.T, topics ...kmsg.ListPartitionReassignmentsRequestTopic) (all []ongoingReassignment) {
	t.Helper()
	for _, topic := range roundTrip(t, f.dial(t), &kmsg.ListPartitionReassignmentsRequest{Topics: topics}, &kmsg.ListPartitionReassignmentsResponse{}).Topics {
		all = append(all, topic.Partitions...)
	}
	return all
}

func (f *fixture) removeReplica(t *testing.T, number uint32, index int) {
	t.Helper()
	shard, _ := f.Meta.View().Shard(number)
	replicas := append(append([]*metav1.Replica{}, shard.Replicas[:index]...), shard.Replicas[index+1:]...)
	f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_SetShardReplicas{SetShardReplicas: &metav1.SetShardReplicas{
		Shard: number, Version: shard.Version, Replicas: replicas,
	}}})
}

func TestReassignmentMovesToAShardOfTheFirstBroker(t *testing.T) {
	f := newReassignmentFixture(t)
	for _, unchanged := range [][]int32{{1, 2, 3}, {1, 3, 2}, {3, 1, 2}} { // broker 3 leads no shard
		require.Zero(t, f.reassign(t, unchanged, 0).ErrorCode)
	}
	require.Empty(t, f.ongoing(t))

	require.Zero(t, f.reassign(t, []int32{2, 1, 3}, 0, 1, 2).ErrorCode)
	require.Zero(t, f.reassign(t, []int32{2, 3, 1}, 0).ErrorCode)
	require.EqualValues(t, 1, f.Meta.View().LastMoveID(), "the partitions share a move, and a repeated request starts no other")
	require.Equal(t, []ongoingReassignment{{Partition: 0, Replicas: []int32{2, 3, 1}}, {Partition: 2, Replicas: []int32{2, 3, 1}}}, f.ongoing(t))
	require.Len(t, f.ongoing(t, kmsg.ListPartitionReassignmentsRequestTopic{Topic: "t", Partitions: []int32{1, 2, 9}}), 1)
}

func TestReassignmentListsAddedAndRemovedReplicas(t *testing.T) {
	f := newReassignmentFixture(t)
	f.removeReplica(t, 0, 1)
	f.removeReplica(t, 1, 0)
	require.Zero(t, f.reassign(t, []int32{3, 2}, 0).ErrorCode)
	require.Equal(t, []ongoingReassignment{{Replicas: []int32{2, 3, 1}, AddingReplicas: []int32{2}, RemovingReplicas: []int32{1}}}, f.ongoing(t))
}

func TestCancelingAReassignmentKeepsTheOthersOfItsMove(t *testing.T) {
	for name, target := range map[string][]int32{"null": nil, "the old replicas": {1, 2, 3}} {
		f := newReassignmentFixture(t)
		require.Zero(t, f.reassign(t, []int32{2, 3, 1}, 0, 2).ErrorCode)
		require.Zero(t, f.reassign(t, target, 0).ErrorCode, name)
		require.Equal(t, []ongoingReassignment{{Partition: 2, Replicas: []int32{2, 3, 1}}}, f.ongoing(t), name)
		require.Equal(t, codeNoReassignmentInProgress, f.reassign(t, nil, 0).ErrorCode, name)
	}
}

func TestLastReassignmentOfAPartitionWins(t *testing.T) {
	f := newReassignmentFixture(t)
	r := &kmsg.AlterPartitionAssignmentsRequest{Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic: "t", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{2, 3, 1}}, {Replicas: []int32{1, 2, 3}}},
	}}}
	require.Equal(t, []reassignmentResult{{}, {}}, roundTrip(t, f.dial(t), r, &kmsg.AlterPartitionAssignmentsResponse{}).Topics[0].Partitions)
	require.Empty(t, f.ongoing(t))
}

func TestInvalidReassignment(t *testing.T) {
	f := newReassignmentFixture(t)
	require.Equal(t, codeUnknownTopicOrPartition, f.reassign(t, []int32{1, 2, 3}, 4).ErrorCode)
	for message, replicas := range map[string][]int32{
		"the list of replicas is empty":                                   {},
		"the replicas include broker 9, but no such broker is registered": {1, 2, 9},
		"the replicas include broker 2 more than once":                    {1, 2, 2},
		"no active shard has the replicas [2 3]; a partition can only move to the replicas of a shard, which are [1 2 3], [2 3 1]": {2, 3},
	} {
		require.Equal(t, reassignmentResult{ErrorCode: codeInvalidReplicaAssignment, ErrorMessage: &message}, f.reassign(t, replicas, 0))
	}
	f.removeReplica(t, 1, 0)
	f.Meta.MustApply(t, fsm.ShardStateCommand(1, fsm.ShardDraining, 0))
	require.Equal(t, codeInvalidReplicaAssignment, f.reassign(t, []int32{2, 3}, 0).ErrorCode, "a draining shard takes no partitions")
	require.Zero(t, f.reassign(t, []int32{2, 3}, 1).ErrorCode, "a partition may stay in a draining shard")
	require.Zero(t, f.Meta.View().LastMoveID())
}
