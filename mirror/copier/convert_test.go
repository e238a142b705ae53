package copier

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source/sourcetest"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// seal recomputes the checksum of a batch.
func seal(b record.Batch) record.Batch {
	_, from := b.CRC()
	binary.BigEndian.PutUint32(b[from-4:], crc32.Checksum(b[from:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

func editHeader(tb testing.TB, b record.Batch, edit func(*kmsg.RecordBatch)) record.Batch {
	tb.Helper()
	var h kmsg.RecordBatch
	require.NoError(tb, h.ReadFrom(b))
	edit(&h)
	h.Length = int32(record.HeaderBytes - 12 + len(h.Records))
	return seal(h.AppendTo(nil))
}

// randomBatch returns a batch as Kafka's compaction may leave it, and its remaining records.
func randomBatch(tb testing.TB, rng *rand.Rand, base, producer int64) (record.Batch, []record.Record) {
	tb.Helper()
	builder := record.NewBuilder(record.BuilderConfig{Compression: record.Compression(rng.IntN(5)), ProducerID: producer, Transactional: producer >= 0})
	n, appendTime := 1+rng.Int64N(5), rng.IntN(4) == 0
	var kept []record.Record
	for i := range n {
		r := record.Record{Offset: base + i, TimestampMs: rng.Int64N(1000), Key: fmt.Append(nil, base+i), Headers: []record.Header{{Key: "h"}}}
		if builder.Append(r); appendTime {
			r.TimestampMs = 500
		}
		if rng.IntN(4) > 0 {
			kept = append(kept, r)
		}
	}
	b, err := builder.Build()
	require.NoError(tb, err)
	if appendTime {
		b.SetAppendTime(500)
	}
	if len(kept) > 0 {
		b, err = b.Filter(func(r record.Record) bool {
			return slices.ContainsFunc(kept, func(k record.Record) bool { return k.Offset == base+r.Offset })
		})
		require.NoError(tb, err)
	}
	return editHeader(tb, b, func(h *kmsg.RecordBatch) {
		h.LastOffsetDelta = int32(n - 1)
		h.Attributes |= int16(rng.IntN(2)) * 0x40
		if len(kept) == 0 {
			h.NumRecords, h.Records = 0, nil
		} else if !appendTime && rng.IntN(8) == 0 {
			h.MaxTimestamp = -1
		}
	}), kept
}

// randomLog returns a log with interleaved transactions, and its committed records.
func randomLog(tb testing.TB, rng *rand.Rand, batches int) (l sourcetest.Log, committed []record.Record) {
	tb.Helper()
	l.LeaderEpoch = 5
	first, commits := make(map[int64]int64), map[int64]bool{-1: true}
	finish := func(producer int64) {
		if offset, open := first[producer]; open {
			l.Finish(producer, offset, commits[producer])
			delete(first, producer)
		}
	}
	for range batches {
		producer := rng.Int64N(4) - 1
		if _, open := first[producer]; !open && producer >= 0 {
			first[producer], commits[producer] = l.End, rng.IntN(2) == 0
		}
		l.End += rng.Int64N(4) / 3
		b, records := randomBatch(tb, rng, l.End, producer)
		if l.Append(b); commits[producer] {
			committed = append(committed, records...)
		}
		if finish(rng.Int64N(6)); rng.IntN(20) == 0 {
			l.Append(record.NewMarker(-1, -1, true, -1)) // StreamHouse sends it in place of compacted batches.
		}
	}
	for producer := range int64(3) {
		finish(producer)
	}
	return l, committed
}

// requireStorable checks that a chunk becomes a valid segment.
func requireStorable(t *testing.T, c chunk) {
	t.Helper()
	s := (&partition{assigned: assigned{topic: &fsm.Topic{}}}).planSegment(c)
	w := segment.NewWriter(segment.Source{})
	w.BeginRange(s.description, s.base, s.end)
	for _, b := range s.batches {
		_, err := b.Check(record.Limits{AllowLogAppendTime: true, AllowGaps: true, AllowTransactional: true, AllowControl: true})
		require.NoError(t, err)
		require.Zero(t, binary.BigEndian.Uint32(b[12:]), "the leader epoch")
		w.Append(b, b.BaseOffset())
	}
	_, err := w.Finish()
	require.NoError(t, err)
	require.Equal(t, c.end, s.batches[len(s.batches)-1].NextOffset())
}

func TestConversionKeepsExactlyTheCommittedRecords(t *testing.T) {
	for seed := range uint64(150) {
		rng := rand.New(rand.NewPCG(seed, 0))
		l, want := randomLog(t, rng, 30)
		start := rng.Int64N(l.End / 2)
		got := []record.Record{}
		for offset := start; offset < l.End; {
			c, err := convert(new(l.Read(offset, rng.IntN(1000), true)), offset, 1<<20, true)
			require.NoError(t, err, "seed %d", seed)
			requireStorable(t, c)
			got, offset = append(got, dataRecords(t, c.batches, 0)...), c.end
		}
		require.Equal(t, slices.DeleteFunc(want, func(r record.Record) bool { return r.Offset < start }), got, "seed %d", seed)
	}
}

func TestConversionStopsAtABadBatch(t *testing.T) {
	var l sourcetest.Log
	for _, valueBytes := range []int{1, 1, 2000} {
		l.Write(-1, record.Record{Value: make([]byte, valueBytes)})
	}
	for message, bad := range map[string][]byte{
		"message format 0":     new(kmsg.MessageV0).AppendTo(nil),
		"message format 1":     (&kmsg.MessageV1{Magic: 1, Value: make([]byte, 100)}).AppendTo(nil),
		"offsets decrease":     l.Batches[0],
		"--max-request-bytes":  l.Batches[2],
		"CRC32C":               append(slices.Clone(l.Batches[1][:len(l.Batches[1])-1]), 1),
		"unknown compression":  editHeader(t, l.Batches[1], func(h *kmsg.RecordBatch) { h.Attributes = 7 }),
		"invalid record count": editHeader(t, l.Batches[1], func(h *kmsg.RecordBatch) { h.NumRecords = -1 }),
		"last offset delta":    editHeader(t, l.Batches[1], func(h *kmsg.RecordBatch) { h.NumRecords, h.LastOffsetDelta = 0, -5 }),
	} {
		c, err := convert(&kmsg.FetchResponseTopicPartition{LastStableOffset: 3, RecordBatches: slices.Concat(l.Batches[0], bad)}, 0, 1000, true)
		require.ErrorContains(t, err, message)
		require.ErrorContains(t, err, "batch at offset 1 ")
		require.Equal(t, chunk{end: 1, batches: l.Batches[:1]}, c)
	}
	_, err := convert(new(l.Read(2, 100, false)), 2, 1<<20, true)
	require.ErrorContains(t, err, "truncated")
}

func TestConversionStopsAtTheLastStableOffset(t *testing.T) {
	l, _ := randomLog(t, rand.New(rand.NewPCG(1, 0)), 10)
	p := l.Read(0, 1<<20, true)
	p.LastStableOffset = l.Batches[4].NextOffset()
	c, err := convert(&p, 0, 1<<20, true)
	require.NoError(t, err)
	require.Equal(t, p.LastStableOffset, c.end)
}

func FuzzConvert(f *testing.F) {
	for seed := range uint64(8) {
		l, _ := randomLog(f, rand.New(rand.NewPCG(seed, 0)), 3)
		f.Add(l.Read(0, 1<<20, true).RecordBatches, uint8(seed), int64(seed%3))
	}
	f.Fuzz(func(t *testing.T, data []byte, offset uint8, abortedProducer int64) {
		data = slices.Clone(data)
		// Valid checksums let the mutations reach the records.
		for b := record.Batch(data); len(b) >= record.HeaderBytes && b.SizeBytes() >= record.HeaderBytes && b.SizeBytes() <= len(b); b = b[b.SizeBytes():] {
			seal(b[:b.SizeBytes()])
		}
		c, _ := convert(&kmsg.FetchResponseTopicPartition{
			LastStableOffset: math.MaxInt64, RecordBatches: data,
			AbortedTransactions: []kmsg.FetchResponseTopicPartitionAbortedTransaction{{ProducerID: abortedProducer}},
		}, int64(offset), 1<<16, true)
		if c.end != c.base || len(c.batches) > 0 {
			requireStorable(t, c)
		}
	})
}
