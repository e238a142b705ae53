package synthetic

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/crc32c"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// Objects have the format of docs/internals/format/object.md. segment.Writer would need all of an object's bytes to
// produce any of them. Here, batches differ only in their first bytes, so their checksums take constant time.
const (
	// BatchRecords is the number of records in every batch, and ValueBytes the size of every value.
	BatchRecords = 62
	ValueBytes   = 1024
	// batchBytes makes each batch a span of the index.
	batchBytes = record.HeaderBytes + BatchRecords*(ValueBytes+9)
	// labelAt is the position of the first value in a batch. That value starts with its partition and its offset.
	labelAt    = record.HeaderBytes + 8
	labelBytes = 16
	headBytes  = labelAt + labelBytes

	objectMagic, trailerMagic = "SHOBJCT\x01", "SHOBJEND"
	objectVersion             = 1
	trailerBytes              = 32
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	value      = randomValue()
	template   = templateBatch()
	bodyCRC    = crc32.Checksum(template[headBytes:], castagnoli)
)

func randomValue() []byte {
	b := make([]byte, ValueBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return b
}

func templateBatch() []byte {
	builder := record.NewBuilder(record.BuilderConfig{ProducerID: -1})
	for range BatchRecords {
		builder.Append(record.Record{Value: value})
	}
	b, err := builder.Build()
	if err != nil || len(b) != batchBytes || bytes.Index(b, value) != labelAt {
		panic(fmt.Sprintf("the batch has %d bytes, with its first value at %d (error: %v)", len(b), bytes.Index(b, value), err))
	}
	return b
}

func label(partition int32, offset int64) (l [labelBytes]byte) {
	binary.BigEndian.PutUint64(l[:], uint64(partition))
	binary.BigEndian.PutUint64(l[8:], uint64(offset))
	return l
}

// CheckValue returns an error unless got is the value of a record in the history.
func CheckValue(partition int32, offset int64, got []byte) error {
	want := [labelBytes]byte(value)
	if offset%BatchRecords == 0 {
		want = label(partition, offset)
	}
	if !bytes.HasPrefix(got, want[:]) || !bytes.Equal(got[labelBytes:], value[labelBytes:]) {
		return fmt.Errorf("offset %d of partition %d has a wrong value of %d bytes", offset, partition, len(got))
	}
	return nil
}

// head returns the first bytes of a batch. The rest is that of the template.
func (h *History) head(partition int32, batch int64) [headBytes]byte {
	const crcAt, attributesAt, baseTimestampAt, maxTimestampAt = 17, 21, 27, 35
	b, be, l := [headBytes]byte(template), binary.BigEndian, label(partition, batch*BatchRecords)
	be.PutUint64(b[:], uint64(batch*BatchRecords))
	be.PutUint64(b[baseTimestampAt:], uint64(h.timeMs(batch)))
	be.PutUint64(b[maxTimestampAt:], uint64(h.timeMs(batch)))
	copy(b[labelAt:], l[:])
	be.PutUint32(b[crcAt:], withBody(b[attributesAt:]))
	return b
}

// withBody returns the checksum of some bytes that are followed by the template's body.
func withBody(b []byte) uint32 {
	return crc32c.Join(crc32.Checksum(b, castagnoli), bodyCRC, batchBytes-headBytes)
}

// layout computes the positions in an object whose segments all have the same size.
type layout struct{ segments, batches int64 }

func (l layout) segmentBytes() int64 { return l.batches * batchBytes }

func (l layout) indexBytes() int64 { return 32 + 28*l.batches + 4 }

func (l layout) position(i int) int64 { return segment.DataPosition + int64(i)*l.segmentBytes() }

func (l layout) indexPosition(i int) int64 {
	return l.position(int(l.segments)) + int64(i)*l.indexBytes()
}

// footerBytes is the size to which a footer is padded, so that a listing need not encode it.
func (l layout) footerBytes() int64 { return 256 + 120*l.segments }

func (l layout) objectBytes() int64 {
	return l.indexPosition(int(l.segments)) + l.footerBytes() + trailerBytes
}

func (h *History) layout(id objectID) layout {
	numbers, _ := h.sharers(id.partition, id.slot)
	return layout{segments: int64(len(numbers)), batches: h.kind(id.slot).Batches}
}

// object computes the content of an object. It is not safe for concurrent use.
type object struct {
	*History

	id   objectID
	tail []byte // the indexes, the footer and the trailer, once they were read
}

// ReadAt implements io.ReaderAt for ranges within the object.
func (o *object) ReadAt(dst []byte, at int64) (n int, err error) {
	numbers, _ := o.sharers(o.id.partition, o.id.slot)
	l := o.layout(o.id)
	for n < len(dst) {
		var src []byte
		switch data := at + int64(n) - segment.DataPosition; {
		case data < 0:
			src = []byte(objectMagic)[at+int64(n):]
		case data >= l.segments*l.segmentBytes():
			if o.tail == nil {
				if o.tail, err = o.encodeTail(numbers, l); err != nil {
					return n, err
				}
			}
			src = o.tail[data-l.segments*l.segmentBytes():]
		case data%batchBytes < headBytes:
			head := o.head(numbers[data/l.segmentBytes()], o.firstBatch(o.id.slot)+data/batchBytes%l.batches)
			src = head[data%batchBytes:]
		default:
			src = template[data%batchBytes:]
		}
		n += copy(dst[n:], src)
	}
	return n, nil
}

func (o *object) encodeTail(numbers []int32, l layout) ([]byte, error) {
	be, first := binary.BigEndian, o.firstBatch(o.id.slot)
	footer := &metav1.ObjectFooter{
		Version: objectVersion, ClusterId: o.clusterID, Shard: o.partitions[o.id.partition].shard, CreatedMs: o.createdMs(o.id),
		RecoveryId: new(""),
	}
	var b []byte
	for _, number := range numbers {
		e, id, indexAt := o.entry(number, o.id.slot), o.partitions[number].id, len(b)
		b = be.AppendUint32(be.AppendUint32(b, objectVersion), uint32(l.batches))
		b = be.AppendUint64(be.AppendUint64(be.AppendUint64(b, id), uint64(e.BaseOffset)), uint64(e.EndOffset))
		var segmentCRC uint32
		for i := range l.batches {
			head := o.head(number, first+i)
			crc := withBody(head[:])
			segmentCRC = crc32c.Join(segmentCRC, crc, batchBytes)
			b = be.AppendUint64(be.AppendUint64(b, uint64((first+i)*BatchRecords)), uint64(i*batchBytes))
			b = be.AppendUint32(be.AppendUint64(b, uint64(o.timeMs(first+i))), crc)
		}
		b = be.AppendUint32(b, crc32.Checksum(b[indexAt:], castagnoli))
		footer.Segments = append(footer.Segments, &metav1.FooterSegment{
			Entry: e.Ref(id).GetEntry(), Topic: Topic, TopicUuid: o.topicUUID[:], Partition: uint32(number),
			Records: l.batches * BatchRecords, Crc32C: segmentCRC,
		})
	}
	// The node id is the padding. It is so long that its tag and its length take three bytes.
	footer.NodeId = strings.Repeat("n", max(int(l.footerBytes())-proto.Size(footer)-3, 0))
	encoded, err := proto.Marshal(footer)
	if err != nil {
		return nil, err
	}
	if int64(len(encoded)) != l.footerBytes() {
		return nil, fmt.Errorf("the footer has %d bytes; expected %d", len(encoded), l.footerBytes())
	}
	t := be.AppendUint32(be.AppendUint64(nil, uint64(l.indexPosition(len(numbers)))), uint32(len(encoded)))
	t = be.AppendUint32(be.AppendUint32(t, crc32.Checksum(encoded, castagnoli)), objectVersion)
	return slices.Concat(b, encoded, be.AppendUint32(t, crc32.Checksum(t, castagnoli)), []byte(trailerMagic)), nil
}
