package kafka

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/shard/group"
)

func TestCommitsOfJavaAdminAreSaved(t *testing.T) {
	f, coordinator := newGroupFixture(t)
	saved := 0
	for i, tt := range []struct {
		clientID, software string
		describes, isReset bool
	}{
		{"consumer-g-1", javaSoftwareName, false, false},
		{"adminclient-1", javaSoftwareName, false, true},
		{"consumer-g-2", javaSoftwareName, false, false}, // ends the run of the previous row
		{"ops", javaSoftwareName, true, true},
		{"kgo", "kgo", true, false},
	} {
		c := f.dial(t)
		hello := &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: tt.software, ClientSoftwareVersion: "1"}
		roundTrip(t, c, hello, &kmsg.ApiVersionsResponse{})
		if tt.describes {
			roundTrip(t, c, &kmsg.DescribeGroupsRequest{Groups: []string{"g"}}, &kmsg.DescribeGroupsResponse{})
		}
		commit := &kmsg.OffsetCommitRequest{Version: 8, Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: int64(i)}}},
		}}
		_, err := c.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID(tt.clientID)).AppendRequest(nil, commit, 7))
		require.NoError(t, err)
		require.Zero(t, readResponse(t, c, 7, &kmsg.OffsetCommitResponse{Version: 8}).Topics[0].Partitions[0].ErrorCode)
		if tt.isReset {
			saved++
		}
		plan, _ := coordinator.PlanUndo("g", 0)
		require.Len(t, plan.Changes, saved, "%+v", tt)
	}
}

func TestForwardedCommitOfJavaAdminIsSaved(t *testing.T) {
	f, coordinator := newGroupFixture(t)
	peer := f.Peers["n2"]
	cfg := peer.ServerConfig()
	cfg.ServeKafka = f.ServeForwarded
	server, err := routing.NewServer(cfg)
	require.NoError(t, err)
	server.Register(peer)

	c := &requestContext{Server: f.Server, clientID: "ops", conn: &conn{admin: adminDetector{java: true, describedGroup: true}}}
	_, err = c.forwardTo(t.Context(), "n2", &kmsg.OffsetCommitRequest{
		Version: 8, Group: "g", Generation: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 5}}}},
	})
	require.NoError(t, err)
	_, err = coordinator.PlanUndo("g", 0)
	require.NoError(t, err)
}

func TestDeletedOffsetsAreSaved(t *testing.T) {
	f, coordinator := newGroupFixture(t)
	topic, _ := f.Meta.View().Topic("t")
	offsets := []group.Offset{{PartitionID: topic.PartitionIDs[0], Offset: 3}, {PartitionID: topic.PartitionIDs[1], Offset: 4}}
	require.NoError(t, coordinator.CommitOffsets(t.Context(), "g", group.Committer{}, offsets))
	roundTrip(t, f.dial(t), &kmsg.OffsetDeleteRequest{Group: "g", Topics: []kmsg.OffsetDeleteRequestTopic{
		{Topic: "t", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 1}}},
	}}, &kmsg.OffsetDeleteResponse{})
	roundTrip(t, f.dial(t), &kmsg.DeleteGroupsRequest{Groups: []string{"g"}}, &kmsg.DeleteGroupsResponse{})

	plan, err := coordinator.PlanUndo("g", 1)
	require.NoError(t, err)
	require.Equal(t, group.ActionDeleteGroup, plan.Changes[0].Action)
	require.Equal(t, group.ActionDeleteOffsets, plan.Changes[1].Action)
	_, err = coordinator.Undo(t.Context(), "g", 1, plan.Revision(), "")
	require.NoError(t, err)
	restored, err := coordinator.Offsets(t.Context(), "g", nil)
	require.NoError(t, err)
	require.Equal(t, offsets, restored)
}

func TestRepeatedGroupIsDeletedOnce(t *testing.T) {
	f, coordinator := newGroupFixture(t)
	topic, _ := f.Meta.View().Topic("t")
	offsets := []group.Offset{{PartitionID: topic.PartitionIDs[0], Offset: 3}}
	require.NoError(t, coordinator.CommitOffsets(t.Context(), "g", group.Committer{}, offsets))

	res := &kmsg.DeleteGroupsResponse{}
	roundTrip(t, f.dial(t), &kmsg.DeleteGroupsRequest{Groups: []string{"g", "missing", "g"}}, res)
	require.Equal(t, []kmsg.DeleteGroupsResponseGroup{{Group: "g"}, {Group: "missing", ErrorCode: codeGroupNotFound}}, res.Groups)
}
