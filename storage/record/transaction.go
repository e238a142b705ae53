package record

import (
	"encoding/binary"
	"hash/crc32"
	"math"
)

// AbortedRange describes the batches of an aborted transaction in one partition. They are the transactional batches of
// ProducerID between the offsets First and Last. Last is the offset of the abort marker.
type AbortedRange struct {
	ProducerID  int64
	First, Last int64
}

// Covers reports whether a batch contains records that were aborted with r. It compares the batch's last offset,
// because compaction can move a batch's base offset below its first record.
func (r AbortedRange) Covers(b Batch) bool {
	last := b.NextOffset() - 1
	return b.ProducerID() == r.ProducerID && r.First <= last && last < r.Last && b.Transactional() && !b.Control()
}

// OpenPart describes the batches of an undecided transaction in one partition. They are the transactional batches of
// ProducerID from the offset First onwards.
type OpenPart struct {
	ProducerID int64
	Epoch      int16
	First      int64
}

// Control reports whether the batch is a marker, which ends a transaction and is never returned to an application.
func (b Batch) Control() bool { return b.attributes()&attrControl != 0 }

// The types of Kafka's control records.
const (
	controlAbort  = 0
	controlCommit = 1
)

// Aborts reports whether the batch is a marker that aborts a transaction.
func (b Batch) Aborts() bool {
	if b.Control() {
		for r, err := range b.All() {
			return err == nil && len(r.Key) >= 4 && binary.BigEndian.Uint16(r.Key[2:]) == controlAbort
		}
	}
	return false
}

// FillerProducerID is the producer id of a marker that ends no transaction. No broker assigns it.
const FillerProducerID = math.MaxInt64

// NewFiller returns a marker that only occupies an offset, so that a Kafka consumer advances past it. It has no timestamp,
// which keeps a search by time from finding it.
func NewFiller(offset int64) Batch { return newFiller(offset, 0) }

// NewGapFiller returns the filler at the last offset of the offset gap [from, to). The length of the gap takes the
// place of the coordinator's epoch, so that a mirror can tell lost records from compacted ones.
func NewGapFiller(from, to int64) Batch { return newFiller(to-1, uint32(min(to-from, MaxGapLength))) }

// MaxGapLength is the highest length that the filler of an offset gap can hold. The gap itself may be longer.
const MaxGapLength = math.MaxInt32

// GapLength returns the length of the offset gap that ends with the batch, or 0 if it is not the filler of one.
func (b Batch) GapLength() int64 {
	if b.Control() && b.ProducerID() == FillerProducerID {
		for r, err := range b.All() {
			if err == nil {
				return GapBefore(r.Value)
			}
		}
	}
	return 0
}

// GapBefore returns the number of offsets in the offset gap that ends with a filler, given the value of its record.
func GapBefore(value []byte) int64 {
	if len(value) != markerValueBytes {
		return 0
	}
	return int64(binary.BigEndian.Uint32(value[2:]))
}

func newFiller(offset int64, gap uint32) Batch {
	b := newMarker(FillerProducerID, 0, true, noTimestamp, gap)
	b.SetBaseOffset(offset)
	b.SetLeaderEpoch(0)
	return b
}

// markerValueBytes is the size of a version and a coordinator's epoch.
const markerValueBytes = 6

// NewMarker returns the control batch that ends a transaction in a partition, in Kafka's format. The key of its only
// record holds a version and the type. The value holds a version and the coordinator's epoch, which clients ignore.
func NewMarker(producerID int64, epoch int16, commit bool, timestampMs int64) Batch {
	return newMarker(producerID, epoch, commit, timestampMs, 0)
}

func newMarker(producerID int64, epoch int16, commit bool, timestampMs int64, coordinatorEpoch uint32) Batch {
	value := make([]byte, markerValueBytes)
	binary.BigEndian.PutUint32(value[2:], coordinatorEpoch)
	key := []byte{0, 0, 0, controlAbort}
	if commit {
		key[3] = controlCommit
	}
	bl := Builder{
		config: BuilderConfig{ProducerID: producerID, ProducerEpoch: epoch, BaseSequence: -1},
		buf:    make([]byte, HeaderBytes, HeaderBytes+32),
	}
	bl.Append(Record{TimestampMs: timestampMs, Key: key, Value: value})
	b := Batch(bl.buf)
	bl.writeHeader(b)
	binary.BigEndian.PutUint16(b[atAttributes:], attrTransactional|attrControl)
	binary.BigEndian.PutUint32(b[atCRC:], crc32.Checksum(b[atAttributes:], castagnoli))
	return b
}
