package kafka

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker/brokertest"
)

func TestFetchAndListOffsetsByIsolationLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		f.Shards[0].LeaderID = "n1/r"
		start := time.Now().UnixMilli()
		f.ScriptAt(t, f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0], start, "7 8 a8 a7 9 p")
		c := f.connect(t, false)
		for _, version := range []int16{4, 11, 12} {
			r := fetchRequest("t", 0, 0)
			r.Version = version
			p := fetchOne(t, c, r)
			require.Len(t, brokertest.Offsets(t, p.RecordBatches), 6)
			require.Empty(t, p.AbortedTransactions)

			r.IsolationLevel = readCommitted
			p = fetchOne(t, c, r)
			require.Equal(t, []int64{0, 1, 2, 3}, brokertest.Offsets(t, p.RecordBatches))
			require.Equal(t, []int64{4, 6}, []int64{p.LastStableOffset, p.HighWatermark})
			require.Equal(t, []kmsg.FetchResponseTopicPartitionAbortedTransaction{{ProducerID: 7}, {ProducerID: 8, FirstOffset: 1}}, p.AbortedTransactions)
		}
		for _, tt := range []struct {
			level           int8
			timestamp, want int64
		}{
			{0, latestTimestamp, 6},
			{readCommitted, latestTimestamp, 4},
			{0, start + 4, 4},
			{readCommitted, start + 4, -1},
			{0, maxTimestamp, 5},
			{readCommitted, maxTimestamp, -1},
		} {
			r := &kmsg.ListOffsetsRequest{Version: 7, IsolationLevel: tt.level, Topics: []kmsg.ListOffsetsRequestTopic{
				{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: tt.timestamp}}},
			}}
			require.Equal(t, tt.want, roundTrip(t, c, r, &kmsg.ListOffsetsResponse{}).Topics[0].Partitions[0].Offset, "%+v", tt)
		}
	})
}

func TestFetchSessionReportsNewLastStableOffset(t *testing.T) {
	session, _ := newSessionCache().apply(&kmsg.FetchRequest{Topics: fetchRequest("t", 0, 0).Topics})
	respond := func(lastStable int64) []kmsg.FetchResponseTopic {
		p := kmsg.NewFetchResponseTopicPartition()
		p.HighWatermark, p.LastStableOffset = 9, lastStable
		return session.record([]kmsg.FetchResponseTopic{{Topic: "t", Partitions: []kmsg.FetchResponseTopicPartition{p}}}, true)
	}
	require.Len(t, respond(3), 1)
	require.Empty(t, respond(3))
	require.Len(t, respond(9), 1)
}
