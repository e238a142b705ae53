package brokertest

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// Script appends one batch to a partition for each word of a script. "p" is a plain record, a number is a record in a
// transaction of that producer id, and "c1" and "a1" are the commit and abort markers of producer id 1. The value of a
// record is its offset, and its timestamp is 1000 plus its offset.
func (c *Cluster) Script(t *testing.T, id uint64, script string) {
	t.Helper()
	p, ok := c.Meta.State.View().Partition(id)
	require.True(t, ok)
	s := c.Shards[p.Shard]
	s.Set(func() {
		if s.Logs[id] == nil {
			s.Logs[id] = &Log{}
		}
		l := s.Logs[id]
		l.transactional = true
		for word := range strings.FieldsSeq(script) {
			s.storeLocked(id, scriptBatch(t, word, l.Next))
		}
	})
}

func scriptBatch(t *testing.T, word string, offset int64) record.Batch {
	t.Helper()
	config := record.BuilderConfig{ProducerID: -1}
	if word != "p" {
		producerID, err := strconv.ParseInt(strings.TrimLeft(word, "ac"), 10, 64)
		require.NoError(t, err)
		if word[0] == 'a' || word[0] == 'c' {
			return record.NewMarker(producerID, 0, word[0] == 'c', 1000+offset)
		}
		config = record.BuilderConfig{ProducerID: producerID, Transactional: true}
	}
	bl := record.NewBuilder(config)
	bl.Append(record.Record{TimestampMs: 1000 + offset, Key: []byte("key"), Value: strconv.AppendInt(nil, offset, 10)})
	b, err := bl.Build()
	require.NoError(t, err)
	return b
}

// replay returns the ends and the aborted ranges of the batches below an offset. l may be nil.
func (l *Log) replay(end int64) shard.Aborted {
	if l == nil || !l.transactional {
		return shard.Aborted{Bounds: boundsAt(end)}
	}
	state := shard.Aborted{Bounds: shard.Bounds{HighWatermark: end}, Transactional: true}
	first, last := make(map[int64]int64), make(map[int64]int64) // of the open parts, by producer id
	for _, b := range l.Batches {
		switch id := b.ProducerID(); {
		case b.BaseOffset() >= end:
		case b.Control():
			if commit := record.NewMarker(id, 0, true, b.MaxTimestamp()); slices.Equal(commit[8:], b[8:]) {
				state.DataEnd = max(state.DataEnd, last[id])
			} else {
				state.Ranges = append(state.Ranges, record.AbortedRange{ProducerID: id, First: first[id], Last: b.BaseOffset()})
			}
			delete(first, id)
		case b.Transactional():
			if _, open := first[id]; !open {
				first[id] = b.BaseOffset()
			}
			last[id] = b.NextOffset()
		default:
			state.DataEnd = b.NextOffset()
		}
	}
	state.LastStable = slices.Min(slices.AppendSeq([]int64{end}, maps.Values(first)))
	slices.SortFunc(state.Ranges, func(a, b record.AbortedRange) int { return cmp.Compare(a.First, b.First) })
	return state
}

// Aborted implements routing.Replica. The replica has dropped all ranges whose markers are uploaded.
func (r *Replica) Aborted(id uint64, from, to int64) shard.Aborted {
	r.mu.Lock()
	defer r.mu.Unlock()
	l := r.Logs[id]
	state := l.replay(r.highWatermarkLocked(id))
	if state.Transactional {
		state.CompleteFrom = min(l.uploaded, state.HighWatermark)
	}
	state.Ranges = slices.DeleteFunc(state.Ranges, func(a record.AbortedRange) bool { return a.First >= to || a.Last < max(from, state.CompleteFrom) })
	return state
}

// listTransactions stores the index of an object that holds a log's offsets in [base, end), and returns its summary for
// the manifest. The summary is nil unless Script has written the log.
func (c *Cluster) listTransactions(object string, l *Log, base, end int64) *metav1.SegmentTransactions {
	state := l.replay(end)
	if !state.Transactional {
		return nil
	}
	summary := &metav1.SegmentTransactions{DataEnd: state.DataEnd}
	if state.LastStable < end {
		summary.UnstableFrom = &state.LastStable
	}
	ranges := slices.DeleteFunc(state.Ranges, func(a record.AbortedRange) bool { return a.Last < base })
	if len(ranges) > 0 {
		summary.AbortedFrom = &ranges[0].First
	}
	c.History.mu.Lock()
	defer c.History.mu.Unlock()
	if c.History.Indexes == nil {
		c.History.Indexes = make(map[string]segment.Lists)
	}
	c.History.Indexes[object] = segment.Lists{Aborted: ranges}
	return summary
}
