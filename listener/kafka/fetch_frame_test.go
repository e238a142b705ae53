package kafka

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// In every version, the frame is identical to kmsg's encoding of the same response.
func TestFetchFrame(t *testing.T) {
	rack := "a"
	for version := int16(4); version <= 16; version++ {
		want := kmsg.NewPtrFetchResponse()
		want.SetVersion(version)
		want.ThrottleMillis, want.ErrorCode, want.SessionID = 1, 2, 3
		got := &fetchResponse{FetchResponse: kmsg.NewPtrFetchResponse(), records: make(map[partitionKey]fetchedRecords)}
		*got.FetchResponse = *want
		for i := range 3 {
			topic := kmsg.NewFetchResponseTopic()
			topic.Topic, topic.TopicID = string(rune('a'+i)), [16]byte{byte(i)}
			for number := range int32(4) {
				p := kmsg.NewFetchResponseTopicPartition()
				p.Partition, p.ErrorCode, p.HighWatermark, p.LastStableOffset, p.LogStartOffset = number, 6, 7, 8, 9
				p.RecordBatches, p.AbortedTransactions = []byte{}, []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
				if number == 1 {
					p.AbortedTransactions = nil
					p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset = 4, 300
				}
				if number == 2 {
					p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = 2, 5
					p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset = int32(i)-1, int64(i)-1
				}
				topic.Partitions = append(topic.Partitions, p)
			}
			zeroCopyTopic := topic
			zeroCopyTopic.Partitions = slices.Clone(topic.Partitions)
			parts := [][]byte{{1, 2}, make([]byte, 200), {3}}
			topic.Partitions[3].RecordBatches = slices.Concat(parts...)
			got.setRecords(&zeroCopyTopic, &zeroCopyTopic.Partitions[3], fetchedRecords{parts: parts})
			want.Topics, got.Topics = append(want.Topics, topic), append(got.Topics, zeroCopyTopic)
		}
		if version >= 16 {
			want.Brokers = []kmsg.FetchResponseBroker{{NodeID: 2, Host: "h", Port: 1}, {NodeID: 3, Host: "i", Port: 2, Rack: &rack}}
			got.Brokers = want.Brokers
		}
		frame, err := responseFrame(77, want)
		require.NoError(t, err)
		var parts [][]byte
		for _, s := range got.frame(77) {
			require.Equal(t, sizeOf(s.parts), s.size)
			parts = append(parts, s.parts...)
		}
		require.Equal(t, frame, slices.Concat(parts...), "version %d", version)
	}
}
