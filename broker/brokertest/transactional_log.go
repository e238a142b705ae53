package brokertest

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/txn"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// scriptPrefix starts the transactional ids of Script, which no coordinator knows.
const scriptPrefix = "script-"

// Script appends one batch to a partition for each word of a script. "p" is a plain record, a number is a record in a
// transaction of that producer id, and "c1" and "a1" are the commit and abort markers of producer id 1. The value of a
// record is its offset, and its timestamp is 1000 plus its offset. A marker has the current time.
func (c *Cluster) Script(t *testing.T, id uint64, script string) {
	t.Helper()
	c.ScriptAt(t, id, 1000, script)
}

// ScriptAt is like Script, but the timestamp of a record is startMs plus its offset.
func (c *Cluster) ScriptAt(t *testing.T, id uint64, startMs int64, script string) {
	t.Helper()
	s := c.shardOf(t, id)
	ctx, done := s.beginWrite(t)
	defer done()
	for word := range strings.FieldsSeq(script) {
		offset := s.HighWatermark(id)
		b, config := shard.AppendBatch{PartitionID: id}, record.BuilderConfig{ProducerID: -1}
		if word != "p" {
			name := strings.TrimLeft(word, "ac")
			producerID, err := strconv.ParseInt(name, 10, 64)
			require.NoError(t, err)
			ref, open := s.OpenTransaction(id, producerID)
			if name != word {
				require.True(t, open, "%s ends no transaction", word)
				require.NoError(t, s.WriteMarker(ctx, txn.Marker{Ref: ref, Commit: word[0] == 'c', Participants: txn.Participants{Partitions: []uint64{id}}}))
				s.recordBounds(id)
				continue
			}
			if !open {
				ref = txn.Ref{ID: scriptPrefix + name, Name: txn.Name{Producer: txn.Producer{ID: producerID}, Number: c.transactions.Add(1)}}
			}
			b.Transaction, config = &ref, record.BuilderConfig{ProducerID: producerID, Transactional: true}
			for _, p := range s.Producers([]uint64{id})[id] {
				if p.ID == producerID {
					config.BaseSequence = p.LastSequence + 1
				}
			}
		}
		bl := record.NewBuilder(config)
		bl.Append(record.Record{TimestampMs: startMs + offset, Key: []byte("key"), Value: strconv.AppendInt(nil, offset, 10)})
		var err error
		b.Data, err = bl.Build()
		require.NoError(t, err)
		require.Equal(t, offset, s.store(ctx, t, b))
	}
}

// listTransactions stores the index of an object, and returns its summary for the manifest. state describes the offsets
// of the object. The summary is nil if the partition has had no transactions.
func (c *Cluster) listTransactions(object string, state shard.Aborted) *metav1.SegmentTransactions {
	if !state.Transactional {
		return nil
	}
	summary := &metav1.SegmentTransactions{DataEnd: state.DataEnd}
	if state.LastStable < state.HighWatermark {
		summary.UnstableFrom = &state.LastStable
	}
	if len(state.Ranges) > 0 {
		summary.AbortedFrom = &state.Ranges[0].First
	}
	c.History.mu.Lock()
	defer c.History.mu.Unlock()
	if c.History.Indexes == nil {
		c.History.Indexes = make(map[string]segment.Lists)
	}
	c.History.Indexes[object] = segment.Lists{Aborted: state.Ranges}
	return summary
}
