package segment

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/record"
)

var sampleLists = Lists{
	Aborted: []record.AbortedRange{{ProducerID: 7, First: 0, Last: 11}, {ProducerID: 8, First: 12, Last: 20}},
	Open:    []record.OpenPart{{ProducerID: 9, Epoch: 3, First: 5}},
}

func withTransactions(id uint64, lists Lists) Partition {
	p := partition(id)
	p.Transactions = &Transactions{Lists: lists, DataEnd: 4}
	return p
}

// transactionalObject returns an object with three segments for the offsets 10 to 13: a dense and an empty one with lists,
// and one without.
func transactionalObject(tb testing.TB) *storedObject {
	tb.Helper()
	w := NewWriter(source)
	w.Begin(withTransactions(1, sampleLists))
	for i, producer := range []int64{7, 7, 8} {
		bl := record.NewBuilder(record.BuilderConfig{ProducerID: producer, Transactional: true})
		bl.Append(record.Record{TimestampMs: 1000, Value: []byte("v")})
		b, err := bl.Build()
		require.NoError(tb, err)
		if i == 1 {
			b = record.NewMarker(producer, 0, false, 2000)
		}
		w.Append(b, 10+int64(i))
	}
	w.BeginRange(withTransactions(2, sampleLists), 10, 13)
	w.Begin(withTransactions(3, Lists{}))
	w.Append(batch(tb, record.None, 3, 10, 1000), 10)
	return store(tb, w)
}

func TestGoldenTransactions(t *testing.T) {
	path := filepath.Join("testdata", "object-v3.seg")
	s := transactionalObject(t)
	if *update {
		require.NoError(t, os.WriteFile(path, s.data, 0o600))
	}
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, data, s.data)
	in, err := Inspect(t.Context(), s, objectName, s.object.SizeBytes)
	require.NoError(t, err)
	require.EqualValues(t, 3, in.Version)
	for i, want := range []struct {
		version uint32
		lists   Lists
		reads   int
	}{{3, sampleLists, 1}, {3, sampleLists, 1}, {1, Lists{}, 0}} {
		e := in.Segments[i].Entry
		require.Equal(t, want.version, binary.BigEndian.Uint32(data[e.GetIndexPosition():]))
		require.EqualValues(t, 4, e.GetTransactions().GetDataEnd())
		s.takeReads()
		lists, err := NewReader(s, 0).Lists(t.Context(), s.ref(i))
		require.NoError(t, err)
		require.Equal(t, want.lists, lists)
		require.Len(t, s.takeReads(), want.reads)
	}
	require.Equal(t, new(int64(0)), in.Segments[0].Entry.GetTransactions().AbortedFrom, "0 is a valid offset") //nolint:protogetter // nil differs from 0
}

func TestBitFlipsInListsAreDetected(t *testing.T) {
	s := transactionalObject(t)
	e := s.object.Segments[0]
	for i := range e.GetIndexBytes() {
		bad := bytes.Clone(s.data)
		bad[e.GetIndexPosition()+i] ^= 1 << (i % 8)
		_, err := NewReader(s.with(bad), 0).Lists(t.Context(), s.ref(0))
		require.ErrorIs(t, err, ErrCorrupt, "byte %d", i)
	}
}

func TestInspectFindsInconsistentLists(t *testing.T) {
	const listsAt = indexHeaderBytes + indexEntryBytes
	for name, change := range map[string]func(p *parts){
		"unknown flags":          func(p *parts) { p.indexes[0][listsAt+3] = 2 },
		"dense, flagged sparse":  func(p *parts) { p.indexes[0][listsAt+3] = flagSparse },
		"too many ranges":        func(p *parts) { p.indexes[0][listsAt+4] = 0xff },
		"too many entries":       func(p *parts) { p.indexes[0][4] = 0xff },
		"unsorted ranges":        func(p *parts) { p.indexes[0][listsAt+listsHeaderBytes+rangeBytes+15] = 0 },
		"lists in version 1":     func(p *parts) { p.indexes[0][3] = versionDense },
		"the entry hides lists":  func(p *parts) { p.footer.Segments[0].Entry.Transactions = nil },
		"the entry hides a part": func(p *parts) { p.footer.Segments[0].Entry.Transactions.UnstableFrom = nil },
		"another first offset":   func(p *parts) { p.footer.Segments[0].Entry.Transactions.AbortedFrom = new(int64(1)) },
		"data beyond the end":    func(p *parts) { p.footer.Segments[2].Entry.Transactions.DataEnd = 14 },
	} {
		s := transactionalObject(t)
		p := disassemble(t, s)
		change(p)
		data := p.assemble(t)
		_, err := Inspect(t.Context(), s.with(data), objectName, int64(len(data)))
		require.ErrorIs(t, err, ErrCorrupt, name)
	}
}

func TestWriterRejectsListsOfOtherOffsets(t *testing.T) {
	for _, offsets := range [][2]int64{{12, 13}, {10, 12}} {
		w := NewWriter(source)
		w.BeginRange(withTransactions(1, sampleLists), offsets[0], offsets[1])
		_, err := w.Finish()
		require.ErrorContains(t, err, "outside the segment")
	}
}
