package segment

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/record"
)

// keepOffsets gives b the base offset and removes all records but those at the listed offsets.
func keepOffsets(tb testing.TB, b record.Batch, base int64, offsets ...int64) record.Batch {
	tb.Helper()
	b.SetBaseOffset(base)
	b, err := b.Filter(func(r record.Record) bool { return slices.Contains(offsets, r.Offset) })
	require.NoError(tb, err)
	return b
}

// sparseObject returns an object with three segments. The first covers the offsets 100 to 199 and has records at 111,
// 113 and 150. The second is empty, and the third is dense.
func sparseObject(tb testing.TB) *storedObject {
	tb.Helper()
	w := NewWriter(source)
	w.BeginRange(partition(5), 100, 200)
	w.Append(keepOffsets(tb, batch(tb, record.None, 5, 10, 1000), 110, 111, 113), 110)
	w.Append(batch(tb, record.None, 1, 10, 2000), 150)
	w.BeginRange(partition(6), 0, 1<<40)
	w.BeginRange(partition(9), 0, 2)
	w.Append(batch(tb, record.None, 2, 10, 1500), 0)
	return store(tb, w)
}

func recordsIn(tb testing.TB, data []byte) []record.Record {
	tb.Helper()
	batches, err := record.SplitStored(data)
	require.NoError(tb, err)
	var records []record.Record
	for _, b := range batches {
		for r, err := range b.All() {
			require.NoError(tb, err)
			records = append(records, r)
		}
	}
	return records
}

func TestGoldenSparse(t *testing.T) {
	path := filepath.Join("testdata", "object-v2.seg")
	s := sparseObject(t)
	if *update {
		require.NoError(t, os.WriteFile(path, s.data, 0o600))
	}
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, data, s.data)

	in, err := Inspect(t.Context(), s, objectName, s.object.SizeBytes)
	require.NoError(t, err)
	require.EqualValues(t, 2, in.Version)
	var got [][]int64
	for _, seg := range in.Segments {
		e := seg.Entry
		indexVersion := int64(binary.BigEndian.Uint32(data[e.GetIndexPosition():]))
		got = append(got, []int64{indexVersion, e.GetBaseOffset(), e.GetEndOffset(), seg.Records, seg.FirstTimestampMs, e.GetMaxTimestampMs()})
	}
	require.Equal(t, [][]int64{{2, 100, 200, 3, 1001, 2000}, {2, 0, 1 << 40, 0, -1, -1}, {1, 0, 2, 2, 1500, 1501}}, got)
}

// Older binaries can read whatever has no gaps, however it was written.
func TestRangeWithoutGapsIsVersion1(t *testing.T) {
	w := NewWriter(source)
	w.BeginRange(partition(1), 50, 250)
	for i := range int64(20) {
		w.Append(batch(t, record.None, 10, 1024, 1000*i), 50+10*i)
	}
	require.Equal(t, largeObject(t, 20).data, store(t, w).data)
}

func TestEmptySegmentIsReadWithoutRequests(t *testing.T) {
	w := NewWriter(Source{})
	w.BeginRange(partition(1), 5, 10)
	s := store(t, w)
	data, err := NewReader(s, 0).Read(t.Context(), s.ref(0), 7, 100)
	require.NoError(t, err)
	require.Empty(t, data)
	data, err = ReadAll(t.Context(), s, s.ref(0))
	require.NoError(t, err)
	require.Empty(t, data)
	require.Empty(t, s.takeReads())
	_, err = Inspect(t.Context(), s, objectName, s.object.SizeBytes)
	require.NoError(t, err)
}

// Reads of random sparse segments, with one span or many, agree with a list of the surviving records.
func TestSparseSegmentsMatchModel(t *testing.T) {
	for seed := range uint64(25) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 0))
			const base, batchRecords = 1000, 4
			end := base + batchRecords*(1+rnd.Int64N(25))
			share, size := rnd.Float64(), []int{10, 8 << 10}[rnd.IntN(2)]
			w := NewWriter(source)
			w.BeginRange(partition(1), base, end)
			var stored []byte
			for offset := int64(base); offset < end; offset += batchRecords {
				b := batch(t, record.None, batchRecords, size, rnd.Int64N(100))
				b.SetBaseOffset(offset)
				b, err := b.Filter(func(record.Record) bool { return rnd.Float64() < share })
				require.NoError(t, err)
				if b != nil {
					w.Append(b, offset)
					stored = append(stored, b...)
				}
			}
			s, model := store(t, w), recordsIn(t, stored)

			data, err := ReadAll(t.Context(), s, s.ref(0))
			require.NoError(t, err)
			require.True(t, bytes.Equal(stored, data))
			require.LessOrEqual(t, len(s.takeReads()), 2)
			in, err := Inspect(t.Context(), s, objectName, s.object.SizeBytes)
			require.NoError(t, err)
			require.EqualValues(t, len(model), in.Segments[0].Records)

			r := NewReader(s, 1<<20)
			for offset := int64(base); offset < end; offset++ {
				data, err := r.Read(t.Context(), s.ref(0), offset, rnd.IntN(4*size))
				require.NoError(t, err)
				next := slices.IndexFunc(model, func(r record.Record) bool { return r.Offset >= offset })
				if next < 0 {
					require.Empty(t, data, "offset %d", offset)
					continue
				}
				require.Greater(t, record.Batch(data).NextOffset(), offset)
				got := slices.DeleteFunc(recordsIn(t, data), func(r record.Record) bool { return r.Offset < offset })
				require.NotEmpty(t, got, "offset %d", offset)
				require.Equal(t, model[next:next+len(got)], got, "offset %d", offset)
			}
			for ms := int64(-1); ms < 110; ms += 10 {
				offset, _, found, err := r.FindTime(t.Context(), s.ref(0), ms)
				require.NoError(t, err)
				want := slices.IndexFunc(model, func(r record.Record) bool { return r.TimestampMs >= ms })
				require.Equal(t, want >= 0, found)
				if found {
					require.Equal(t, model[want].Offset, offset)
				}
			}
		})
	}
}

func TestWriterRejectsInvalidRanges(t *testing.T) {
	dense := batch(t, record.None, 2, 10, 1)
	sparse := keepOffsets(t, batch(t, record.None, 5, 10, 1), 0, 4)
	for name, write := range map[string]func(w *Writer){
		"no offsets":                 func(w *Writer) { w.BeginRange(partition(1), 5, 5) },
		"a negative base":            func(w *Writer) { w.BeginRange(partition(1), -1, 5) },
		"a batch before the base":    func(w *Writer) { w.BeginRange(partition(1), 5, 10); w.Append(dense, 4) },
		"a batch past the end":       func(w *Writer) { w.BeginRange(partition(1), 5, 10); w.Append(sparse, 6) },
		"overlapping batches":        func(w *Writer) { w.BeginRange(partition(1), 0, 10); w.Append(sparse, 0); w.Append(dense, 4) },
		"a sparse batch after Begin": func(w *Writer) { w.Begin(partition(1)); w.Append(sparse, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWriter(source)
			write(w)
			_, err := w.Finish()
			require.ErrorContains(t, err, "partition id 1")
		})
	}
}

func TestInspectFindsInconsistentGaps(t *testing.T) {
	for name, change := range map[string]func(p *parts){
		"gaps in a version 1 object":  func(p *parts) { p.footer.Version = versionDense },
		"gaps in a version 1 index":   func(p *parts) { p.indexes[0][3] = versionDense },
		"an empty version 1 index":    func(p *parts) { p.indexes[1][3] = versionDense },
		"a dense version 2 index":     func(p *parts) { p.indexes[2][3] = versionSparse },
		"a wrong record count":        func(p *parts) { p.footer.Segments[0].Records++ },
		"records in an empty segment": func(p *parts) { p.footer.Segments[1].Records++ },
		"a batch before the base":     func(p *parts) { record.Batch(p.data[headBytes:]).SetBaseOffset(99); p.updateChecksums() },
		"overlapping batches":         func(p *parts) { record.Batch(p.data[headBytes:]).SetBaseOffset(147); p.updateChecksums() },
		"a batch past the end": func(p *parts) {
			first := record.Batch(p.data[headBytes:])
			first[first.SizeBytes():].SetBaseOffset(200)
			p.updateChecksums()
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := sparseObject(t)
			p := disassemble(t, s)
			require.Equal(t, s.data, p.assemble(t))
			change(p)
			data := p.assemble(t)
			_, err := Inspect(t.Context(), s.with(data), objectName, int64(len(data)))
			require.ErrorIs(t, err, ErrCorrupt)
		})
	}
}

func TestEveryBitFlipInSparseObjectIsDetected(t *testing.T) {
	s := sparseObject(t)
	intact, err := ReadAll(t.Context(), s, s.ref(0))
	require.NoError(t, err)
	for i := range s.data {
		bad := bytes.Clone(s.data)
		bad[i] ^= 1 << (i % 8)
		_, err := Inspect(t.Context(), s.with(bad), objectName, s.object.SizeBytes)
		require.ErrorIs(t, err, ErrCorrupt, "byte %d", i)
		if got, err := ReadAll(t.Context(), s.with(bad), s.ref(0)); err == nil {
			require.Equal(t, intact, got, "byte %d", i)
		}
	}
}
