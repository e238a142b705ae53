package kafka

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/admin"
	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// newAdminFixture returns a fixture at the newest feature level. Nodes n1 to n3 are brokers 1 to 3, each in its own
// zone.
func newAdminFixture(t *testing.T) *fixture {
	t.Helper()
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	for _, id := range []string{"n1", "n2", "n3"} {
		f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{
			NodeId: id, Incarnation: "i" + id, MetadataReplicaId: id + "/m", RaftAddr: id + ":7000", GrpcAddr: id + ":50051", HttpAddr: id + ":8080",
			GossipAddr: id + ":7946", FeatureLevel: fsm.FeatureLevel, Zone: "zone-" + id, Listeners: map[string]string{fsm.ListenerKafka: id + ":9092"},
		}}})
	}
	return f
}

// grantAnonymous enables ACL enforcement and allows unauthenticated clients one operation on each resource.
func (f *fixture) grantAnonymous(t *testing.T, grants map[access.Resource]access.Operation) {
	t.Helper()
	var acls []access.ACL
	for r, op := range grants {
		acls = append(acls, access.ACL{User: access.Anonymous, Host: access.Wildcard, Type: r.Type, Name: r.Name, Operation: op})
	}
	f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_ChangeAccess{ChangeAccess: &metav1.ChangeAccess{
		Mode: string(access.Enforce), AddAcls: access.ACLsToProto(acls),
	}}})
}

func (f *fixture) describeTopics(t *testing.T, topics ...kmsg.MetadataRequestTopic) []kmsg.MetadataResponseTopic {
	t.Helper()
	return roundTrip(t, f.dial(t), &kmsg.MetadataRequest{Version: 13, Topics: topics, IncludeTopicAuthorizedOperations: true}, &kmsg.MetadataResponse{}).Topics
}

func TestMetadataListsLeaderFirst(t *testing.T) {
	f := newAdminFixture(t)
	f.Meta.CreateTopic(t, "t", 2, nil)
	partitions := f.describeTopics(t, kmsg.MetadataRequestTopic{Topic: new("t")})[0].Partitions
	require.Equal(t, []int32{1, 2, 3}, partitions[0].Replicas)
	require.Equal(t, []int32{2, 3, 1}, partitions[1].Replicas)
	require.EqualValues(t, 2, partitions[1].Leader)

	shard, _ := f.Meta.View().Shard(0)
	f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_SetShardReplicas{SetShardReplicas: &metav1.SetShardReplicas{
		Shard: 0, Version: shard.Version, Replicas: shard.Replicas[1:],
	}}})
	moving := f.describeTopics(t, kmsg.MetadataRequestTopic{Topic: new("t")})[0].Partitions[0]
	require.Equal(t, []int32{1, 2, 3}, moving.Replicas, "a leader that is being replaced is still a replica")
	require.Contains(t, moving.ISR, moving.Leader)
}

func TestMetadataDeduplicatesTopics(t *testing.T) {
	f := newAdminFixture(t)
	id := f.Meta.CreateTopic(t, "by-id", 1, nil).UUID
	named, byID := kmsg.MetadataRequestTopic{Topic: new("pad")}, kmsg.MetadataRequestTopic{Topic: new(""), TopicID: id}
	topics := f.describeTopics(t, named, byID, named, byID, kmsg.MetadataRequestTopic{Topic: new(""), TopicID: [16]byte{9}})
	require.Len(t, topics, 3)
	require.Equal(t, "by-id", *topics[1].Topic)
	require.Equal(t, codeUnknownTopicID, topics[2].ErrorCode)

	f.Meta.Down = metadata.ErrNoLeader
	require.Equal(t, codeLeaderNotAvailable, f.describeTopics(t, kmsg.MetadataRequestTopic{Topic: new("maybe")})[0].ErrorCode)
}

func TestAuthorizedOperationsReflectACLs(t *testing.T) {
	f := newAdminFixture(t)
	cluster := func() int32 {
		r := &kmsg.DescribeClusterRequest{Version: 2, EndpointType: brokerEndpoint, IncludeClusterAuthorizedOperations: true}
		return roundTrip(t, f.dial(t), r, &kmsg.DescribeClusterResponse{}).ClusterAuthorizedOperations
	}
	require.EqualValues(t, 8096, cluster())
	f.grantAnonymous(t, map[access.Resource]access.Operation{access.Topic("pad"): access.Write, access.Cluster: access.AlterConfigs})
	topics := f.describeTopics(t, kmsg.MetadataRequestTopic{Topic: new("pad")}, kmsg.MetadataRequestTopic{Topic: new("hidden")})
	require.EqualValues(t, 1<<kmsg.ACLOperationWrite|1<<kmsg.ACLOperationDescribe, topics[0].AuthorizedOperations)
	require.EqualValues(t, math.MinInt32, topics[1].AuthorizedOperations)
	require.Zero(t, cluster(), "the caller may not describe the cluster")
}

func TestDescribeClusterListsFencedBrokersOnRequest(t *testing.T) {
	f := newAdminFixture(t)
	f.deadNode = "n2"
	r := &kmsg.DescribeClusterRequest{Version: 2, EndpointType: brokerEndpoint}
	require.Len(t, roundTrip(t, f.dial(t), r, &kmsg.DescribeClusterResponse{}).Brokers, 2)
	r.IncludeFencedBrokers = true
	brokers := roundTrip(t, f.dial(t), r, &kmsg.DescribeClusterResponse{}).Brokers
	require.Equal(t, []bool{false, true, false}, []bool{brokers[0].IsFenced, brokers[1].IsFenced, brokers[2].IsFenced})
}

func TestDescribeClusterFencesNoNodeWithoutMetadataLeader(t *testing.T) {
	f := newAdminFixture(t)
	f.deadNode, f.Meta.LeaderID = "n2", ""
	require.Len(t, roundTrip(t, f.dial(t), &kmsg.DescribeClusterRequest{}, &kmsg.DescribeClusterResponse{}).Brokers, 3)
}

// With any page size, following the cursor yields each visible partition once and in order.
func TestDescribeTopicPartitionsPages(t *testing.T) {
	f := newAdminFixture(t)
	grants := make(map[access.Resource]access.Operation)
	var want []string
	for i, count := range []uint32{3, 1, 4, 2} {
		name := fmt.Sprint("t", i)
		f.Meta.CreateTopic(t, name, count, nil)
		grants[access.Topic(name)] = access.Describe
		for number := range count {
			want = append(want, fmt.Sprint(name, "/", number))
		}
	}
	f.grantAnonymous(t, grants)
	c := f.dial(t)
	named := []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: "t3"}, {Topic: "t1"}, {Topic: "pad"}, {Topic: "t0"}, {Topic: "t2"}, {Topic: "t1"}}
	for _, topics := range [][]kmsg.DescribeTopicPartitionsRequestTopic{nil, named} {
		for limit := range int32(12) {
			var got []string
			for r := (&kmsg.DescribeTopicPartitionsRequest{Topics: topics, ResponsePartitionLimit: limit}); ; {
				res, before := roundTrip(t, c, r, &kmsg.DescribeTopicPartitionsResponse{}), len(got)
				for _, topic := range res.Topics {
					for _, p := range topic.Partitions {
						got = append(got, fmt.Sprint(*topic.Topic, "/", p.Partition))
					}
				}
				if res.NextCursor == nil {
					break
				}
				require.Len(t, got, before+int(max(limit, 1)))
				r.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: res.NextCursor.Topic, Partition: res.NextCursor.Partition}
			}
			require.Equal(t, want, got, "pages of %d", limit)
		}
	}
}

func TestElectLeadersReportsOnlyLeaderlessPartitions(t *testing.T) {
	f := newAdminFixture(t)
	f.Meta.CreateTopic(t, "t", 2, nil)
	f.Shards[1].LeaderID = ""
	for electionType, code := range []int16{codePreferredLeaderNotAvailable, codeEligibleLeadersNotAvailable} {
		res := roundTrip(t, f.dial(t), &kmsg.ElectLeadersRequest{Version: 2, ElectionType: int8(electionType)}, &kmsg.ElectLeadersResponse{})
		partitions := res.Topics[1].Partitions
		require.Len(t, partitions, 1)
		require.EqualValues(t, 1, partitions[0].Partition)
		require.Equal(t, code, partitions[0].ErrorCode)
	}
}

func TestLogDirListsOnlyLocalReplicas(t *testing.T) {
	f := newAdminFixture(t)
	f.Meta.CreateTopic(t, "t", 2, nil)
	shard, _ := f.Meta.View().Shard(1)
	f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_SetShardReplicas{SetShardReplicas: &metav1.SetShardReplicas{
		Shard: 1, Version: shard.Version, Replicas: shard.Replicas[1:],
	}}})
	topics := roundTrip(t, f.dial(t), &kmsg.DescribeLogDirsRequest{Version: 5}, &kmsg.DescribeLogDirsResponse{}).Dirs[0].Topics
	require.Equal(t, []kmsg.DescribeLogDirsResponseDirTopic{{Topic: "t", Partitions: []kmsg.DescribeLogDirsResponseDirTopicPartition{{}}}}, topics)

	r := &kmsg.AlterReplicaLogDirsRequest{Version: 2, Dirs: []kmsg.AlterReplicaLogDirsRequestDir{{
		Dir: logDir, Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: "t", Partitions: []int32{0, 1}}},
	}}}
	moved := roundTrip(t, f.dial(t), r, &kmsg.AlterReplicaLogDirsResponse{}).Topics[0].Partitions
	require.Equal(t, []int16{0, codeReplicaNotAvailable}, []int16{moved[0].ErrorCode, moved[1].ErrorCode})
}

func TestQuorumShowsLaggingAndReplacedReplicas(t *testing.T) {
	f := newAdminFixture(t)
	state, nodes := quorumState(f.Meta.View(), &admin.Quorum{Leader: "n2", Term: 4, CommitIndex: 9, Members: []admin.QuorumMember{
		{ReplicaID: "n1/m", Voter: true, Responded: true, Following: true, LastIndex: 5},
		{ReplicaID: "n2/m", Voter: true, Responded: true, Following: true, CaughtUp: true, LastIndex: 9},
		{ReplicaID: "n3/lost", Voter: true},
		{ReplicaID: "n3/m", Responded: true},
	}}, time.UnixMilli(77))
	var got [][4]int64
	for _, r := range append(state.CurrentVoters, state.Observers...) {
		got = append(got, [4]int64{int64(r.ReplicaID), r.LogEndOffset, r.LastFetchTimestamp, r.LastCaughtUpTimestamp})
	}
	require.Equal(t, [][4]int64{{1, 6, 77, -1}, {2, 10, 77, 77}, {3, -1, -1, -1}, {3, 1, -1, -1}}, got)
	require.NotEqual(t, state.CurrentVoters[2].ReplicaDirectoryID, state.Observers[0].ReplicaDirectoryID)
	require.Len(t, nodes, 3)

	f.Meta.LeaderID = ""
	r := &kmsg.DescribeQuorumRequest{Version: 2, Topics: []kmsg.DescribeQuorumRequestTopic{{
		Topic: metadataTopic, Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1),
	}}}
	require.Equal(t, codeNotLeader, roundTrip(t, f.dial(t), r, &kmsg.DescribeQuorumResponse{}).Topics[0].Partitions[0].ErrorCode)
}

func TestEmptyNameFilterOmitsDefaultQuota(t *testing.T) {
	f := newAdminFixture(t)
	require.NoError(t, f.auth.Admin().SetQuotas(t.Context(), []access.Quota{{User: access.DefaultUser, Kind: access.ProduceBytes, PerSecond: 1e6}}))
	describe := func(filter kmsg.DescribeClientQuotasRequestComponent) int {
		r := &kmsg.DescribeClientQuotasRequest{Version: 1, Components: []kmsg.DescribeClientQuotasRequestComponent{filter}}
		return len(roundTrip(t, f.dial(t), r, &kmsg.DescribeClientQuotasResponse{}).Entries)
	}
	require.Equal(t, 1, describe(kmsg.DescribeClientQuotasRequestComponent{EntityType: "user", MatchType: kmsg.QuotasMatchTypeDefault}))
	require.Zero(t, describe(kmsg.DescribeClientQuotasRequestComponent{EntityType: "user", Match: new("")}))
}
