package shard

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/shard/txn"
	"github.com/streamhouse/streamhouse/storage/record"
)

// readSnapshot reads a snapshot of this shard.
func readSnapshot(r io.Reader, shard uint32) (*decodedSnapshot, error) {
	br := bufio.NewReaderSize(r, 1<<20)
	magic := make([]byte, len(snapshotMagic))
	if _, err := io.ReadFull(br, magic); err != nil || string(magic) != snapshotMagic {
		return nil, fmt.Errorf("%w: bad magic", ErrSnapshotCorrupt)
	}
	rs := newRestorer(shard)
	err := rs.read(br, rs.add)
	if err == nil {
		err = rs.finish()
	}
	if errors.Is(err, ErrSnapshotVersion) {
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSnapshotCorrupt, err)
	}
	if rs.read(br, rs.addLog) != nil {
		rs.log = nil // the log index is optional: it may be absent or in a newer format
	}
	return &rs.decodedSnapshot, nil
}

// read passes each item to add, up to and including the next end item.
func (rs *restorer) read(br *bufio.Reader, add func(*metav1.ShardSnapshotItem) error) error {
	for rs.ended = false; !rs.ended; rs.items++ {
		item, err := readFrame(br)
		if err == nil {
			err = add(item)
		}
		if err != nil {
			return fmt.Errorf("item %d: %w", rs.items, err)
		}
	}
	return nil
}

func readFrame(br *bufio.Reader) (*metav1.ShardSnapshotItem, error) {
	var word [4]byte
	if _, err := io.ReadFull(br, word[:]); err != nil {
		return nil, fmt.Errorf("truncated frame: %w", err)
	}
	n := binary.BigEndian.Uint32(word[:])
	if n > maxSnapshotFrame {
		return nil, fmt.Errorf("frame of %d bytes exceeds the limit of %d bytes", n, maxSnapshotFrame)
	}
	buf, err := readExactly(br, int(n)+4)
	if err != nil {
		return nil, fmt.Errorf("truncated frame: %w", err)
	}
	if crc32.Checksum(buf[:n], castagnoli) != binary.BigEndian.Uint32(buf[n:]) {
		return nil, errors.New("checksum mismatch")
	}
	item := &metav1.ShardSnapshotItem{}
	if err := proto.Unmarshal(buf[:n], item); err != nil {
		return nil, err
	}
	return item, nil
}

// readExactly reads n bytes. It grows the buffer in steps, so that a corrupt length cannot cause a large allocation.
func readExactly(r io.Reader, n int) ([]byte, error) {
	const step = 1 << 20
	buf := make([]byte, 0, min(n, step))
	for len(buf) < n {
		k := min(n-len(buf), step)
		buf = slices.Grow(buf, k)
		part := buf[len(buf) : len(buf)+k]
		if _, err := io.ReadFull(r, part); err != nil {
			return nil, err
		}
		buf = buf[:len(buf)+k]
	}
	return buf, nil
}

// decodedSnapshot holds the state, pinned batches and log index that were read from a snapshot.
type decodedSnapshot struct {
	state  *state
	pinned map[uint64]memRun
	log    *savedIndex // nil if the snapshot has no log index
}

// restorer builds the contents of a snapshot from its items.
type restorer struct {
	decodedSnapshot

	shard     uint32
	items     uint64
	hasHeader bool
	ended     bool
}

func newRestorer(shard uint32) *restorer {
	return &restorer{shard: shard, decodedSnapshot: decodedSnapshot{state: newState(), pinned: make(map[uint64]memRun)}}
}

func (rs *restorer) add(item *metav1.ShardSnapshotItem) error {
	if h := item.GetHeader(); h != nil {
		if h.GetVersion() != snapshotVersion {
			return fmt.Errorf("%w: got %d, expected %d", ErrSnapshotVersion, h.GetVersion(), snapshotVersion)
		}
		if rs.hasHeader {
			return errors.New("duplicate snapshot header")
		}
		if h.GetShard() != rs.shard {
			return fmt.Errorf("snapshot is for shard %d, expected %d", h.GetShard(), rs.shard)
		}
		rs.hasHeader = true
		rs.state.timeMs = h.GetTimeMs()
		rs.state.recoveryID = h.GetRecoveryId()
		rs.state.groupsIndex = h.GetGroupsIndex()
		rs.state.transactionalOffsetsIndex = h.GetTransactionalOffsetsIndex()
		return nil
	}
	if !rs.hasHeader {
		return errors.New("missing header")
	}
	for _, m := range rs.state.machines {
		if added, err := m.Restore(item); added || err != nil {
			return err
		}
	}
	switch it := item.GetItem().(type) {
	case *metav1.ShardSnapshotItem_Partition:
		p, err := partitionFromProto(it.Partition)
		if err != nil {
			return err
		}
		rs.state.addPartition(it.Partition.GetPartitionId(), p)
		return rs.state.producers.restoreForgotten(it.Partition)
	case *metav1.ShardSnapshotItem_Producer:
		return rs.addProducer(it.Producer)
	case *metav1.ShardSnapshotItem_Fence:
		rs.state.fences.raise(txn.RefFromProto(it.Fence.GetTransaction()), it.Fence.GetTimeMs())
	case *metav1.ShardSnapshotItem_Slot:
		return rs.state.restoreSlot(it.Slot)
	case *metav1.ShardSnapshotItem_Transfer:
		return rs.state.restoreTransfer(it.Transfer)
	case *metav1.ShardSnapshotItem_DroppedPartition:
		rs.state.dropped[it.DroppedPartition.GetPartitionId()] = it.DroppedPartition.GetTimeMs()
	case *metav1.ShardSnapshotItem_Batch:
		return rs.addBatch(it.Batch)
	case *metav1.ShardSnapshotItem_End:
		return rs.end(it.End)
	default:
		return errors.New("unknown item")
	}
	return nil
}

func (rs *restorer) end(item *metav1.ShardSnapshotEnd) error {
	if item.GetItems() != rs.items {
		return fmt.Errorf("read %d items, but the end item reports %d", rs.items, item.GetItems())
	}
	rs.ended = true
	return nil
}

func (rs *restorer) addProducer(item *metav1.ShardProducer) error {
	p := &producerState{
		key:           producerKey{item.GetPartitionId(), item.GetProducerId()},
		epoch:         int16(item.GetEpoch()),
		timeMs:        item.GetTimeMs(),
		firstSequence: item.GetFirstSequence(),
		tracked:       item.GetTracked(),
	}
	for _, b := range item.GetBatches() {
		p.batches = append(p.batches, producerBatch{p.epoch, b.GetBaseSequence(), b.GetRecords(), b.GetBaseOffset(), b.GetMaxTimestampMs()})
	}
	if len(p.batches) == 0 || len(p.batches) > rememberedBatches {
		return fmt.Errorf("producer %d: invalid batch count %d: must be between 1 and %d", p.key.producerID, len(p.batches), rememberedBatches)
	}
	if rs.state.producers.byKey[p.key] != nil {
		return fmt.Errorf("producer %d appears twice", p.key.producerID)
	}
	rs.state.producers.restore(p)
	return nil
}

func (rs *restorer) addBatch(item *metav1.ShardBatch) error {
	b, rest, err := record.Parse(item.GetRecordBatch())
	if err != nil {
		return err
	}
	p := rs.state.partitions[item.GetPartitionId()]
	if p == nil {
		return fmt.Errorf("batch belongs to unknown partition id %d", item.GetPartitionId())
	}
	if len(rest) > 0 {
		return fmt.Errorf("batch of partition id %d has %d trailing bytes", item.GetPartitionId(), len(rest))
	}
	run := rs.pinned[item.GetPartitionId()]
	want := run.end(p.uploaded)
	m := memBatch{base: item.GetBaseOffset(), data: b}
	if m.base != want || m.next() > p.next {
		return fmt.Errorf("batch of partition id %d starts at offset %d; it must start at %d and end within the partition", item.GetPartitionId(), m.base, want)
	}
	rs.pinned[item.GetPartitionId()] = append(run, m)
	p.addPending(pendingRun{base: m.base, end: m.next(), bytes: int64(len(b)), sinceMs: rs.state.timeMs})
	rs.state.pendingBytes += int64(len(b))
	return nil
}

// finish verifies that the snapshot includes all pending batches of every partition.
func (rs *restorer) finish() error {
	for id, p := range rs.state.partitions {
		if end := rs.pinned[id].end(p.uploaded); end != p.next {
			return fmt.Errorf("partition id %d ends at offset %d, but its batches end at %d", id, p.next, end)
		}
	}
	return nil
}
