package kafka

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/shard/group"
)

// newGroupFixture returns a server that coordinates group g and has a topic t with two partitions.
func newGroupFixture(t *testing.T) (*fixture, *group.Coordinator) {
	t.Helper()
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	f.Meta.CreateTopic(t, "t", 2, nil)
	shard := f.Shards[f.Coordinator(t, "g")]
	shard.LeaderID = "n1/r"
	return f, shard.GroupCoordinator()
}

func TestOffsetCommitStoresFieldsInAllVersions(t *testing.T) {
	f, coordinator := newGroupFixture(t)
	for version := int16(1); version <= 9; version++ {
		r := kmsg.NewPtrOffsetCommitRequest()
		r.Version, r.Group, r.RetentionTimeMillis = version, "g", math.MaxInt64
		r.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{
			{Partition: 1, Offset: -int64(version), Timestamp: -1, LeaderEpoch: 21, Metadata: new("note")}, {Partition: 2},
		}}}
		partitions := roundTrip(t, f.dial(t), r, &kmsg.OffsetCommitResponse{}).Topics[0].Partitions
		require.Equal(t, []int16{0, codeUnknownTopicOrPartition}, []int16{partitions[0].ErrorCode, partitions[1].ErrorCode})

		want := kmsg.OffsetFetchResponseTopicPartition{Partition: 1, Offset: -int64(version), LeaderEpoch: -1, Metadata: new("note")}
		if version >= 6 {
			want.LeaderEpoch = 21
		}
		fetched := roundTrip(t, f.dial(t), &kmsg.OffsetFetchRequest{Version: 5, Group: "g"}, &kmsg.OffsetFetchResponse{})
		require.Equal(t, []kmsg.OffsetFetchResponseTopicPartition{want}, fetched.Topics[0].Partitions, "version %d", version)
		stored, _, err := coordinator.FetchKafka("g", group.Committer{Epoch: -1})
		require.NoError(t, err)
		require.Equal(t, version >= 2 && version <= 4, stored[0].ExpiresMs == math.MaxInt64, "version %d", version)
	}
}

func TestOffsetExpiry(t *testing.T) {
	c := &requestContext{Server: &Server{cfg: Config{GroupRetention: time.Minute}}}
	for _, tc := range []struct {
		version                    int16
		retention, timestamp, want int64
	}{
		{2, 250, -1, 5250}, {2, -1, -1, 0}, {3, 0, -1, 0}, {1, -1, 4000, 64_000}, {1, -1, -1, 0},
	} {
		r := &kmsg.OffsetCommitRequest{Version: tc.version, Generation: -1, RetentionTimeMillis: tc.retention}
		require.Equal(t, tc.want, c.offsetExpiry(r, &kmsg.OffsetCommitRequestTopicPartition{Timestamp: tc.timestamp}, 5000), "%+v", tc)
	}
	member := &kmsg.OffsetCommitRequest{Version: 1, Generation: 3, MemberID: "m"}
	require.Zero(t, c.offsetExpiry(member, &kmsg.OffsetCommitRequestTopicPartition{Timestamp: 4000}, 5000))
}
