package shard

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math"
	"slices"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// A shard snapshot (docs/internals/format/shard-snapshot.md) consists of the magic string followed by frames. Each
// frame holds one ShardSnapshotItem:
//
//	+----------------+-------------------+------------------+
//	| length, uint32 | item (protobuf)   | CRC32C, uint32   |   big endian; the CRC covers the item
//	+----------------+-------------------+------------------+
//
// The first item is the header. The state ends with an end item, which holds the number of items before it. The log
// index of the replica that took the snapshot may follow, terminated by a second end item.
const (
	snapshotMagic    = "SHSHARD\x01"
	snapshotVersion  = 1
	maxSnapshotFrame = 64 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var (
	// ErrSnapshotCorrupt means that a snapshot is corrupt or inconsistent.
	ErrSnapshotCorrupt = errors.New("shard snapshot is corrupt")
	// ErrSnapshotVersion means that a snapshot has a format that this version cannot read.
	ErrSnapshotVersion = errors.New("shard snapshot has an unknown version")
)

// errNotPinned means that a snapshot was persisted outside a checkpoint, so its pending batches were not pinned.
var errNotPinned = errors.New("batches are neither uploaded nor pinned")

// snapshot is a copy of the state. It refers to the pinned batches without copying them.
type snapshot struct {
	index      uint64 // last applied Raft index
	header     *metav1.ShardSnapshotHeader
	partitions []*metav1.ShardPartition
	producers  []producerState
	hosted     []*metav1.ShardSnapshotItem // the items of the hosted state machines, and then those of fences and moves
	dropped    map[uint64]int64
	pinned     map[uint64]memRun
	log        *savedIndex // nil if the replica has no id
	// beforeWrite waits for pending batches to be uploaded, or pins them. If it fails, the snapshot is not written. It
	// may be nil.
	beforeWrite func(*snapshot) error
}

var _ raft.FSMSnapshot = (*snapshot)(nil)

func (s *state) header(shard uint32) *metav1.ShardSnapshotHeader {
	return &metav1.ShardSnapshotHeader{
		Version: snapshotVersion, Shard: shard, TimeMs: s.timeMs, RecoveryId: s.recoveryID, GroupsIndex: s.groupsIndex,
		TransactionalOffsetsIndex: s.transactionalOffsetsIndex,
	}
}

func newSnapshot(shard uint32, index uint64, s *state) *snapshot {
	sn := &snapshot{
		index:   index,
		header:  s.header(shard),
		hosted:  slices.Concat(s.hostedItems(nil), s.fences.items(math.MinInt64), s.slotItems(), s.transferItems()),
		dropped: maps.Clone(s.dropped),
		pinned:  make(map[uint64]memRun),
	}
	for _, id := range slices.Sorted(maps.Keys(s.partitions)) {
		p := s.partitions[id]
		sn.partitions = append(sn.partitions, &metav1.ShardPartition{
			PartitionId: id, NextOffset: p.next, UploadedEndOffset: p.uploaded, Transactions: p.txns.proto(), Custody: p.custody.proto(),
			ForgottenProducers: s.producers.forgotten[id].proto(), RenameIndex: p.renameIndex,
		})
	}
	sn.producers = s.producers.clone(func(producerKey) bool { return true })
	return sn
}

// refresh advances the snapshot's uploaded ends to their values in a later state, and keeps references to the pinned
// batches that the snapshot still needs. It returns the approximate size of the snapshot's batches that are not
// uploaded yet.
//
// Advancing an uploaded end is safe, because the entry that advanced it follows the snapshot in the log, and applying
// that entry again has no effect. A partition that was dropped or restarted by a move after the snapshot counts as fully
// uploaded, because its batches are no longer needed.
func (sn *snapshot) refresh(later *state, pinned map[uint64]memRun) (pending int64) {
	clear(sn.pinned)
	for _, p := range sn.partitions {
		current := later.partitions[p.GetPartitionId()]
		if current == nil || current.restartedAt > sn.index || current.uploaded >= p.GetNextOffset() {
			p.UploadedEndOffset = p.GetNextOffset()
			continue
		}
		p.UploadedEndOffset = current.uploaded
		if run, ok := pinned[p.GetPartitionId()].from(current.uploaded); ok {
			sn.pinned[p.GetPartitionId()], p.UploadedEndOffset = run, run[0].base
		}
		for _, run := range current.pending {
			if part := min(run.end, p.GetNextOffset()) - run.base; part > 0 { // the last run may include batches newer than the snapshot
				pending += max(run.bytes*part/(run.end-run.base), 1)
			}
		}
	}
	return pending
}

// checkComplete returns an error unless the snapshot includes every batch that is not uploaded.
func (sn *snapshot) checkComplete() error {
	for _, p := range sn.partitions {
		if id := p.GetPartitionId(); sn.pinned[id].end(p.GetUploadedEndOffset()) != p.GetNextOffset() {
			return fmt.Errorf("shard %d, partition id %d, offsets %d to %d: %w",
				sn.header.GetShard(), id, p.GetUploadedEndOffset(), p.GetNextOffset(), errNotPinned)
		}
	}
	return nil
}

// Persist writes the snapshot; Raft calls it outside of the FSM's goroutine.
func (sn *snapshot) Persist(sink raft.SnapshotSink) error {
	if sn.beforeWrite != nil {
		if err := sn.beforeWrite(sn); err != nil {
			return errors.Join(err, sink.Cancel())
		}
	}
	err := sn.checkComplete()
	if err == nil {
		err = sn.write(sink)
	}
	if err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot. The snapshot holds no resources other than memory.
func (sn *snapshot) Release() {}

func (sn *snapshot) write(w io.Writer) error {
	fw := &frameWriter{w: bufio.NewWriterSize(w, 1<<20)}
	if _, err := fw.w.WriteString(snapshotMagic); err != nil {
		return err
	}
	fw.put(&metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_Header{Header: sn.header}})
	for _, p := range sn.partitions {
		fw.put(&metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_Partition{Partition: p}})
	}
	for i := range sn.producers {
		fw.put(&metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_Producer{Producer: producerItem(&sn.producers[i])}})
	}
	for _, item := range sn.hosted {
		fw.put(item)
	}
	for _, id := range slices.Sorted(maps.Keys(sn.dropped)) {
		fw.put(&metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_DroppedPartition{DroppedPartition: &metav1.ShardDroppedPartition{
			PartitionId: id, TimeMs: sn.dropped[id],
		}}})
	}
	for _, id := range slices.Sorted(maps.Keys(sn.pinned)) {
		for _, m := range sn.pinned[id] {
			fw.put(&metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_Batch{Batch: &metav1.ShardBatch{
				PartitionId: id, BaseOffset: m.base, RecordBatch: m.data,
			}}})
		}
	}
	fw.end()
	if sn.log != nil {
		sn.log.write(fw)
	}
	if fw.err != nil {
		return fw.err
	}
	return fw.w.Flush()
}

func producerItem(p *producerState) *metav1.ShardProducer {
	item := &metav1.ShardProducer{
		PartitionId: p.key.partitionID, ProducerId: p.key.producerID, Epoch: int32(p.epoch), TimeMs: p.timeMs,
		FirstSequence: p.firstSequence, Tracked: p.tracked,
	}
	for _, b := range p.batches {
		item.Batches = append(item.Batches, &metav1.ShardProducerBatch{
			BaseSequence: b.baseSequence, Records: b.records, BaseOffset: b.baseOffset, MaxTimestampMs: b.maxTimestampMs,
		})
	}
	return item
}

// frameWriter writes frames and keeps the first error.
type frameWriter struct {
	w     *bufio.Writer
	buf   []byte
	items uint64
	err   error
}

// end writes an end item, which holds the number of items before it.
func (fw *frameWriter) end() {
	fw.put(&metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_End{End: &metav1.ShardSnapshotEnd{Items: fw.items}}})
}

func (fw *frameWriter) put(item *metav1.ShardSnapshotItem) {
	if fw.err != nil {
		return
	}
	buf, err := proto.MarshalOptions{}.MarshalAppend(append(fw.buf[:0], 0, 0, 0, 0), item)
	if err != nil {
		fw.err = err
		return
	}
	if len(buf)-4 > maxSnapshotFrame {
		fw.err = fmt.Errorf("snapshot item %d has %d bytes, which exceeds the limit of %d", fw.items, len(buf)-4, maxSnapshotFrame)
		return
	}
	binary.BigEndian.PutUint32(buf, uint32(len(buf)-4))
	buf = binary.BigEndian.AppendUint32(buf, crc32.Checksum(buf[4:], castagnoli))
	fw.buf = buf
	fw.items++
	_, fw.err = fw.w.Write(buf)
}
