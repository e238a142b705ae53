package grpc

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/storage/record"
)

// survivors are the offsets of the records of newGapsFixture.
var survivors = []int64{0, 2, 3, 9, 10, 15, 16, 17, 18, 19}

func survivorsFrom(offset int64) []int64 {
	i, _ := slices.BinarySearch(survivors, offset)
	return survivors[i:]
}

func newGapsFixture(t *testing.T, replicas bool) *fixture {
	t.Helper()
	f := newFixture(t, replicas)
	id := f.CreateCompactedTopic(t, "t")
	for _, name := range []string{"a", "b", "c", "d"} {
		f.Compact(t, id, name, survivors...)
	}
	return f
}

func offsetsOf(records []*streamhousev1.ConsumedRecord) (offsets []int64) {
	for _, r := range records {
		offsets = append(offsets, r.GetOffset())
	}
	return offsets
}

// From any offset, a client that follows next_offset gets every later record once, and no empty response.
func TestConsumeAcrossGaps(t *testing.T) {
	for _, replicas := range []bool{true, false} {
		f := newGapsFixture(t, replicas)
		for from := range int64(20) {
			var got []int64
			for offset := from; offset < 20; {
				res, err := f.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t", Offset: offset, MaxRecords: 2})
				require.NoError(t, err)
				require.Contains(t, []int{1, 2}, len(res.GetRecords()), "offset %d", offset)
				got, offset = append(got, offsetsOf(res.GetRecords())...), res.GetNextOffset()
			}
			require.Equal(t, survivorsFrom(from), got)
		}
	}
}

func TestConsumeRecordBatchesAcrossGaps(t *testing.T) {
	f := newGapsFixture(t, true)
	for _, req := range []*streamhousev1.ConsumeRecordBatchesRequest{{AcceptSparse: true}, {}, {MaxBytes: 1}} {
		req.Topic = "t"
		sparse := false
		for from := range int64(20) {
			var got []int64
			for req.Offset = from; req.Offset < 20; {
				res, err := f.ConsumeRecordBatches(t.Context(), req)
				require.NoError(t, err)
				_, err = record.Split(res.GetRecordBatches()) // as the released clients do
				sparse = sparse || err != nil
				offsets := slices.DeleteFunc(brokertest.Offsets(t, res.GetRecordBatches()), func(o int64) bool { return o < req.Offset })
				require.NotEmpty(t, offsets, "%v", req)
				require.Equal(t, offsets[len(offsets)-1]+1, res.GetNextOffset())
				got, req.Offset = append(got, offsets...), res.GetNextOffset()
			}
			require.Equal(t, survivorsFrom(from), got, "%v", req)
		}
		require.Equal(t, req.GetAcceptSparse(), sparse)
	}
}

// The count of consumed records includes neither gaps nor the records before the requested offset, and split batches
// stay within the size limit.
func TestBatchesOfCountsRecords(t *testing.T) {
	var data []byte
	for base := int64(0); base < 20; base += 4 {
		b := record.Batch(brokertest.RawBatch(t, record.BuilderConfig{ProducerID: -1}, "a", "b", "c", "d"))
		b.SetBaseOffset(base)
		b, err := b.Filter(func(r record.Record) bool { return slices.Contains(survivors, r.Offset) })
		require.NoError(t, err)
		data = append(data, b...)
	}
	for offset := range int64(4) {
		for _, acceptSparse := range []bool{true, false} {
			_, next, records, err := batchesOf(&fetch.ReadResult{Batches: data, Offset: offset, MaxBytes: 1000}, acceptSparse)
			require.NoError(t, err)
			require.EqualValues(t, 20, next)
			require.Len(t, survivorsFrom(offset), records, "offset %d", offset)
		}
	}
	for maxBytes := 100; maxBytes < 500; maxBytes += 10 {
		dense, next, records, err := batchesOf(&fetch.ReadResult{Batches: data, MaxBytes: maxBytes}, false)
		require.NoError(t, err)
		require.LessOrEqual(t, len(dense), maxBytes)
		require.Equal(t, survivors[:records], brokertest.Offsets(t, dense))
		require.Equal(t, survivors[records-1]+1, next)
	}
}

func TestConsumeStreamCountsRecordsNotOffsets(t *testing.T) {
	f := newGapsFixture(t, true)
	for limit, want := range map[int64][]int64{0: survivors, 4: survivors[:4]} {
		t.Run(fmt.Sprint(limit), func(t *testing.T) {
			var got []int64
			req := &streamhousev1.ConsumeStreamRequest{Topic: "t", MaxRecords: limit}
			require.NoError(t, f.consumeStream(t.Context(), req, func(res *streamhousev1.ConsumeStreamResponse) error {
				got = append(got, offsetsOf(res.GetRecords())...)
				return nil
			}))
			require.Equal(t, want, got)
		})
	}
}

// A stream ends even if compaction removes the last record that it was going to send.
func TestConsumeStreamEndsInsideGap(t *testing.T) {
	f := newFixture(t, true)
	id := f.CreateCompactedTopic(t, "t")
	var got []int64
	require.NoError(t, f.consumeStream(t.Context(), &streamhousev1.ConsumeStreamRequest{Topic: "t"}, func(res *streamhousev1.ConsumeStreamResponse) error {
		if got == nil {
			f.Store(t, id, "newer")
			f.UploadAs(t, "e", id, 21)
			f.Compact(t, id, "e", 17, 20)
		}
		got = append(got, offsetsOf(res.GetRecords())...)
		return nil
	}))
	require.Equal(t, []int64{15, 17}, got[15:])
}
