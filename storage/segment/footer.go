package segment

import (
	"context"
	"hash/crc32"
	"math"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// tailBytes is the size of the first read from the end of an object. That read usually includes the whole footer.
const tailBytes = 64 << 10

// ReadFooter reads and verifies the footer of an object of the given size. It returns a *CorruptError, ErrVersion or an
// error from the RangeReader.
func ReadFooter(ctx context.Context, rr RangeReader, object string, sizeBytes int64) (*metav1.ObjectFooter, error) {
	if sizeBytes < minObjectBytes {
		return nil, corrupt(object, 0, "size of %d bytes is below the minimum of %d", sizeBytes, minObjectBytes)
	}
	n := min(sizeBytes, tailBytes)
	tailAt := sizeBytes - n
	tail, err := readRange(ctx, rr, object, tailAt, n)
	if err != nil {
		return nil, err
	}
	t, err := parseTrailer(object, tail[n-trailerBytes:], sizeBytes)
	if err != nil {
		return nil, err
	}
	var b []byte
	if t.footerAt >= tailAt {
		b = tail[t.footerAt-tailAt : n-trailerBytes]
	} else if b, err = readRange(ctx, rr, object, t.footerAt, t.footerBytes); err != nil {
		return nil, err
	}
	return parseFooter(object, t, b)
}

func parseFooter(object string, t trailer, b []byte) (*metav1.ObjectFooter, error) {
	if got := crc32.Checksum(b, castagnoli); got != t.footerCRC {
		return nil, corrupt(object, t.footerAt, "footer CRC32C mismatch: stored %08x, computed %08x", t.footerCRC, got)
	}
	footer := &metav1.ObjectFooter{}
	if err := proto.Unmarshal(b, footer); err != nil {
		return nil, wrapCorrupt(object, t.footerAt, err)
	}
	if !knownVersion(footer.GetVersion()) {
		return nil, unknownVersion(object, footer.GetVersion())
	}
	if footer.GetVersion() != t.version {
		return nil, corrupt(object, t.footerAt, "footer has version %d, but the trailer has version %d", footer.GetVersion(), t.version)
	}
	if err := checkFooter(object, t, footer); err != nil {
		return nil, err
	}
	return footer, nil
}

// checkFooter checks that the segments and indexes fill the object without gaps, in the order that the footer lists
// them.
func checkFooter(object string, t trailer, footer *metav1.ObjectFooter) error {
	if len(footer.GetSegments()) == 0 {
		return corrupt(object, t.footerAt, "footer lists no segments")
	}
	segmentAt := uint64(headBytes)
	for i, s := range footer.GetSegments() {
		e := s.GetEntry()
		if err := checkEntry(object, t.footerAt, e); err != nil {
			return err
		}
		if e.GetPosition() != segmentAt {
			return corrupt(object, t.footerAt, "segment %d starts at byte %d, expected %d", i, e.GetPosition(), segmentAt)
		}
		if !validRecordCount(t.version, s) || len(s.GetTopicUuid()) != 16 || s.GetPartition() > math.MaxInt32 {
			return corrupt(object, t.footerAt, "segment %d has an invalid record count (%d), partition (%d) or topic UUID length (%d)",
				i, s.GetRecords(), s.GetPartition(), len(s.GetTopicUuid()))
		}
		segmentAt += e.GetSizeBytes()
	}
	indexAt := segmentAt
	for i, s := range footer.GetSegments() {
		if s.GetEntry().GetIndexPosition() != indexAt {
			return corrupt(object, t.footerAt, "index %d starts at byte %d, expected %d", i, s.GetEntry().GetIndexPosition(), indexAt)
		}
		indexAt += s.GetEntry().GetIndexBytes()
	}
	if indexAt != uint64(t.footerAt) {
		return corrupt(object, t.footerAt, "footer starts at byte %d, but the indexes end at byte %d", t.footerAt, indexAt)
	}
	return nil
}

// validRecordCount reports whether the record count of a segment agrees with its offsets and its size.
func validRecordCount(version uint32, s *metav1.FooterSegment) bool {
	e, n := s.GetEntry(), s.GetRecords()
	offsets := e.GetEndOffset() - e.GetBaseOffset()
	if (n == 0) != (e.GetSizeBytes() == 0) {
		return false
	}
	return n == offsets || version >= versionSparse && n >= 0 && n < offsets
}

// RecoveryID returns the id of the recovery epoch in which an object was written, or "" if the cluster had never been
// recovered. latestID is the ULID of the latest recovery.
//
// Older versions did not record the id. For such an object, RecoveryID returns latestID if the ULID in the object's
// name shows that it was created after that recovery. Otherwise the object belongs to an unknown earlier epoch, and the
// result is empty.
func RecoveryID(object string, footer *metav1.ObjectFooter, latestID string) string {
	if footer.RecoveryId != nil {
		return footer.GetRecoveryId()
	}
	if name, err := ParseName(object); latestID != "" && err == nil && name.ID.String() > latestID {
		return latestID
	}
	return ""
}
