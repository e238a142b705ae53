package segment

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/storage/record"
)

// An index of versionTransactions has these lists between its entries and its checksum:
//
//	+-----------+------------+-----------+-------------------+-----------------+
//	| flags u32 | ranges u32 | parts u32 | ranges × range 24 | parts × part 18 |
//	+-----------+------------+-----------+-------------------+-----------------+
//
// A range is a producer id, a first offset and a last offset. A part is a producer id, a first offset and a 16-bit epoch.
const (
	listsHeaderBytes = 12
	rangeBytes       = 24
	partBytes        = 18

	// flagSparse is set if the segment has fewer records than offsets.
	flagSparse = 1
)

// Lists holds the transactions whose records a reader of committed records must not return. It describes the state of
// the shard when the segment's last batches were collected for upload. Every other transaction with records in the
// segment is committed.
type Lists struct {
	// Aborted holds the aborted ranges that overlap the segment, sorted by first offset. A marker may be in a later segment.
	Aborted []record.AbortedRange
	// Open holds the undecided parts that begin below the end of the segment, sorted by first offset.
	Open []record.OpenPart
}

// Transactions describes a segment of a partition that has had transactional records.
type Transactions struct {
	Lists

	// DataEnd is the offset after the partition's newest record, up to the end of the segment, that is committed or not
	// transactional.
	DataEnd int64
}

// HasLists reports whether the index of a segment lists any transactions.
func HasLists(e *metav1.SegmentEntry) bool {
	t := e.GetTransactions()
	return t != nil && (t.UnstableFrom != nil || t.AbortedFrom != nil)
}

// Lists returns the lists in the index of a segment. It reads nothing if the entry shows that they are empty. The result
// is shared and must not be modified. It returns the same errors as Read.
func (r *Reader) Lists(ctx context.Context, ref *metav1.SegmentRef) (Lists, error) {
	if !HasLists(ref.GetEntry()) {
		return Lists{}, nil
	}
	x, err := r.index(ctx, ref)
	if r.evictIfCorrupt(ref, err) {
		x, err = r.index(ctx, ref)
	}
	if err != nil {
		return Lists{}, err
	}
	return x.lists, nil
}

// UniteRanges sorts ranges by first offset and removes duplicates, in place. Two ranges with the same first offset differ
// only if a recovery replaced a lost marker. The one that comes later in ranges is kept.
func UniteRanges(ranges []record.AbortedRange) []record.AbortedRange {
	slices.Reverse(ranges)
	slices.SortStableFunc(ranges, func(a, b record.AbortedRange) int { return cmp.Compare(a.First, b.First) })
	return slices.CompactFunc(ranges, func(a, b record.AbortedRange) bool { return a.First == b.First })
}

func (l *Lists) empty() bool { return len(l.Aborted) == 0 && len(l.Open) == 0 }

// summary returns what the entry of a segment says about its transactions.
func (l *Lists) summary(dataEnd int64) *metav1.SegmentTransactions {
	t := &metav1.SegmentTransactions{DataEnd: dataEnd}
	if len(l.Aborted) > 0 {
		t.AbortedFrom = new(l.Aborted[0].First)
	}
	if len(l.Open) > 0 {
		t.UnstableFrom = new(l.Open[0].First)
	}
	return t
}

// check returns an error unless the lists are sorted and belong to a segment with the given offsets.
func (l *Lists) check(base, end int64) error {
	previous := int64(-1)
	for i, r := range l.Aborted {
		if r.ProducerID < 0 || r.First <= previous || r.First >= end || r.Last <= r.First || r.Last < base {
			return fmt.Errorf("aborted range %d (producer id %d, offsets %d to %d) is out of order or outside the segment", i, r.ProducerID, r.First, r.Last)
		}
		previous = r.First
	}
	previous = -1
	for i, p := range l.Open {
		if p.ProducerID < 0 || p.First <= previous || p.First >= end {
			return fmt.Errorf("open part %d (producer id %d, offset %d) is out of order or outside the segment", i, p.ProducerID, p.First)
		}
		previous = p.First
	}
	return nil
}

func appendLists(dst []byte, x *index) []byte {
	be := binary.BigEndian
	var flags uint32
	if x.sparse {
		flags = flagSparse
	}
	dst = be.AppendUint32(dst, flags)
	dst = be.AppendUint32(dst, uint32(len(x.lists.Aborted)))
	dst = be.AppendUint32(dst, uint32(len(x.lists.Open)))
	for _, r := range x.lists.Aborted {
		dst = be.AppendUint64(dst, uint64(r.ProducerID))
		dst = be.AppendUint64(dst, uint64(r.First))
		dst = be.AppendUint64(dst, uint64(r.Last))
	}
	for _, p := range x.lists.Open {
		dst = be.AppendUint64(dst, uint64(p.ProducerID))
		dst = be.AppendUint64(dst, uint64(p.First))
		dst = be.AppendUint16(dst, uint16(p.Epoch))
	}
	return dst
}

// parseLists decodes b into x, and checks the lists against the segment's entry.
func (x *index) parseLists(e *metav1.SegmentEntry, b []byte) error {
	if len(b) < listsHeaderBytes {
		return fmt.Errorf("index has only %d bytes for its lists of transactions", len(b))
	}
	be := binary.BigEndian
	flags, ranges, parts := be.Uint32(b), uint64(be.Uint32(b[4:])), uint64(be.Uint32(b[8:]))
	if b = b[listsHeaderBytes:]; flags&^flagSparse != 0 || ranges*rangeBytes+parts*partBytes != uint64(len(b)) {
		return fmt.Errorf("index has flags %#x and %d bytes for %d aborted ranges and %d open parts", flags, len(b), ranges, parts)
	}
	x.sparse = flags == flagSparse
	for range ranges {
		x.lists.Aborted = append(x.lists.Aborted, record.AbortedRange{
			ProducerID: int64(be.Uint64(b)), First: int64(be.Uint64(b[8:])), Last: int64(be.Uint64(b[16:])),
		})
		b = b[rangeBytes:]
	}
	for range parts {
		x.lists.Open = append(x.lists.Open, record.OpenPart{
			ProducerID: int64(be.Uint64(b)), First: int64(be.Uint64(b[8:])), Epoch: int16(be.Uint16(b[16:])),
		})
		b = b[partBytes:]
	}
	if got, want := x.lists.summary(e.GetTransactions().GetDataEnd()), e.GetTransactions(); !proto.Equal(got, want) {
		return fmt.Errorf("index lists transactions {%v}, expected {%v}", got, want)
	}
	return x.lists.check(x.base, x.end)
}

// checkTransactions reports whether an entry's description of transactions agrees with its offsets.
func checkTransactions(e *metav1.SegmentEntry) bool {
	t, end := e.GetTransactions(), e.GetEndOffset()
	return min(t.GetUnstableFrom(), t.GetAbortedFrom(), t.GetDataEnd()) >= 0 &&
		t.GetUnstableFrom() < end && t.GetAbortedFrom() < end && t.GetDataEnd() <= end
}
