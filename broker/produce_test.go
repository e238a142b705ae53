package broker

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

func TestAssignPartitions(t *testing.T) {
	records := []record.Record{
		{Value: []byte("a")},
		{Key: []byte("k1"), Value: []byte("b")},
		{Value: []byte("c")},
		{Key: []byte("k2"), Value: []byte("d")},
		{Key: []byte("k1"), Value: []byte("e")},
		{Key: []byte{}},
	}
	seen := map[int32]bool{}
	for range 200 {
		numbers, byPartition := groupByPartition(records, assignPartitions(&Write{Records: records}, 7))
		require.Len(t, numbers, len(byPartition))
		n := record.PartitionForKey([]byte("k1"), 7)
		require.Contains(t, byPartition[n], records[1])
		require.Contains(t, byPartition[n], records[4])
		require.Contains(t, byPartition[record.PartitionForKey([]byte{}, 7)], records[5], "an empty key is a key")
		for number, rs := range byPartition {
			for i, r := range rs {
				if string(r.Value) == "a" {
					seen[number] = true
					require.Contains(t, rs[i:], records[2], "keyless records of a call stay together, in order")
				}
			}
		}
	}
	require.Greater(t, len(seen), 3, "keyless records go to different partitions across calls")
}

// A topic can stamp records with their arrival time, or limit the timestamps that producers set.
func TestTopicTimestampRules(t *testing.T) {
	day := int64(24 * 60 * 60 * 1000)
	now := time.Now().UnixMilli()
	stats := func(timestampMs int64) record.Stats {
		return record.Stats{Records: 1, OldestMs: timestampMs, NewestMs: timestampMs}
	}
	bounded := &fsm.Topic{Config: map[string]string{fsm.ConfigTimestampBefore: "1000", fsm.ConfigTimestampAfter: "1000"}}
	for _, timestampMs := range []int64{now - day, now + day} {
		require.Equal(t, "records.timestamp_ms", brokertest.RequireReason(t, reason.InvalidField, applyTimestampRules(bounded, nil, stats(timestampMs), now))["field"])
		require.NoError(t, applyTimestampRules(&fsm.Topic{}, nil, stats(timestampMs), now), "a topic without limits accepts any timestamp")
	}
	require.NoError(t, applyTimestampRules(bounded, nil, stats(now-1000), now))

	bl := record.NewBuilder(record.BuilderConfig{ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1})
	bl.Append(record.Record{TimestampMs: now - day})
	batch, err := bl.Build()
	require.NoError(t, err)
	require.NoError(t, applyTimestampRules(&fsm.Topic{Config: map[string]string{fsm.ConfigTimestampType: "LogAppendTime"}}, batch, stats(now-day), now))
	require.Equal(t, now, batch.MaxTimestamp())
}
