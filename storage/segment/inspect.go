package segment

import (
	"context"
	"errors"
	"hash/crc32"
	"math"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/storage/record"
)

// Inspection is the verified description of an object.
type Inspection struct {
	Object    string
	SizeBytes int64
	// Version is the format version.
	Version uint32
	// Source identifies the writer of the object.
	Source   Source
	Segments []InspectedSegment
}

// InspectedSegment is one segment of an object.
type InspectedSegment struct {
	Partition Partition
	// Entry is the segment's entry in the footer, which has the same form as in the manifest.
	Entry *metav1.SegmentEntry
	// Spans is the number of entries in the index.
	Spans int
	// Lists holds the transactions that the index lists.
	Lists Lists
	// Batches counts the batches by compression codec.
	Batches map[record.Compression]int64
	Records int64
	// PayloadBytes counts the bytes of keys, values and headers.
	PayloadBytes int64
	// FirstTimestampMs is the timestamp of the first record, or -1 if there is none.
	FirstTimestampMs int64
	// CRC32C is the checksum of the segment's bytes.
	CRC32C uint32
	// Err is the error that was found in this segment, or nil.
	Err error
}

// inspectReadBytes is the size of each read from a segment.
const inspectReadBytes = 4 << 20

// Inspect reads an object of the given size and verifies all of it, including every record.
//
// If the object as a whole is corrupt, Inspect returns only an error. If individual segments are corrupt, it still
// inspects the others. It reports each failure both in the segment's Err and in the returned error.
func Inspect(ctx context.Context, rr RangeReader, object string, sizeBytes int64) (*Inspection, error) {
	footer, err := ReadFooter(ctx, rr, object, sizeBytes)
	if err != nil {
		return nil, err
	}
	head, err := readRange(ctx, rr, object, 0, headBytes)
	if err != nil {
		return nil, err
	}
	if string(head) != headMagic {
		return nil, corrupt(object, 0, "object does not start with the expected magic number")
	}
	in := &Inspection{
		Object: object, SizeBytes: sizeBytes, Version: footer.GetVersion(),
		Source: Source{
			ClusterID: footer.GetClusterId(), NodeID: footer.GetNodeId(), Shard: footer.GetShard(), CreatedMs: footer.GetCreatedMs(),
			RecoveryID: footer.GetRecoveryId(),
		},
		Segments: make([]InspectedSegment, len(footer.GetSegments())),
	}
	errs := make([]error, len(in.Segments))
	for i, s := range footer.GetSegments() {
		seg := &in.Segments[i]
		seg.Partition = Partition{ID: s.GetEntry().GetPartitionId(), Topic: s.GetTopic(), Number: int32(s.GetPartition())}
		copy(seg.Partition.TopicUUID[:], s.GetTopicUuid())
		seg.Entry = s.GetEntry()
		seg.Batches = make(map[record.Compression]int64)
		seg.Err = seg.inspect(ctx, rr, object, s)
		errs[i] = seg.Err
		if ctx.Err() != nil {
			break
		}
	}
	return in, errors.Join(errs...)
}

func (seg *InspectedSegment) inspect(ctx context.Context, rr RangeReader, object string, s *metav1.FooterSegment) error {
	e := s.GetEntry()
	ref := &metav1.SegmentRef{Object: object, Entry: e}
	x, err := readIndex(ctx, rr, ref)
	if err != nil {
		return err
	}
	seg.Spans, seg.Lists = len(x.spans), x.lists
	newest := int64(math.MinInt64)
	if seg.Spans == 0 {
		newest, seg.FirstTimestampMs = noTimestamp, noTimestamp
	}
	for first := 0; first < len(x.spans); {
		last := x.lastSpanWithin(first, inspectReadBytes)
		data, err := readSpans(ctx, rr, ref, x, first, last, record.ParseStored)
		if err != nil {
			return err
		}
		seg.CRC32C = crc32.Update(seg.CRC32C, castagnoli, data)
		for i := first; i <= last; i++ {
			at := x.spans[i].position
			start := at - x.spans[first].position
			spanNewest, err := seg.addSpan(object, int64(e.GetPosition())+at, data[start:start+x.endPosition(i)-at])
			if err != nil {
				return err
			}
			if spanNewest != x.spans[i].maxTimestampMs {
				return corrupt(object, int64(e.GetIndexPosition()), "index entry %d has max timestamp %d, but its batches have %d",
					i, x.spans[i].maxTimestampMs, spanNewest)
			}
			newest = max(newest, spanNewest)
		}
		first = last + 1
	}
	if newest != e.GetMaxTimestampMs() {
		return corrupt(object, int64(e.GetPosition()), "segment has max timestamp %d, but the footer has %d", newest, e.GetMaxTimestampMs())
	}
	if seg.Records != s.GetRecords() {
		return corrupt(object, int64(e.GetPosition()), "segment has %d records, but the footer has %d", seg.Records, s.GetRecords())
	}
	if x.sparse && seg.Records == x.end-x.base {
		return corrupt(object, int64(e.GetIndexPosition()), "index has version %d, but its segment is dense", x.version)
	}
	if seg.CRC32C != s.GetCrc32C() {
		return corrupt(object, int64(e.GetPosition()), "segment CRC32C mismatch: stored %08x, computed %08x", s.GetCrc32C(), seg.CRC32C)
	}
	return nil
}

// addSpan counts the batches of a span and validates their records. It returns the highest timestamp.
func (seg *InspectedSegment) addSpan(object string, position int64, data []byte) (newest int64, err error) {
	newest = math.MinInt64
	for at := 0; at < len(data); {
		b := record.Batch(data[at:])
		b = b[:b.SizeBytes()]
		stats, err := b.Check(record.Limits{AllowLogAppendTime: true, AllowGaps: true, AllowTransactional: true, AllowControl: true})
		if err != nil {
			return 0, wrapCorrupt(object, position+int64(at), err)
		}
		newest = max(newest, b.MaxTimestamp())
		if seg.Records == 0 {
			// The base timestamp may be that of a removed record.
			for r, err := range b.All() {
				if err != nil {
					return 0, wrapCorrupt(object, position+int64(at), err)
				}
				seg.FirstTimestampMs = r.TimestampMs
				break
			}
		}
		seg.Batches[b.Compression()]++
		seg.Records += int64(stats.Records)
		seg.PayloadBytes += stats.PayloadBytes
		at += len(b)
	}
	return newest, nil
}
