package segment

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func requireCorruptOrVersion(t *testing.T, err error) {
	t.Helper()
	require.True(t, errors.Is(err, ErrCorrupt) || errors.Is(err, ErrVersion), err)
}

// FuzzInspect inspects arbitrary bytes as an object.
func FuzzInspect(f *testing.F) {
	s := smallObject(f)
	f.Add(s.data)
	f.Add(sparseObject(f).data)
	f.Add(transactionalObject(f).data)
	f.Add(s.data[:len(s.data)-1])
	f.Add([]byte(headMagic + trailerMagic))
	f.Fuzz(func(t *testing.T, data []byte) {
		m := &fakeRangeReader{objects: map[string][]byte{objectName: data}}
		if _, err := Inspect(t.Context(), m, objectName, int64(len(data))); err != nil {
			requireCorruptOrVersion(t, err)
		}
	})
}

// FuzzFooter uses arbitrary bytes as the segments and the footer, with a valid trailer.
func FuzzFooter(f *testing.F) {
	for _, s := range []*storedObject{smallObject(f), sparseObject(f), transactionalObject(f)} {
		tr, err := parseTrailer(objectName, s.data[len(s.data)-trailerBytes:], s.object.SizeBytes)
		require.NoError(f, err)
		f.Add(s.data[:tr.footerAt], s.data[tr.footerAt:len(s.data)-trailerBytes], tr.version)
	}
	f.Fuzz(func(t *testing.T, body, footer []byte, version uint32) {
		data := append(bytes.Clone(body), footer...)
		data = appendTrailer(data, trailer{
			version: version, footerAt: int64(len(body)), footerBytes: int64(len(footer)), footerCRC: crc32.Checksum(footer, castagnoli),
		})
		m := &fakeRangeReader{objects: map[string][]byte{objectName: data}}
		in, err := Inspect(t.Context(), m, objectName, int64(len(data)))
		if in == nil {
			requireCorruptOrVersion(t, err)
			return
		}
		r := NewReader(m, 1<<20)
		for _, seg := range in.Segments {
			ref := &metav1.SegmentRef{Object: objectName, Entry: seg.Entry}
			_, err := r.Read(t.Context(), ref, seg.Entry.GetBaseOffset(), 100)
			if seg.Err == nil {
				require.NoError(t, err)
			} else if err != nil {
				requireCorruptOrVersion(t, err)
			}
		}
	})
}

// FuzzIndex parses arbitrary bytes as an index, with a valid checksum.
func FuzzIndex(f *testing.F) {
	for _, s := range []*storedObject{largeObject(f, 20), sparseObject(f), transactionalObject(f)} {
		for _, e := range s.object.Segments {
			entry, err := proto.Marshal(e)
			require.NoError(f, err)
			f.Add(entry, s.data[e.GetIndexPosition():e.GetIndexPosition()+e.GetIndexBytes()-crcBytes])
		}
	}
	f.Fuzz(func(t *testing.T, entry, x []byte) {
		e := &metav1.SegmentEntry{}
		if proto.Unmarshal(entry, e) != nil {
			return
		}
		x = binary.BigEndian.AppendUint32(bytes.Clone(x), crc32.Checksum(x, castagnoli))
		e.IndexBytes = uint64(len(x))
		if err := checkEntry(objectName, 0, e); err != nil {
			requireCorruptOrVersion(t, err)
			return
		}
		parsed, err := parseIndex(objectName, e, x)
		if err != nil {
			requireCorruptOrVersion(t, err)
			return
		}
		require.Equal(t, x, appendIndex(nil, parsed))
		for _, offset := range []int64{parsed.base, parsed.end - 1, (parsed.base + parsed.end) / 2} {
			if len(parsed.spans) > 0 && offset >= parsed.base && offset < parsed.end {
				i := parsed.find(offset)
				require.LessOrEqual(t, parsed.spans[i].offset, offset)
				require.Greater(t, parsed.endOffset(i), offset)
				require.GreaterOrEqual(t, parsed.lastSpanWithin(i, 100), i)
			}
		}
	})
}

// FuzzParseName parses arbitrary strings as object names.
func FuzzParseName(f *testing.F) {
	f.Add("01JCLUSTER/e8/17/01JDXQ4H6ZC3V9E8M2K7N5R1ST.seg")
	f.Fuzz(func(t *testing.T, name string) {
		if n, err := ParseName(name); err == nil {
			require.Equal(t, name, Name(n.ClusterID, n.Generation, n.Shard, n.ID))
		}
	})
}
