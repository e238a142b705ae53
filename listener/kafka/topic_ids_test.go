package kafka

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var unknownTopicID = [16]byte{7}

func TestProduceByTopicID(t *testing.T) {
	f, _ := newGroupFixture(t)
	for _, s := range f.Shards {
		s.LeaderID = "n1/r"
	}
	topic, _ := f.Meta.View().Topic("t")
	c, r := f.dial(t), produceRequest("a")
	r.Version, r.Topics = produceByIDVersion, append(r.Topics, r.Topics[0])
	r.Topics[0].TopicID, r.Topics[1].TopicID = unknownTopicID, topic.UUID
	require.Equal(t, 2*len(r.Topics[0].Partitions[0].Records), recordBytes(r.AppendTo(nil), r.Version))
	codes := make(map[[16]byte]int16)
	for _, out := range roundTrip(t, c, r, &kmsg.ProduceResponse{}).Topics {
		codes[out.TopicID] = out.Partitions[0].ErrorCode
	}
	require.Equal(t, map[[16]byte]int16{topic.UUID: 0, unknownTopicID: codeUnknownTopicID}, codes)

	r.Acks = 0
	_, err := c.Write(encodeRequest(r, 2))
	require.NoError(t, err)
	_, err = c.Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)
}

func TestOffsetsByTopicID(t *testing.T) {
	f, _ := newGroupFixture(t)
	topic, _ := f.Meta.View().Topic("t")
	c, commit := f.dial(t), &kmsg.OffsetCommitRequest{Version: offsetsByIDVersion, Group: "g", Generation: -1}
	for _, id := range [][16]byte{unknownTopicID, topic.UUID} {
		commit.Topics = append(commit.Topics, kmsg.OffsetCommitRequestTopic{TopicID: id, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: 1, Offset: 31}}})
	}
	codes := make(map[[16]byte]int16)
	for _, out := range roundTrip(t, c, commit, &kmsg.OffsetCommitResponse{}).Topics {
		codes[out.TopicID] = out.Partitions[0].ErrorCode
	}
	require.Equal(t, map[[16]byte]int16{topic.UUID: 0, unknownTopicID: codeUnknownTopicID}, codes)

	fetch := func(topics ...kmsg.OffsetFetchRequestGroupTopic) kmsg.OffsetFetchResponseGroupTopic {
		r := &kmsg.OffsetFetchRequest{Version: offsetsByIDVersion, Groups: []kmsg.OffsetFetchRequestGroup{{Group: "g", MemberEpoch: -1, Topics: topics}}}
		found := roundTrip(t, c, r, &kmsg.OffsetFetchResponse{}).Groups[0].Topics
		require.Len(t, found, 1)
		return found[0]
	}
	all := fetch()
	require.Equal(t, topic.UUID, all.TopicID)
	require.EqualValues(t, 31, all.Partitions[0].Offset)
	require.Equal(t, all, fetch(kmsg.OffsetFetchRequestGroupTopic{TopicID: topic.UUID, Partitions: []int32{1}}))
	require.Equal(t, codeUnknownTopicID, fetch(kmsg.OffsetFetchRequestGroupTopic{TopicID: unknownTopicID, Partitions: []int32{1}}).Partitions[0].ErrorCode)
}
