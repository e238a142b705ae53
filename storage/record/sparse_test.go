package record

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var storedLimits = Limits{AllowGaps: true, AllowLogAppendTime: true}

// randomBatch returns a dense batch with null and empty fields, headers, and timestamps in any order.
func randomBatch(tb testing.TB, rnd *rand.Rand) Batch {
	tb.Helper()
	field := func() []byte {
		return [][]byte{nil, {}, []byte("x"), bytes.Repeat([]byte("long"), 40)}[rnd.IntN(4)]
	}
	records := make([]Record, 1+rnd.IntN(150))
	for i := range records {
		records[i] = Record{TimestampMs: rnd.Int64N(5000) - 1, Key: field(), Value: field()}
		if rnd.IntN(4) == 0 {
			records[i].Headers = []Header{{Key: "h", Value: field()}}
		}
	}
	config := BuilderConfig{Compression: codecs[rnd.IntN(len(codecs))], ProducerID: 7, ProducerEpoch: 2, BaseSequence: 90}
	b := build(tb, config, records...)
	b.SetBaseOffset(rnd.Int64N(1 << 40))
	b.SetLeaderEpoch(0)
	if rnd.IntN(4) == 0 {
		b.SetAppendTime(77)
	}
	return b
}

// requireFiltered filters b and compares the result with the records that keep selects. It returns the result.
func requireFiltered(t *testing.T, b Batch, keep func(offset int64) bool) Batch {
	t.Helper()
	before, records := bytes.Clone(b), all(t, b)
	var want []Record
	seen := 0
	got, err := b.Filter(func(r Record) bool {
		require.Equal(t, records[seen], r)
		seen++
		stays := keep(r.Offset)
		if stays {
			want = append(want, records[seen-1])
		}
		return stays
	})
	require.NoError(t, err)
	require.Len(t, records, seen)
	require.Equal(t, before, []byte(b))
	if len(want) == 0 {
		require.Nil(t, got)
		return nil
	}
	require.Equal(t, len(want) == len(records), &got[0] == &b[0], "only an unchanged batch is returned itself")
	_, rest, err := ParseStored(got)
	require.NoError(t, err)
	require.Empty(t, rest)
	_, err = got.Check(storedLimits) // also compares the max timestamp with the records
	require.NoError(t, err)
	require.Equal(t, want, all(t, got))
	require.Equal(t, want[len(want)-1].Offset+1, got.NextOffset())
	require.Equal(t, b[:atLength], got[:atLength], "base offset")
	require.Equal(t, b[atLeaderEpoch:atCRC], got[atLeaderEpoch:atCRC], "leader epoch and magic")
	require.Equal(t, b.attributes(), got.attributes())
	require.Equal(t, b.BaseTimestamp(), got.BaseTimestamp())
	require.Equal(t, b[atProducerID:atNumRecords], got[atProducerID:atNumRecords], "producer fields")

	_, _, parseErr := Parse(got)
	_, checkErr := got.Check(Limits{AllowLogAppendTime: true})
	require.Equal(t, got.NextOffset()-got.BaseOffset() > int64(len(want)), got.Sparse())
	require.Equal(t, got.Sparse(), parseErr != nil, "a producer must not send a sparse batch")
	require.Equal(t, got.Sparse(), checkErr != nil)
	return got
}

func TestFilterKeepsExactlyTheSelectedRecords(t *testing.T) {
	for seed := range uint64(100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 0))
			// Compaction filters the same batch again and again.
			for b := randomBatch(t, rnd); b != nil; {
				share := []float64{0.1, 0.5, 0.9, 1}[rnd.IntN(4)]
				b = requireFiltered(t, b, func(int64) bool { return rnd.Float64() < share })
			}
		})
	}
}

// Whatever the start offset and the size limit, repeated calls of AppendDense yield the records in valid dense batches.
func TestAppendDenseKeepsEveryRecord(t *testing.T) {
	for seed := range uint64(100) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		dense, share := randomBatch(t, rnd), []float64{0.3, 0.99}[rnd.IntN(2)]
		b, err := dense.Filter(func(r Record) bool { return rnd.Float64() < share || r.Offset == dense.NextOffset()-1 })
		require.NoError(t, err)
		offset, maxBytes := b.BaseOffset()-1+rnd.Int64N(b.NextOffset()-b.BaseOffset()), rnd.IntN(8000)
		want := slices.DeleteFunc(all(t, b), func(r Record) bool { return r.Offset < offset })
		var got []Record
		for offset < b.NextOffset() {
			var data []byte
			data, offset, err = b.AppendDense(nil, offset, maxBytes)
			require.NoError(t, err)
			runs, err := Split(data)
			require.NoError(t, err)
			require.True(t, len(runs) == 1 || len(data) <= maxBytes, "seed %d", seed)
			require.Equal(t, runs[len(runs)-1].NextOffset(), offset, "seed %d", seed)
			for _, run := range runs {
				_, err := run.Check(Limits{AllowLogAppendTime: true})
				require.NoError(t, err, "seed %d", seed)
				require.EqualValues(t, run.BaseOffset()-b.BaseOffset(), run.BaseSequence()-b.BaseSequence())
				got = append(got, all(t, run)...)
			}
		}
		require.Equal(t, want, got, "seed %d", seed)
	}
}

func TestFilterDoesNotAllocateForEachRecord(t *testing.T) {
	b := build(t, BuilderConfig{ProducerID: -1}, slices.Repeat([]Record{{Key: []byte("k"), Value: []byte("v")}}, 10_000)...)
	allocations := testing.AllocsPerRun(5, func() {
		_, err := b.Filter(func(r Record) bool { return r.Offset%2 == 0 })
		require.NoError(t, err)
	})
	require.Less(t, allocations, 50.0) // the pooled buffer may have to grow
}

func TestSparseBatchValidation(t *testing.T) {
	for name, tc := range map[string]struct {
		deltas    []int32
		lastDelta int32
		valid     bool
	}{
		"gaps before and between the records": {[]int32{2, 5, 9}, 9, true},
		"the largest gap":                     {[]int32{math.MaxInt32}, math.MaxInt32, true},
		"a gap after the last record":         {[]int32{2, 5}, 9, false},
		"a record after the last offset":      {[]int32{2, 10}, 9, false},
		"a repeated offset":                   {[]int32{2, 2, 9}, 9, false},
		"decreasing offsets":                  {[]int32{5, 2, 9}, 9, false},
		"a negative delta":                    {[]int32{-1, 9}, 9, false},
		"a dense header with a gap":           {[]int32{1, 2, 2}, 2, false},
		"more records than offsets":           {[]int32{0, 1, 2}, 1, false},
		"no records":                          {nil, 9, false},
	} {
		t.Run(name, func(t *testing.T) {
			var records []kmsg.Record
			for _, delta := range tc.deltas {
				records = append(records, kmsg.Record{OffsetDelta: delta})
			}
			k := kmsgBatch(len(records), encode(records...))
			k.LastOffsetDelta = tc.lastDelta
			b, _, checkErr := ParseStored(seal(k))
			filterErr := checkErr
			if checkErr == nil {
				_, checkErr = b.Check(storedLimits)
				_, filterErr = b.Filter(func(Record) bool { return true })
			}
			for _, err := range []error{checkErr, filterErr} {
				if tc.valid {
					require.NoError(t, err)
				} else {
					require.ErrorIs(t, err, ErrCorrupt)
				}
			}
		})
	}
}

func TestParseStoredRejectsAnOverflowingLastOffset(t *testing.T) {
	b := build(t, BuilderConfig{ProducerID: -1}, sample...)
	binary.BigEndian.PutUint32(b[atLastOffsetDelta:], 100)
	reseal(b).SetBaseOffset(math.MaxInt64 - 101)
	_, _, err := ParseStored(b)
	require.NoError(t, err)
	b.SetBaseOffset(math.MaxInt64 - 100)
	_, _, err = ParseStored(b)
	require.ErrorIs(t, err, ErrCorrupt)
}

// FuzzFilter parses arbitrary bytes with a valid CRC as a stored batch, and filters it by a bit mask.
func FuzzFilter(f *testing.F) {
	for _, codec := range codecs {
		b, err := build(f, BuilderConfig{Compression: codec, ProducerID: -1}, sample...).Filter(func(r Record) bool { return r.Offset > 0 })
		require.NoError(f, err)
		f.Add([]byte(b), uint64(0b1010))
	}
	f.Fuzz(func(t *testing.T, data []byte, mask uint64) {
		if len(data) < HeaderBytes {
			return
		}
		b, _, err := ParseStored(reseal(bytes.Clone(data)))
		if err != nil {
			return
		}
		limits := storedLimits
		limits.MaxBatchBytes = 1 << 20
		keep := func(offset int64) bool { return mask>>(offset%64)&1 == 1 }
		if _, err := b.Check(limits); err == nil {
			requireFiltered(t, b, keep)
			dense, _, err := b.AppendDense(nil, 0, math.MaxInt)
			require.NoError(t, err)
			require.EqualValues(t, b.NumRecords(), CountRecords(dense))
		} else if b.Compression() == None {
			_, _ = b.Filter(func(r Record) bool { return keep(r.Offset) }) // must not panic
		}
	})
}

// Slice returns the records that Filter would, and rejects a corrupt or truncated batch.
func FuzzSlice(f *testing.F) {
	for seed := range uint64(200) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, seed uint64) {
		rnd := rand.New(rand.NewPCG(seed, 5))
		b := randomBatch(t, rnd)
		for b.Compression() != None {
			b = randomBatch(t, rnd)
		}
		kept := make(map[int64]bool)
		got, err := b.Slice(func(yield func(first, last int64) bool) {
			for at := b.BaseOffset() + rnd.Int64N(int64(b.NumRecords())); at < b.NextOffset(); at += rnd.Int64N(9) {
				last := min(at+rnd.Int64N(4), b.NextOffset()-1)
				for require.True(t, yield(at, last)); at <= last; at++ {
					kept[at] = true
				}
			}
		})
		require.NoError(t, err)
		want := requireFiltered(t, b, func(offset int64) bool { return kept[offset] })
		want.setMaxTimestamp(b.MaxTimestamp())
		require.Equal(t, want, got)

		at := HeaderBytes + rnd.IntN(len(b)-HeaderBytes)
		b[at]++
		for _, bad := range []Batch{b, reseal(bytes.Clone(b[:at]))} {
			_, err = bad.Slice(maps.All(map[int64]int64{b.BaseOffset(): b.NextOffset() - 1}))
			require.ErrorAs(t, err, new(*CorruptError))
		}
	})
}
