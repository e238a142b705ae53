package fsm

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// The format is described in docs/internals/format/metadata-snapshot.md.
const (
	snapshotMagic   = "SHMETAD"
	snapshotVersion = 1
	// snapshotPrefixBytes is the length of the magic number and the version.
	snapshotPrefixBytes = len(snapshotMagic) + 1
	// maxItemBytes limits the size of one message.
	maxItemBytes = 4 << 20
	// maxItemSegments limits the number of segments in one message. A partition with more segments is split over
	// several messages.
	maxItemSegments = 1000
	// snapshotWindowBytes limits the decompressor's memory.
	snapshotWindowBytes = 1 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// WriteSnapshot streams a view to w. It may run concurrently with State.Apply.
func WriteSnapshot(v *View, w io.Writer) error {
	return writeFramed(w, snapshotMagic, func(sw *snapshotWriter) { sw.view(v) })
}

// writeFramed writes the prefix of a snapshot or a schema backup, and compresses the messages that write adds.
func writeFramed(w io.Writer, magic string, write func(*snapshotWriter)) error {
	prefix := append([]byte(magic), snapshotVersion)
	if _, err := w.Write(prefix); err != nil {
		return err
	}
	z, err := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(snapshotWindowBytes))
	if err != nil {
		return fmt.Errorf("compress: %w", err)
	}
	sw := &snapshotWriter{w: z, crc: crc32.Checksum(prefix, castagnoli)}
	write(sw)
	return cmp.Or(sw.err, z.Close()) // Report the first error.
}

type snapshotWriter struct {
	w     io.Writer
	crc   uint32
	items uint64
	buf   []byte
	err   error // the first error; nothing is written after it
}

func (sw *snapshotWriter) write(b []byte) {
	if sw.err == nil {
		sw.crc = crc32.Update(sw.crc, castagnoli, b)
		_, sw.err = sw.w.Write(b)
	}
}

func (sw *snapshotWriter) message(m proto.Message) {
	if sw.err != nil {
		return
	}
	buf, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(append(sw.buf[:0], 0, 0, 0, 0), m)
	n := len(buf) - 4
	if err == nil && n > maxItemBytes {
		err = fmt.Errorf("snapshot item has %d bytes; the limit is %d", n, maxItemBytes)
	}
	if err != nil {
		sw.err = err
		return
	}
	sw.buf = buf
	binary.BigEndian.PutUint32(buf, uint32(n))
	sw.items++
	sw.write(buf)
}

func (sw *snapshotWriter) end() {
	tail := make([]byte, 4, 16)
	sw.write(binary.BigEndian.AppendUint64(tail, sw.items))
	sw.write(binary.BigEndian.AppendUint32(nil, sw.crc))
}

func (sw *snapshotWriter) view(v *View) {
	sw.header(v)
	sw.nodes(v)
	sw.shards(v)
	sw.layout(v)
	sw.topics(v)
	sw.deletedTopics(v)
	sw.placements(v)
	sw.objects(v)
	for _, c := range v.access.Changes() {
		sw.message(&metav1.SnapshotItem{Item: &metav1.SnapshotItem_Access{Access: c}})
	}
	sw.groupConfigs(v)
	for item := range v.schemas.Items() {
		sw.message(&metav1.SnapshotItem{Item: &metav1.SnapshotItem_Schema{Schema: item}})
	}
	sw.mirrors(v)
	sw.shareGroups(v)
	sw.end()
}

func (sw *snapshotWriter) header(v *View) {
	sw.message(&metav1.SnapshotHeader{
		Version:         snapshotVersion,
		ClusterId:       v.clusterID,
		ClusterName:     v.clusterName,
		Shards:          v.NumShards(),
		ObjectStore:     v.objectStore,
		FeatureLevel:    v.featureLevel,
		FirstProducerId: v.firstProducerID,
		NextProducerId:  v.nextProducerID,
		NextPartitionId: v.nextPartition,
		CreatedMs:       v.createdMs,
		Index:           v.index,
		BackupIndex:     v.backupIndex,
		RecoveryId:      v.recoveryID,
		RecoveredFrom:   v.recoveredFrom,
		LastNodeNumber:  v.lastNodeNumber,
		ShareGeneration: v.shareGeneration,

		SecurityModeUnknown: v.securityModeUnknown,
		Scaling:             v.scaling.proto(),

		FreshProducerId:        v.freshProducerID,
		EvictedFirstProducerId: v.placements.evictedProducerID,

		CommitFloor:      v.commitFloor,
		FloorsSinceIndex: v.floorsSinceIndex,
		EpochFloor:       v.placements.epochFloor,
		Generations:      v.generations.proto(),

		OutageStartMs: v.outage.startMs,
		OutageEndMs:   v.outage.endMs,
	})
}

func (sw *snapshotWriter) nodes(v *View) {
	for _, n := range v.nodes {
		sw.message(&metav1.SnapshotItem{Item: &metav1.SnapshotItem_Node{Node: &metav1.NodeItem{
			NodeId:            n.ID,
			Incarnation:       n.Incarnation,
			MetadataReplicaId: n.MetadataReplicaID,
			Zone:              n.Zone,
			RaftAddr:          n.RaftAddr,
			GrpcAddr:          n.Listeners[ListenerGRPC],
			HttpAddr:          n.Listeners[ListenerHTTP],
			Listeners:         otherListeners(n.Listeners),
			Cordoned:          n.Cordoned,
			Number:            n.Number,
			GossipAddr:        n.GossipAddr,
			FeatureLevel:      n.FeatureLevel,
			State:             n.State,
			RegisteredMs:      n.RegisteredMs,
		}}})
	}
}

func (sw *snapshotWriter) shards(v *View) {
	for _, s := range v.Shards() {
		sw.message(&metav1.SnapshotItem{Item: &metav1.SnapshotItem_Shard{Shard: &metav1.ShardItem{
			Shard: s.Number, Replicas: s.Replicas, Version: s.Version, InitialReplicaId: s.Initial,
		}}})
	}
}

func (sw *snapshotWriter) layout(v *View) {
	if v.featureLevel < FeatureLevelMoves {
		return // The layout is the initial one, and older releases reject the item.
	}
	sw.message(&metav1.SnapshotItem{Item: &metav1.SnapshotItem_Layout{Layout: v.layoutItem()}})
	for _, mv := range slices.Concat(v.moves.open, v.moves.closed) {
		sw.message(&metav1.SnapshotItem{Item: &metav1.SnapshotItem_Move{Move: mv.item()}})
	}
}

func (sw *snapshotWriter) topics(v *View) {
	for t := range v.StoredTopics() {
		sw.message(&metav1.SnapshotItem{Item: &metav1.SnapshotItem_Topic{Topic: &metav1.TopicItem{
			Name: t.Name, Uuid: t.UUID[:], Config: t.Config, CreatedMs: t.CreatedMs, PartitionIds: t.PartitionIDs,
			CompactionHeld: t.CompactionHeld, FirstProducerId: t.FirstProducerID, Mirror: t.Mirror,
			Deletion: t.Deletion.proto(), RestoreId: t.RestoreID, Erasure: t.Erasure, RecoveredRetentionMs: t.recoveredRetentionMs,
		}}})
		for _, id := range t.PartitionIDs {
			if sw.err != nil {
				return // Stop early, because there may be a million partitions.
			}
			p, _ := v.Partition(id)
			sw.partition(p)
		}
	}
}

func (sw *snapshotWriter) partition(p *Partition) {
	item := &metav1.PartitionItem{
		PartitionId:       p.ID,
		Shard:             p.Shard,
		TopicUuid:         []byte(p.topic),
		Number:            uint32(p.Number),
		LogStartOffset:    p.LogStart,
		UploadedEndOffset: p.UploadedEnd,

		CompactedEndOffset:  p.CompactedEnd,
		CompactedMs:         p.CompactedMs,
		TombstonesEndOffset: p.Tombstones.End,
		TombstonesSinceMs:   p.Tombstones.SinceMs,
		TombstonesExpired:   p.Tombstones.Expired,

		EpochOffset: p.epochOffset,
		MovedMs:     p.MovedMs,
		Pinned:      p.Pinned,

		PromotedEndOffset: p.promotedEnd,
		TrimmedMs:         p.trimmedMs,
		OffsetGaps:        p.OffsetGaps.Encode(),
		Expiry:            p.Expiry.proto(),
	}
	rest := p.Segments
	for {
		n := min(len(rest), maxItemSegments)
		for i := range n {
			ref := rest[i].Ref(p.ID)
			if rest[i].Transactions.Abandoned {
				ref.GetEntry().GetTransactions().Abandoned = true
			}
			item.Segments = append(item.Segments, ref)
		}
		rest = rest[n:]
		sw.message(&metav1.SnapshotItem{Item: &metav1.SnapshotItem_Partition{Partition: item}})
		if len(rest) == 0 {
			return
		}
		item = &metav1.PartitionItem{PartitionId: p.ID}
	}
}

func (sw *snapshotWriter) deletedTopics(v *View) {
	for _, t := range v.DeletedTopics() {
		sw.message(&metav1.SnapshotItem{Item: &metav1.SnapshotItem_DeletedTopic{DeletedTopic: &metav1.DeletedTopicItem{
			Uuid: t.UUID[:], Name: t.Name, PartitionIds: t.PartitionIDs, PendingShards: t.PendingShards, DeletedMs: t.DeletedMs,
			Evicted: t.Evicted,
		}}})
	}
}

func (sw *snapshotWriter) placements(v *View) {
	for p := range v.placements.all() {
		sw.message(&metav1.SnapshotItem{Item: &metav1.SnapshotItem_Placement{Placement: p.item()}})
	}
}

func (sw *snapshotWriter) objects(v *View) {
	for name, o := range v.objects.All() {
		sw.message(&metav1.SnapshotItem{Item: &metav1.SnapshotItem_Object{Object: &metav1.ObjectItem{
			Object: name, ObjectBytes: o.bytes, LiveSegments: o.live, DeadSinceMs: o.deadSinceMs, InDoubt: o.inDoubt,
			SealedSegments: o.sealed, ReleasedMs: o.releasedMs,
		}}})
	}
	for queue := range v.ReleaseQueues() {
		for i := range queue {
			sw.message(&metav1.SnapshotItem{Item: &metav1.SnapshotItem_ReleasedPage{ReleasedPage: &metav1.ReleasedPageItem{
				Reference: queue[i].Ref(queue[i].PartitionID), DeletedMs: queue[i].DeletedMs, InDoubt: queue[i].InDoubt,
			}}})
		}
	}
	for name, d := range v.dropped.All() {
		sw.message(&metav1.SnapshotItem{Item: &metav1.SnapshotItem_DroppedObject{DroppedObject: &metav1.DroppedObjectItem{
			Object: name, DroppedMs: d.timeMs, Index: d.index,
		}}})
	}
}
