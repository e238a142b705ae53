package grpc

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestTopics(t *testing.T) {
	f := newFixture(t, true)
	ctx := t.Context()
	created, err := f.CreateTopic(ctx, &streamhousev1.CreateTopicRequest{Name: "t", Partitions: 2, Config: map[string]string{"retention.ms": "5"}})
	require.NoError(t, err)
	require.Len(t, created.GetTopic().GetUuid(), 16)
	require.Len(t, created.GetTopic().GetPartitions(), 2)
	p := created.GetTopic().GetPartitions()[1]
	require.Equal(t, uint32(1), p.GetShard())
	require.Equal(t, "n2", p.GetLeader())
	require.Equal(t, []string{"n1", "n2", "n3"}, p.GetReplicas())

	_, err = f.CreateTopic(ctx, &streamhousev1.CreateTopicRequest{Name: "t", Partitions: 2})
	brokertest.RequireReason(t, reason.TopicExists, err)
	for field, req := range map[string]*streamhousev1.CreateTopicRequest{
		"name":       {Name: "a/b", Partitions: 1},
		"partitions": {Name: "x", Partitions: 100_001},
		"config":     {Name: "x", Partitions: 1, Config: map[string]string{"nope": "1"}},
	} {
		_, err := f.CreateTopic(ctx, req)
		require.Equal(t, field, brokertest.RequireReason(t, reason.InvalidField, err)["field"])
	}

	got, err := f.GetTopic(ctx, &streamhousev1.GetTopicRequest{Name: "t"})
	require.NoError(t, err)
	require.Len(t, got.GetNodes(), 3)
	require.Equal(t, "n2:50051", got.GetNodes()[1].GetGrpcAddr(), "clients need the address to connect to the leader")

	altered, err := f.AlterTopic(ctx, &streamhousev1.AlterTopicRequest{Name: "t", Partitions: 3, UnsetConfig: []string{"retention.ms"}})
	require.NoError(t, err)
	require.Len(t, altered.GetTopic().GetPartitions(), 3)
	require.Empty(t, altered.GetTopic().GetConfig())
	_, err = f.AlterTopic(ctx, &streamhousev1.AlterTopicRequest{Name: "t", Partitions: 1})
	brokertest.RequireReason(t, reason.InvalidField, err)
	_, err = f.AlterTopic(ctx, &streamhousev1.AlterTopicRequest{Name: "nope"})
	brokertest.RequireReason(t, reason.TopicNotFound, err)

	list, err := f.ListTopics(ctx, &streamhousev1.ListTopicsRequest{})
	require.NoError(t, err)
	require.Len(t, list.GetTopics(), 2)
	require.Equal(t, "t", list.GetTopics()[1].GetName())
	require.Equal(t, int32(3), list.GetTopics()[1].GetPartitions())

	_, err = f.DeleteTopic(ctx, &streamhousev1.DeleteTopicRequest{Name: "t"})
	require.NoError(t, err)
	_, err = f.GetTopic(ctx, &streamhousev1.GetTopicRequest{Name: "t"})
	brokertest.RequireReason(t, reason.TopicNotFound, err)
	_, err = f.DeleteTopic(ctx, &streamhousev1.DeleteTopicRequest{Name: "t"})
	brokertest.RequireReason(t, reason.TopicNotFound, err)
}

// A node finds a topic that it has not applied yet, and reports a topic as missing only after it has caught up with the
// metadata leader.
func TestTopicCreatedElsewhere(t *testing.T) {
	f := newFixture(t, true)
	f.Meta.Lag = true
	f.Meta.CreateTopic(t, "t", 1, nil)
	_, err := f.GetTopic(t.Context(), &streamhousev1.GetTopicRequest{Name: "t"})
	require.NoError(t, err)
	barriers := f.Meta.Barriers
	_, err = f.GetTopic(t.Context(), &streamhousev1.GetTopicRequest{Name: "t"})
	require.NoError(t, err)
	require.Equal(t, barriers, f.Meta.Barriers, "a known topic needs no barrier")

	f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_AlterTopic{AlterTopic: &metav1.AlterTopic{Name: "t", Partitions: 3}}})
	_, err = f.Produce(t.Context(), &streamhousev1.ProduceRequest{Topic: "t", Partition: new(int32(2)), Record: valueRecord("v")})
	require.NoError(t, err)

	f.Meta.Down = metadata.ErrNoLeader
	_, err = f.GetTopic(t.Context(), &streamhousev1.GetTopicRequest{Name: "nope"})
	brokertest.RequireReason(t, reason.NoLeader, err)
	list, err := f.ListTopics(t.Context(), &streamhousev1.ListTopicsRequest{})
	require.NoError(t, err, "the list falls back to the local metadata")
	require.Len(t, list.GetTopics(), 2)
}

// A lagging node deletes the current topic, not the previous topic of the same name that it still knows.
func TestDeleteRecreatedTopic(t *testing.T) {
	f, first := newTopicFixture(t, true, 1)
	f.Meta.Lag = true
	f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_DeleteTopic{DeleteTopic: &metav1.DeleteTopic{Name: "t", Uuid: first.UUID[:], TimeMs: 2}}})
	f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
		Name: "t", Uuid: []byte("another-topic-01"), Partitions: 1, TimeMs: 3,
	}}})
	known, ok := f.Meta.View().Topic("t")
	require.True(t, ok)
	require.Equal(t, first.UUID, known.UUID, "the node is lagging")
	_, err := f.DeleteTopic(t.Context(), &streamhousev1.DeleteTopicRequest{Name: "t"})
	require.NoError(t, err)
	_, ok = f.Meta.State.View().Topic("t")
	require.False(t, ok)
}

// Clients connect to the leaders that GetTopic reports. A node without replicas must therefore find the shard leaders,
// and detect leader changes even if none of its own requests fail.
func TestGetTopicReportsRemoteLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := newTopicFixture(t, false, 2)
		leaders := func() []string {
			res, err := f.GetTopic(t.Context(), &streamhousev1.GetTopicRequest{Name: "t"})
			require.NoError(t, err)
			var ids []string
			for _, p := range res.GetTopic().GetPartitions() {
				ids = append(ids, p.GetLeader())
			}
			return ids
		}
		require.Equal(t, []string{"n3", "n2"}, leaders())
		queries := f.Peers["n2"].Count("GetReplica")
		require.Equal(t, []string{"n3", "n2"}, leaders())
		require.Equal(t, queries+1, f.Peers["n2"].Count("GetReplica"), "only the cached leader is queried")

		f.Shards[0].Set(func() { f.Shards[0].LeaderID = "n2/r" })
		require.Equal(t, []string{"n2", "n2"}, leaders())

		f.Shards[0].Set(func() { f.Shards[0].LeaderID = "" })
		time.AfterFunc(time.Second, func() { f.Shards[0].Set(func() { f.Shards[0].LeaderID = "n3/r" }) })
		require.Equal(t, []string{"n3", "n2"}, leaders(), "the request waits for an election")

		f.Shards[0].Set(func() { f.Shards[0].LeaderID = "" })
		require.Equal(t, []string{"", "n2"}, leaders())
		started := time.Now()
		require.Equal(t, []string{"", "n2"}, leaders())
		require.Less(t, time.Since(started), time.Second, "later clients get a shorter wait")
	})
}

// A node queries the other nodes while its own replica knows no leader.
func TestGetTopicQueriesPeersForLeader(t *testing.T) {
	f, _ := newTopicFixture(t, true, 1)
	f.Local.Add(0, (&brokertest.Shard{Shard: f.Shards[0].Shard}).ReplicaOn("n1"))
	f.Shards[0].Set(func() { f.Shards[0].LeaderID = "n2/r" })
	res, err := f.GetTopic(t.Context(), &streamhousev1.GetTopicRequest{Name: "t"})
	require.NoError(t, err)
	require.Equal(t, "n2", res.GetTopic().GetPartitions()[0].GetLeader())
}

func TestClusterStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // virtual time, because a slow node counts as unresponsive
		f := newFixture(t, true)
		res, err := f.GetClusterStatus(t.Context(), &streamhousev1.GetClusterStatusRequest{})
		require.NoError(t, err)
		require.Equal(t, "c1", res.GetClusterId())
		require.Equal(t, "n1", res.GetMetadataLeader())
		require.Len(t, res.GetNodes(), 3)
		require.Equal(t, "voter", res.GetNodes()[2].GetMetadataRole())
		require.Equal(t, uint32(4), res.GetMetadataVoters(), "includes the replica that n3 has replaced")
		require.Len(t, res.GetShards(), 2)
		s := res.GetShards()[1]
		require.Equal(t, "n2", s.GetLeader())
		require.Equal(t, uint64(3), s.GetTerm())
		require.Len(t, s.GetReplicas(), 3)
		require.Equal(t, "voter", s.GetReplicas()[0].GetRole())
		require.Equal(t, "wished", s.GetReplicas()[2].GetRole())
		require.Equal(t, int32(2), res.GetNodes()[0].GetReplicas())
		require.Equal(t, int32(1), res.GetNodes()[1].GetLeaders())

		for _, p := range f.Peers {
			p.Down = true
		}
		res, err = f.GetClusterStatus(t.Context(), &streamhousev1.GetClusterStatusRequest{})
		require.NoError(t, err)
		require.Empty(t, res.GetShards()[1].GetLeader())
	})
}

// The shard's replicas are assigned to n1 and n3, but n2 is still the leader.
func TestStatusQueriesLeaderBeingRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // virtual time, because a slow node counts as unresponsive
		f := newFixture(t, true)
		sh, _ := f.Meta.View().Shard(1)
		f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_SetShardReplicas{SetShardReplicas: &metav1.SetShardReplicas{
			Shard: 1, Version: sh.Version, Replicas: []*metav1.Replica{sh.Replicas[0], sh.Replicas[2]},
		}}})
		res, err := f.GetClusterStatus(t.Context(), &streamhousev1.GetClusterStatusRequest{})
		require.NoError(t, err)
		s := res.GetShards()[1]
		require.Equal(t, "n2", s.GetLeader())
		require.Len(t, s.GetReplicas(), 3)
		require.Equal(t, "n2/r", s.GetReplicas()[1].GetReplicaId())
		require.Equal(t, uint64(brokertest.CaughtUpIndex), s.GetReplicas()[1].GetAppliedIndex())
	})
}

func TestNodeStates(t *testing.T) {
	f := newFixture(t, true)
	ctx := t.Context()
	state := func() streamhousev1.NodeState {
		res, err := f.GetClusterStatus(ctx, &streamhousev1.GetClusterStatusRequest{})
		require.NoError(t, err)
		return res.GetNodes()[2].GetState()
	}
	_, err := f.DrainNode(ctx, &streamhousev1.DrainNodeRequest{NodeId: "n3"})
	require.NoError(t, err)
	require.Equal(t, streamhousev1.NodeState_NODE_STATE_DRAINING, state())
	_, err = f.UndrainNode(ctx, &streamhousev1.UndrainNodeRequest{NodeId: "n3"})
	require.NoError(t, err)
	require.Equal(t, streamhousev1.NodeState_NODE_STATE_ACTIVE, state())
	_, err = f.DecommissionNode(ctx, &streamhousev1.DecommissionNodeRequest{NodeId: "n3"})
	require.NoError(t, err)
	require.Equal(t, streamhousev1.NodeState_NODE_STATE_DECOMMISSIONING, state())

	f.canLeaveErr = brokertest.ErrUnreachable
	_, err = f.DrainNode(ctx, &streamhousev1.DrainNodeRequest{NodeId: "n2"})
	brokertest.RequireReason(t, reason.CannotPlaceReplicas, err)
	_, err = f.DrainNode(ctx, &streamhousev1.DrainNodeRequest{NodeId: "n9"})
	brokertest.RequireReason(t, reason.NodeNotFound, err)
	_, err = f.UndrainNode(ctx, &streamhousev1.UndrainNodeRequest{})
	brokertest.RequireReason(t, reason.InvalidField, err)
}

func TestTransferLeader(t *testing.T) {
	f := newFixture(t, true)
	ctx := t.Context()
	transfer := func(shard uint32, node string) error {
		_, err := f.TransferLeader(ctx, &streamhousev1.TransferLeaderRequest{Shard: shard, NodeId: node})
		return err
	}
	require.NoError(t, transfer(0, "n2"))
	require.Equal(t, []string{"n2/r"}, f.Shards[0].TransferTargets)
	require.NoError(t, transfer(1, "n3"))
	require.Equal(t, 1, f.Peers["n2"].Count("TransferLeadership n3/r"))
	require.NoError(t, transfer(1, "n2"), "the node is already the leader")
	brokertest.RequireReason(t, reason.ShardNotFound, transfer(7, "n2"))
	brokertest.RequireReason(t, reason.NodeNotFound, transfer(0, "n9"))
}
