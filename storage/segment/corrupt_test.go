package segment

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/storage/record"
)

// A flipped bit in any byte of an object is detected.
func TestEveryBitFlipIsDetected(t *testing.T) {
	s := smallObject(t)
	intact, err := NewReader(s, 0).Read(t.Context(), s.ref(0), 100, 1<<20)
	require.NoError(t, err)
	for i := range s.data {
		bad := bytes.Clone(s.data)
		bad[i] ^= 1 << (i % 8)
		f := s.with(bad)
		_, err := Inspect(t.Context(), f, objectName, s.object.SizeBytes)
		require.ErrorIs(t, err, ErrCorrupt, "byte %d", i)
		require.ErrorContains(t, err, objectName)

		// A read returns either the correct bytes or an error.
		if got, err := NewReader(f, 0).Read(t.Context(), s.ref(0), 100, 1<<20); err == nil {
			require.Equal(t, intact, got, "byte %d", i)
		} else {
			require.ErrorIs(t, err, ErrCorrupt, "byte %d", i)
		}
	}
}

func TestEveryTruncationIsDetected(t *testing.T) {
	s := smallObject(t)
	for n := range s.data {
		truncated := s.with(s.data[:n])
		_, err := Inspect(t.Context(), truncated, objectName, int64(n))
		require.ErrorIs(t, err, ErrCorrupt, "truncated to %d bytes", n)
		_, err = Inspect(t.Context(), truncated, objectName, s.object.SizeBytes)
		require.ErrorIs(t, err, ErrCorrupt, "truncated to %d bytes", n)
		_, err = NewReader(truncated, 0).Read(t.Context(), s.ref(1), 0, 100)
		if e := s.object.Segments[1]; n < int(e.GetIndexPosition()+e.GetIndexBytes()) {
			require.ErrorIs(t, err, ErrCorrupt, "truncated to %d bytes", n)
		} else {
			require.NoError(t, err)
		}
	}
	longer := s.with(append(bytes.Clone(s.data), 0))
	_, err := Inspect(t.Context(), longer, objectName, s.object.SizeBytes+1)
	require.ErrorIs(t, err, ErrCorrupt)
}

// parts is a disassembled object. Reassembling it recomputes the checksums, so tests can create invalid contents with
// valid checksums.
type parts struct {
	data    []byte // the head and the segments
	indexes [][]byte
	footer  *metav1.ObjectFooter
}

func disassemble(t *testing.T, s *storedObject) *parts {
	t.Helper()
	footer, err := ReadFooter(t.Context(), s, objectName, s.object.SizeBytes)
	require.NoError(t, err)
	p := &parts{footer: footer, data: bytes.Clone(s.data[:footer.GetSegments()[0].GetEntry().GetIndexPosition()])}
	for _, seg := range footer.GetSegments() {
		at := seg.GetEntry().GetIndexPosition()
		p.indexes = append(p.indexes, bytes.Clone(s.data[at:at+seg.GetEntry().GetIndexBytes()]))
	}
	return p
}

func (p *parts) assemble(t *testing.T) []byte {
	t.Helper()
	data := bytes.Clone(p.data)
	for _, x := range p.indexes {
		body := x[:len(x)-crcBytes]
		data = append(data, body...)
		data = binary.BigEndian.AppendUint32(data, crc32.Checksum(body, castagnoli))
	}
	footer, err := proto.Marshal(p.footer)
	require.NoError(t, err)
	tr := trailer{version: min(p.footer.GetVersion(), versionTransactions), footerAt: int64(len(data)), footerBytes: int64(len(footer)), footerCRC: crc32.Checksum(footer, castagnoli)}
	return appendTrailer(append(data, footer...), tr)
}

// Inspect detects inconsistent contents even if all checksums are valid.
func TestInspectFindsInconsistencies(t *testing.T) {
	put64 := func(b []byte, at int, v uint64) { binary.BigEndian.PutUint64(b[at:], v) }
	tests := []struct {
		name   string
		change func(p *parts)
	}{
		{"no segments", func(p *parts) { p.footer.Segments = nil }},
		{"a segment without an entry", func(p *parts) { p.footer.Segments[0].Entry = nil }},
		{"an end before the base", func(p *parts) { p.footer.Segments[0].Entry.EndOffset = 100 }},
		{"a negative base", func(p *parts) { p.footer.Segments[0].Entry.BaseOffset = -1 }},
		{"a gap between segments", func(p *parts) { p.footer.Segments[1].Entry.Position++ }},
		{"a gap between indexes", func(p *parts) { p.footer.Segments[1].Entry.IndexPosition++ }},
		{"an extra index", func(p *parts) { p.indexes = append(p.indexes, make([]byte, minIndexBytes)) }},
		{"segments in another order", func(p *parts) {
			p.footer.Segments[0], p.footer.Segments[1] = p.footer.Segments[1], p.footer.Segments[0]
		}},
		{"a wrong record count", func(p *parts) { p.footer.Segments[0].Records++ }},
		{"half a UUID", func(p *parts) { p.footer.Segments[0].TopicUuid = []byte{1} }},
		{"a huge partition number", func(p *parts) { p.footer.Segments[0].Partition = 1 << 31 }},
		{"a wrong segment CRC32C", func(p *parts) { p.footer.Segments[0].Crc32C++ }},
		{"a wrong max timestamp", func(p *parts) { p.footer.Segments[0].Entry.MaxTimestampMs++ }},
		{"a wrong partition in the index", func(p *parts) { put64(p.indexes[0], 8, 77) }},
		{"a wrong base offset in the index", func(p *parts) { put64(p.indexes[0], 16, 99) }},
		{"a wrong end offset in the index", func(p *parts) { put64(p.indexes[0], 24, 105) }},
		{"a wrong count in the index", func(p *parts) { p.indexes[0][7]++ }},
		{"a wrong offset in the first index entry", func(p *parts) { put64(p.indexes[0], indexHeaderBytes, 101) }},
		{"a wrong position in the first index entry", func(p *parts) { put64(p.indexes[0], indexHeaderBytes+8, 1) }},
		{"a wrong timestamp in the index", func(p *parts) { put64(p.indexes[0], indexHeaderBytes+16, 3000) }},
		{"a wrong offset in a batch", func(p *parts) {
			b := p.data[headBytes:]
			record.Batch(b).SetBaseOffset(7)
			p.updateChecksums()
		}},
		{"a record that does not decode", func(p *parts) {
			b := record.Batch(p.data[headBytes:])
			b = b[:b.SizeBytes()]
			b[record.HeaderBytes]++ // the first record's length
			binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], castagnoli))
			p.updateChecksums()
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := smallObject(t)
			p := disassemble(t, s)
			require.Equal(t, s.data, p.assemble(t))
			tt.change(p)
			data := p.assemble(t)
			_, err := Inspect(t.Context(), s.with(data), objectName, int64(len(data)))
			var c *CorruptError
			require.ErrorAs(t, err, &c)
			require.Equal(t, objectName, c.Object)
		})
	}
}

// updateChecksums recomputes the checksums of the first segment, which must have a single span.
func (p *parts) updateChecksums() {
	e := p.footer.Segments[0].Entry
	crc := crc32.Checksum(p.data[e.GetPosition():e.GetPosition()+e.GetSizeBytes()], castagnoli)
	p.footer.Segments[0].Crc32C = crc
	binary.BigEndian.PutUint32(p.indexes[0][indexHeaderBytes+24:], crc)
}

// An index whose entries are out of order is rejected.
func TestIndexOrder(t *testing.T) {
	for _, field := range []int{0, 8} {
		s := largeObject(t, 40)
		p := disassemble(t, s)
		one, two := indexHeaderBytes+indexEntryBytes+field, indexHeaderBytes+2*indexEntryBytes+field
		x := p.indexes[0]
		a, b := binary.BigEndian.Uint64(x[one:]), binary.BigEndian.Uint64(x[two:])
		binary.BigEndian.PutUint64(x[one:], b)
		binary.BigEndian.PutUint64(x[two:], a)
		data := p.assemble(t)
		_, err := NewReader(s.with(data), 0).Read(t.Context(), s.ref(0), 50, 100)
		require.ErrorIs(t, err, ErrCorrupt)
		require.ErrorContains(t, err, "out of order")
	}
}

// An object with a newer format version is not reported as corrupt.
func TestFutureVersions(t *testing.T) {
	s := smallObject(t)

	p := disassemble(t, s)
	p.footer.Version = versionTransactions + 1
	data := p.assemble(t)
	_, err := ReadFooter(t.Context(), s.with(data), objectName, int64(len(data)))
	require.ErrorIs(t, err, ErrVersion)
	require.NotErrorIs(t, err, ErrCorrupt)
	require.ErrorContains(t, err, objectName)

	p = disassemble(t, s)
	p.indexes[0][3] = versionTransactions + 1
	data = p.assemble(t)
	_, err = NewReader(s.with(data), 0).Read(t.Context(), s.ref(0), 100, 100)
	require.ErrorIs(t, err, ErrVersion)

	data = bytes.Clone(s.data)
	tr := data[len(data)-trailerBytes:]
	tr[19] = versionTransactions + 1
	binary.BigEndian.PutUint32(tr[trailerChecksummedBytes:], crc32.Checksum(tr[:trailerChecksummedBytes], castagnoli))
	_, err = ReadFooter(t.Context(), s.with(data), objectName, int64(len(data)))
	require.ErrorIs(t, err, ErrVersion)

	// A newer binary may add footer fields without changing the format version.
	p = disassemble(t, s)
	p.footer.ProtoReflect().SetUnknown([]byte{0xf8, 0x07, 0x01})
	data = p.assemble(t)
	_, err = Inspect(t.Context(), s.with(data), objectName, int64(len(data)))
	require.NoError(t, err)
}
