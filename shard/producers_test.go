package shard

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/reason"
)

var testKey = producerKey{partitionID: 7, producerID: 42}

// producersAfter returns the producer states after the given batches have been stored in order, starting at offset 100.
func producersAfter(batches ...producerBatch) *producers {
	ps := newProducers()
	offset := int64(100)
	for _, b := range batches {
		b.baseOffset = offset
		ps.record(testKey, 1, b)
		offset += int64(b.records)
	}
	return ps
}

func TestProducerCheck(t *testing.T) {
	sixBatches := producersAfter(
		producerBatch{epoch: 1, baseSequence: 0, records: 10},
		producerBatch{epoch: 1, baseSequence: 10, records: 10},
		producerBatch{epoch: 1, baseSequence: 20, records: 10},
		producerBatch{epoch: 1, baseSequence: 30, records: 10},
		producerBatch{epoch: 1, baseSequence: 40, records: 10},
		producerBatch{epoch: 1, baseSequence: 50, records: 10},
	)
	wrapping := producersAfter(producerBatch{epoch: 1, baseSequence: math.MaxInt32 - 4, records: 5})
	tests := []struct {
		name          string
		ps            *producers
		epoch         int16
		base, records int32
		want          AppendResult
	}{
		{"first batch of a producer", newProducers(), 0, 0, 3, AppendResult{}},
		{
			"first batch does not start at 0", newProducers(), 0, 5, 3,
			AppendResult{Reason: reason.UnknownProducer},
		},
		{"next batch", sixBatches, 1, 60, 10, AppendResult{}},
		{"newest batch again", sixBatches, 1, 50, 10, AppendResult{BaseOffset: 150, Duplicate: true}},
		{"oldest remembered batch again", sixBatches, 1, 10, 10, AppendResult{BaseOffset: 110, Duplicate: true}},
		{
			"batch that is no longer remembered", sixBatches, 1, 0, 10,
			AppendResult{Reason: reason.DuplicateSequence},
		},
		{
			"gap", sixBatches, 1, 70, 10,
			AppendResult{Reason: reason.OutOfOrderSequence, ExpectedSequence: 60},
		},
		{"old epoch", sixBatches, 0, 60, 10, AppendResult{Reason: reason.ProducerFenced}},
		{"new epoch starts at 0", sixBatches, 2, 0, 10, AppendResult{}},
		{
			"new epoch must start at 0", sixBatches, 2, 60, 10,
			AppendResult{Reason: reason.OutOfOrderSequence},
		},
		{"sequence wraps to 0", wrapping, 1, 0, 5, AppendResult{}},
		{"duplicate across the wrap", wrapping, 1, math.MaxInt32 - 4, 5, AppendResult{BaseOffset: 100, Duplicate: true}},
		{
			"gap across the wrap", wrapping, 1, 3, 5,
			AppendResult{Reason: reason.OutOfOrderSequence, ExpectedSequence: 0},
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			require.Equal(t, tt.want, tt.ps.check(testKey, tt.epoch, tt.base, tt.records))
		})
	}
}

// A sequence number that was used in an older epoch is not a duplicate in a newer epoch. See dedupe-eats-new in
// docs/internals/traps.md.
func TestNewEpochIsNotDuplicate(t *testing.T) {
	ps := producersAfter(producerBatch{epoch: 1, baseSequence: 0, records: 10})
	require.Equal(t, AppendResult{}, ps.check(testKey, 2, 0, 10))
	ps.record(testKey, 2, producerBatch{epoch: 2, baseSequence: 0, records: 10, baseOffset: 110})
	require.Equal(t, AppendResult{BaseOffset: 110, Duplicate: true}, ps.check(testKey, 2, 0, 10))
}

func TestProducersExpire(t *testing.T) {
	ps := newProducers()
	ps.record(producerKey{1, 1}, 0, producerBatch{records: 1})
	ps.record(producerKey{1, 2}, 1000, producerBatch{records: 1})
	ps.record(producerKey{1, 1}, 2000, producerBatch{baseSequence: 1, records: 1})

	ps.expire(1000+producerRetentionMs, noTransaction)
	require.Len(t, ps.byKey, 2, "no producer has been idle for more than a day")
	ps.expire(1001+producerRetentionMs, noTransaction)
	require.NotContains(t, ps.byKey, producerKey{1, 2})
	require.Contains(t, ps.byKey, producerKey{1, 1})
	require.Len(t, ps.byKey, ps.order.Len())
}

func TestProducersAreBounded(t *testing.T) {
	ps := newProducers()
	for i := range int64(maxProducers + 10) {
		ps.record(producerKey{1, i}, i, producerBatch{records: 1})
		ps.evict(i, 0, noTransaction)
	}
	require.Len(t, ps.byKey, maxProducers)
	require.NotContains(t, ps.byKey, producerKey{1, 9}, "the oldest producers must be evicted first")
	require.Contains(t, ps.byKey, producerKey{1, 10})
}

func noTransaction(producerKey) bool { return false }

// A producer that lost its state would have the retry of a batch stored twice (KAFKA-9144).
func TestProducersInTransactionsAreKept(t *testing.T) {
	ps, open := newProducers(), producerKey{1, 0}
	inTransaction := func(key producerKey) bool { return key == open }
	for i := range int64(maxProducers + 2) {
		ps.record(producerKey{1, i}, 0, producerBatch{records: 1})
		ps.evict(0, 1, inTransaction)
	}
	require.Contains(t, ps.byKey, open)
	require.NotContains(t, ps.byKey, producerKey{1, 1})
	ps.expire(2*producerRetentionMs, inTransaction)
	require.Len(t, ps.byKey, 1)
	require.Contains(t, ps.byKey, open)
}
