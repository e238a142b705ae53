package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/record"
)

func TestSmallBatchWaitsForLargerBatches(t *testing.T) {
	q := &queue{open: &batch{bytes: 100, createdAt: time.Now()}}
	delay := func(linger time.Duration) time.Duration { return q.due(linger).Sub(q.open.createdAt) }
	require.Zero(t, delay(0), "no delay when nothing is in flight")
	q.sealed = []*batch{{bytes: 60}, {bytes: 60}}
	require.Equal(t, maxGatherDelay, delay(0))
	require.Equal(t, time.Second, delay(time.Second))
	q.open.bytes = 120
	require.Zero(t, delay(0), "no delay once the batch is as large as those in flight")
}

// A batch that was sent must not be split, because nodes deduplicate whole batches only.
func TestSentBatchIsNotSplit(t *testing.T) {
	const records, recordBytes = 4, minSplitBytes
	p, err := NewProducer(&Client{ctx: t.Context()}, ProducerConfig{})
	require.NoError(t, err)
	split := func(prepare func(*queue, *batch)) int {
		q := &queue{}
		b := p.newBatchLocked(t.Context(), q, time.Now())
		for range records {
			b.add(pendingRecord{}, record.Record{Value: make([]byte, recordBytes-recordOverhead)}, recordBytes)
		}
		q.sealed = []*batch{b}
		prepare(q, b)
		p.splitLocked(q, minSplitBytes)
		require.Same(t, b, q.sealed[len(q.sealed)-1], "the original batch should be last, because Flush may wait for it")
		return len(q.sealed)
	}
	require.Equal(t, records, split(func(*queue, *batch) {}))
	require.Equal(t, 1, split((*queue).assignSequence))
	require.Equal(t, 1, split(func(q *queue, b *batch) { q.fail(b, ErrOutcomeUnknown) }))
}
