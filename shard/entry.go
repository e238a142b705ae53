package shard

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/streamhouse/streamhouse/internal/buffers"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/txn"
	"github.com/streamhouse/streamhouse/storage/record"
)

// An entry is the data of one Raft log entry of a shard (docs/internals/format/shard-entry.md):
//
//	 0        1        2                         10
//	+--------+--------+-------------------------+------------------
//	| version| kind   | time, ms, big endian    | body by kind ...
//	+--------+--------+-------------------------+------------------
//
// Entries have no checksum of their own, because the log store checksums every entry.
const (
	entryVersion     = 1
	entryHeaderBytes = 10
	// appendItemBytes is the size of the partition id and length that precede each batch in an append entry.
	appendItemBytes = 12
	// maxEntryItems limits the number of items in one entry.
	maxEntryItems = 1 << 20
	// rulesShift is the bit position of the Rules, which occupy the top two bits of an append item's length field.
	rulesShift = 30
)

// Rules select how the sequence number of a batch is checked. They are stored in the entry, so that replaying an entry
// always gives the original result.
type Rules uint8

// Values of Rules. Below fsm.FeatureLevelKafkaRules, every batch is logged with NativeRules.
const (
	// NativeRules require a producer's first batch in a partition to start at sequence 0.
	NativeRules Rules = iota
	// KafkaRules allow a producer's first batch to start at any sequence.
	KafkaRules
	// KafkaPipelinedRules apply to a Kafka batch that was sent before the previous batch was known to be stored. If the
	// partition has no state for the producer, the batch must start at sequence 0, because accepting a later sequence
	// would falsely imply that the previous batch is stored.
	KafkaPipelinedRules
	// TrackedRules make the partition remember if it expires or evicts the producer's state, and allow a first batch above
	// sequence 0 only in that case. They require fsm.FeatureLevelSafeguards. This is the last value that an item can hold.
	TrackedRules
)

type entryKind byte

const (
	kindAppend         entryKind = 1
	kindOffsetCommit             = entryKind(group.KindCommit)
	kindUploaded       entryKind = 3
	kindDrop           entryKind = 4
	kindGroup                    = entryKind(group.KindCommand)
	kindMemberCommit             = entryKind(group.KindMemberCommit)
	kindSeed           entryKind = 7
	kindNumberedCommit           = entryKind(group.KindNumberedCommit)
	kindSteps          entryKind = 9
	kindMove           entryKind = 10
	kindAdvance        entryKind = 11
	kindForget         entryKind = 12
	kindRestore        entryKind = 13
	kindRename         entryKind = 14
)

var (
	// errEntryCorrupt is wrapped by every failure to decode an entry.
	errEntryCorrupt = errors.New("shard entry is corrupt")
	// errEntryVersion means that the entry was written by a newer version.
	errEntryVersion = errors.New("shard entry has an unknown version or kind")
)

// uploadedEnd is the offset up to which a partition has been uploaded to the object store.
type uploadedEnd struct {
	partitionID uint64
	end         int64
}

// AppendBatch is one record batch for one partition of the shard.
type AppendBatch struct {
	PartitionID uint64
	// Topic is the name to which the client has written. It is empty if no client has.
	Topic string
	// Data is a complete batch with a verified CRC. The shard does not modify it or use it after Append returns.
	Data record.Batch
	// PayloadBytes is the total size of the keys, values and headers.
	PayloadBytes int64
	// Rules select the sequence check. They are not forwarded between nodes, because Kafka clients write directly to
	// the leader.
	Rules Rules
	// Mirrored must be set if fsm.EverMirrored is true in the sender's view, which may be newer than the leader's.
	Mirrored bool
	// Transaction is the transaction to which the batch belongs. It must be set exactly if the batch is transactional.
	Transaction *txn.Ref
	// ExpectedOffset makes the append conditional: the batch is stored only if it gets this base offset.
	ExpectedOffset *int64

	// metadataIndex is the index of the view that has admitted the batch; see withMetadataIndex.
	metadataIndex uint64
}

// AppendResult is the outcome of one batch.
type AppendResult struct {
	// Reason is why the batch was rejected, or reason.None if it is stored.
	Reason reason.Reason
	// BaseOffset is the offset of the batch's first record. If Reason is OFFSET_CONFLICT, it is the partition's high
	// watermark instead.
	BaseOffset int64
	// Duplicate is set if an earlier attempt already stored the batch.
	Duplicate bool
	// ExpectedSequence is the next valid sequence number. It is set if Reason is OUT_OF_ORDER_SEQUENCE.
	ExpectedSequence int32
	// MaxTimestampMs is set only for a duplicate of a Kafka batch. It is the max timestamp of the original batch.
	MaxTimestampMs int64
}

func appendHeader(dst []byte, kind entryKind, timeMs int64) []byte {
	dst = append(dst, entryVersion, byte(kind))
	return binary.BigEndian.AppendUint64(dst, uint64(timeMs))
}

// hasPrefix reports whether a protobuf precedes the batches of an entry.
func (k entryKind) hasPrefix() bool { return k == kindSteps || k == kindMove }

// hasBatches reports whether an entry can contain record batches.
func (k entryKind) hasBatches() bool { return k == kindAppend || k.hasPrefix() }

// entrySize returns the number of bytes that the batches occupy in an append entry.
func entrySize(batches []AppendBatch) int {
	n := 0
	for i := range batches {
		n += appendItemBytes + len(batches[i].Data)
		if ref := batches[i].Transaction; ref != nil {
			n += len(ref.ID)
		}
	}
	return n
}

// encodeAppend returns an entry with a copy of the batches.
func encodeAppend(timeMs int64, batches ...AppendBatch) []byte {
	return joinBatches(appendHeader(make([]byte, 0, entryHeaderBytes+appendItemBytes*len(batches)), kindAppend, timeMs), batches)
}

// joinBatches returns an entry that consists of heads followed by a copy of the batches.
func joinBatches(heads []byte, batches []AppendBatch) []byte {
	parts := append(make([][]byte, 0, 1+2*len(batches)), heads)
	for _, b := range batches {
		heads = binary.BigEndian.AppendUint64(heads, b.PartitionID)
		heads = binary.BigEndian.AppendUint32(heads, uint32(b.Rules)<<rulesShift|uint32(len(b.Data)))
		parts = append(parts, heads[len(heads)-appendItemBytes:], b.Data)
	}
	return buffers.Join(parts)
}

func encodeUploaded(timeMs int64, ends []uploadedEnd) []byte {
	dst := appendHeader(make([]byte, 0, entryHeaderBytes+16*len(ends)), kindUploaded, timeMs)
	for _, e := range ends {
		dst = binary.BigEndian.AppendUint64(dst, e.partitionID)
		dst = binary.BigEndian.AppendUint64(dst, uint64(e.end))
	}
	return dst
}

func encodeDrop(timeMs int64, ids []uint64) []byte { return encodePartitionIDs(kindDrop, timeMs, ids) }

// encodePartitionIDs encodes an entry of kindDrop, kindForget or kindRestore, which share a layout.
func encodePartitionIDs(kind entryKind, timeMs int64, ids []uint64) []byte {
	dst := appendHeader(make([]byte, 0, entryHeaderBytes+8*len(ids)), kind, timeMs)
	for _, id := range ids {
		dst = binary.BigEndian.AppendUint64(dst, id)
	}
	return dst
}

// entryHeader decodes the header of an entry and returns its kind, time and body.
func entryHeader(data []byte) (kind entryKind, timeMs int64, body []byte, err error) {
	if len(data) < entryHeaderBytes {
		return 0, 0, nil, fmt.Errorf("%w: entry of %d bytes is shorter than its header", errEntryCorrupt, len(data))
	}
	if data[0] != entryVersion {
		return 0, 0, nil, fmt.Errorf("%w: version %d", errEntryVersion, data[0])
	}
	kind = entryKind(data[1])
	if kind < kindAppend || kind > kindRename {
		return 0, 0, nil, fmt.Errorf("%w: kind %d", errEntryVersion, data[1])
	}
	return kind, int64(binary.BigEndian.Uint64(data[2:])), data[entryHeaderBytes:], nil
}

// eachAppend calls fn for every batch in the body of an append entry, where i is the position of the batch in the
// entry. The batches alias body. Their CRCs are not verified again: they were verified on arrival, and the log store
// verifies the checksum of the entry.
func eachAppend(body []byte, fn func(i int, partitionID uint64, b record.Batch) error) error {
	return eachAppendWithRules(body, func(i int, partitionID uint64, b record.Batch, _ Rules) error { return fn(i, partitionID, b) })
}

// eachAppendWithRules is like eachAppend, but also passes the rules of each batch.
func eachAppendWithRules(body []byte, fn func(i int, partitionID uint64, b record.Batch, rules Rules) error) error {
	for i := 0; len(body) > 0; i++ {
		if len(body) < appendItemBytes || i >= maxEntryItems {
			return fmt.Errorf("%w: append item %d is truncated", errEntryCorrupt, i)
		}
		id := binary.BigEndian.Uint64(body)
		word := binary.BigEndian.Uint32(body[8:])
		rules, n := Rules(word>>rulesShift), word&(1<<rulesShift-1)
		body = body[appendItemBytes:]
		if n < record.HeaderBytes || uint64(n) > uint64(len(body)) {
			return fmt.Errorf("%w: append item %d has invalid length %d with %d bytes remaining", errEntryCorrupt, i, n, len(body))
		}
		if err := fn(i, id, record.Batch(body[:n:n]), rules); err != nil {
			return err
		}
		body = body[n:]
	}
	return nil
}

func decodeUploaded(body []byte) ([]uploadedEnd, error) {
	if len(body)%16 != 0 {
		return nil, fmt.Errorf("%w: body of uploaded entry has %d bytes, expected a multiple of 16", errEntryCorrupt, len(body))
	}
	ends := make([]uploadedEnd, 0, len(body)/16)
	for ; len(body) > 0; body = body[16:] {
		ends = append(ends, uploadedEnd{binary.BigEndian.Uint64(body), int64(binary.BigEndian.Uint64(body[8:]))})
	}
	return ends, nil
}

func decodeDrop(body []byte) ([]uint64, error) {
	if len(body)%8 != 0 {
		return nil, fmt.Errorf("%w: body of drop entry has %d bytes, expected a multiple of 8", errEntryCorrupt, len(body))
	}
	ids := make([]uint64, 0, len(body)/8)
	for ; len(body) > 0; body = body[8:] {
		ids = append(ids, binary.BigEndian.Uint64(body))
	}
	return ids, nil
}
