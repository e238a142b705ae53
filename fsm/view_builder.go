package fsm

import (
	"fmt"
	"slices"

	"github.com/benbjohnson/immutable"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/internal/persistent"
)

// viewBuilder builds a View from the items of a snapshot. The caller verifies the result with View.Check.
type viewBuilder struct {
	v            View
	topics       *immutable.SortedMapBuilder[string, *Topic]
	topicsByUUID *immutable.MapBuilder[string, *Topic]
	trash        trash
	partitions   *immutable.MapBuilder[uint64, *Partition]
	deleted      *immutable.SortedMapBuilder[string, *DeletedTopic]
	objects      *immutable.SortedMapBuilder[string, object]
	unused       *immutable.SortedMapBuilder[string, struct{}]
	dropped      *immutable.SortedMapBuilder[string, marker]
	split        *immutable.SortedMapBuilder[string, struct{}]
	released     persistent.SortedMap[uint64, []Reference]
	placements   placements
	access       *access.State
	schemas      *schemas.State
	groupConfigs groupConfigs
	shareGroups  persistent.SortedMap[string, *ShareGroup]

	lastPartition *Partition        // the most recent partition; later items may add segments to it
	names         map[string]string // interned object names and topic keys
}

func newViewBuilder() *viewBuilder {
	return &viewBuilder{
		topics:       immutable.NewSortedMapBuilder[string, *Topic](nil),
		topicsByUUID: immutable.NewMapBuilder[string, *Topic](immutable.NewHasher("")),
		trash:        newTrash(),
		partitions:   immutable.NewMapBuilder[uint64, *Partition](immutable.NewHasher(uint64(0))),
		deleted:      immutable.NewSortedMapBuilder[string, *DeletedTopic](nil),
		objects:      immutable.NewSortedMapBuilder[string, object](nil),
		unused:       immutable.NewSortedMapBuilder[string, struct{}](nil),
		dropped:      immutable.NewSortedMapBuilder[string, marker](nil),
		split:        immutable.NewSortedMapBuilder[string, struct{}](nil),
		released:     persistent.NewSortedMap[uint64, []Reference](),
		placements:   newPlacements(),
		names:        make(map[string]string),
		access:       access.New(),
		schemas:      schemas.New(),
		groupConfigs: newGroupConfigs(),
		shareGroups:  persistent.NewSortedMap[string, *ShareGroup](),
	}
}

func (b *viewBuilder) view() *View {
	v := b.v
	v.topics = persistent.BuildSorted(b.topics)
	v.topicsByUUID = persistent.Build(b.topicsByUUID)
	v.trash = b.trash
	v.partitions = persistent.Build(b.partitions)
	v.deleted = persistent.BuildSorted(b.deleted)
	v.objects = persistent.BuildSorted(b.objects)
	v.unused = persistent.BuildSorted(b.unused)
	v.dropped = persistent.BuildSorted(b.dropped)
	v.split = persistent.BuildSorted(b.split)
	v.released = b.released
	v.sealed = v.countSealed()
	v.access = b.access
	v.schemas = b.schemas
	v.placements = b.placements
	v.journal = journal{origin: new(byte)}
	v.groupConfigs = b.groupConfigs
	v.shareGroups = b.shareGroups
	for number, count := range v.countPartitions() {
		v.layout.shards[number].partitions = count
	}
	return &v
}

func (b *viewBuilder) header(h *metav1.SnapshotHeader) error {
	switch {
	case h.GetVersion() != snapshotVersion:
		return fmt.Errorf("unsupported version %d; expected %d", h.GetVersion(), snapshotVersion)
	case h.GetShards() > MaxShards:
		return fmt.Errorf("shard count %d exceeds the limit of %d", h.GetShards(), MaxShards)
	}
	b.v = View{
		index:           h.GetIndex(),
		backupIndex:     h.GetBackupIndex(),
		clusterID:       h.GetClusterId(),
		clusterName:     h.GetClusterName(),
		objectStore:     h.GetObjectStore(),
		createdMs:       h.GetCreatedMs(),
		featureLevel:    h.GetFeatureLevel(),
		firstProducerID: h.GetFirstProducerId(),
		freshProducerID: h.GetFreshProducerId(),
		nextProducerID:  h.GetNextProducerId(),
		nextPartition:   h.GetNextPartitionId(),
		recoveryID:      h.GetRecoveryId(),
		recoveredFrom:   h.GetRecoveredFrom(),
		outage:          outage{startMs: h.GetOutageStartMs(), endMs: h.GetOutageEndMs()},
		lastNodeNumber:  h.GetLastNodeNumber(),
		shareGeneration: h.GetShareGeneration(),

		securityModeUnknown: h.GetSecurityModeUnknown(),
		commitFloor:         h.GetCommitFloor(),
		floorsSinceIndex:    h.GetFloorsSinceIndex(),
		generations:         newGenerations(h.GetGenerations()),
		layout:              newLayout(h.GetShards()),
		scaling:             Scaling{}.with(h.GetScaling()),
	}
	b.placements.evictedProducerID, b.placements.epochFloor = h.GetEvictedFirstProducerId(), h.GetEpochFloor()
	if h.GetShards() > 0 {
		b.v.shards = make([]*Shard, h.GetShards())
	}
	return nil
}

func (b *viewBuilder) item(item *metav1.SnapshotItem) (err error) {
	switch it := item.GetItem().(type) {
	case *metav1.SnapshotItem_Node:
		return b.node(it.Node)
	case *metav1.SnapshotItem_Shard:
		return b.shard(it.Shard)
	case *metav1.SnapshotItem_Topic:
		return b.topic(it.Topic)
	case *metav1.SnapshotItem_Partition:
		return b.partition(it.Partition)
	case *metav1.SnapshotItem_DeletedTopic:
		return b.deletedTopic(it.DeletedTopic)
	case *metav1.SnapshotItem_Placement:
		b.placements.restore(it.Placement)
		return nil
	case *metav1.SnapshotItem_Layout:
		return b.layout(it.Layout)
	case *metav1.SnapshotItem_Move:
		b.move(it.Move)
		return nil
	case *metav1.SnapshotItem_DroppedObject:
		b.dropped.Set(it.DroppedObject.GetObject(), marker{timeMs: it.DroppedObject.GetDroppedMs(), index: it.DroppedObject.GetIndex()})
		return nil
	case *metav1.SnapshotItem_Object:
		o := it.Object
		b.object(b.intern(o.GetObject()), object{
			bytes: o.GetObjectBytes(), live: o.GetLiveSegments(), sealed: o.GetSealedSegments(), deadSinceMs: o.GetDeadSinceMs(),
			releasedMs: o.GetReleasedMs(), inDoubt: o.GetInDoubt(),
		})
		return nil
	case *metav1.SnapshotItem_ReleasedPage:
		b.releasedPage(it.ReleasedPage)
		return nil
	case *metav1.SnapshotItem_Access:
		b.access, err = b.access.Apply(it.Access)
		return err
	case *metav1.SnapshotItem_Schema:
		b.schemas, err = b.schemas.Restore(it.Schema)
		return err
	case *metav1.SnapshotItem_GroupConfig:
		return b.groupConfig(it.GroupConfig)
	case *metav1.SnapshotItem_Mirror:
		return b.mirror(it.Mirror)
	case *metav1.SnapshotItem_ShareGroup:
		return b.shareGroup(it.ShareGroup)
	default:
		return fmt.Errorf("unknown item type %T", it)
	}
}

func (b *viewBuilder) object(name string, o object) {
	b.objects.Set(name, o)
	if !o.listed() {
		b.unused.Set(name, struct{}{})
	}
	if o.isSplit() {
		b.split.Set(name, struct{}{})
	}
}

func (b *viewBuilder) releasedPage(item *metav1.ReleasedPageItem) {
	id := item.GetReference().GetEntry().GetPartitionId()
	queue, _ := b.released.Get(id)
	ref := Reference{Segment: newReference(item.GetReference()), PartitionID: id, DeletedMs: item.GetDeletedMs(), InDoubt: item.GetInDoubt()}
	b.released = b.released.Set(id, append(queue, ref))
}

func (b *viewBuilder) intern(name string) string {
	if known, ok := b.names[name]; ok {
		return known
	}
	b.names[name] = name
	return name
}

func (b *viewBuilder) node(n *metav1.NodeItem) error {
	b.v.nodes = append(b.v.nodes, &Node{
		ID:                n.GetNodeId(),
		Incarnation:       n.GetIncarnation(),
		MetadataReplicaID: n.GetMetadataReplicaId(),
		Zone:              n.GetZone(),
		RaftAddr:          n.GetRaftAddr(),
		GossipAddr:        n.GetGossipAddr(),
		FeatureLevel:      n.GetFeatureLevel(),
		State:             n.GetState(),
		RegisteredMs:      n.GetRegisteredMs(),
		Cordoned:          n.GetCordoned(),
		Listeners:         listeners(n, n.GetListeners()),
		Number:            n.GetNumber(),
	})
	return nil
}

func (b *viewBuilder) shard(s *metav1.ShardItem) error {
	n := s.GetShard()
	if int64(n) >= int64(len(b.v.shards)) {
		return fmt.Errorf("shard %d is out of range for %d shards", n, len(b.v.shards))
	}
	if b.v.shards[n] != nil {
		return fmt.Errorf("shard %d appears twice", n)
	}
	b.v.shards[n] = &Shard{
		Number: n, Replicas: s.GetReplicas(), Version: s.GetVersion(), Initial: s.GetInitialReplicaId(),
	}
	return nil
}

func (b *viewBuilder) topic(t *metav1.TopicItem) error {
	uuid, r := parseUUID(t.GetUuid())
	if r != nil {
		return r
	}
	b.addTopic(&Topic{
		Name: t.GetName(), UUID: uuid, Config: t.GetConfig(), CreatedMs: t.GetCreatedMs(), PartitionIDs: t.GetPartitionIds(),
		CompactionHeld: t.GetCompactionHeld(), FirstProducerID: t.GetFirstProducerId(), Mirror: t.GetMirror(),
		Deletion: newDeletion(t.GetDeletion()), RestoreID: t.GetRestoreId(), Erasure: t.GetErasure(),
		recoveredRetentionMs: t.GetRecoveredRetentionMs(),
	})
	return nil
}

func (b *viewBuilder) addTopic(t *Topic) {
	if t.Trashed() {
		b.trash.add(t)
	} else {
		b.topics.Set(t.Name, t)
	}
	b.topicsByUUID.Set(string(t.key()), t)
}

func (b *viewBuilder) partition(p *metav1.PartitionItem) error {
	if b.lastPartition == nil || b.lastPartition.ID != p.GetPartitionId() {
		if err := b.newPartition(p); err != nil {
			return err
		}
	}
	b.lastPartition.Segments = slices.Grow(b.lastPartition.Segments, len(p.GetSegments()))
	for _, ref := range p.GetSegments() {
		seg := newSegment(ref.GetObject(), ref.GetEntry())
		if ref.GetPage() != nil {
			seg = newReference(ref)
		}
		if seg.Object = b.intern(seg.Object); seg.SizeBytes > seg.maxBytes() {
			return fmt.Errorf("partition id %d: segment size of %d bytes exceeds the limit of %d bytes",
				p.GetPartitionId(), seg.SizeBytes, seg.maxBytes())
		}
		b.lastPartition.Segments = append(b.lastPartition.Segments, seg)
		b.lastPartition.segmentBytes += int64(seg.SizeBytes)
	}
	return nil
}

func (b *viewBuilder) newPartition(p *metav1.PartitionItem) error {
	if _, ok := b.partitions.Get(p.GetPartitionId()); ok {
		return fmt.Errorf("duplicate partition id %d", p.GetPartitionId())
	}
	if b.partitions.Len() >= MaxTotalPartitions {
		return fmt.Errorf("partition count exceeds the limit of %d", MaxTotalPartitions)
	}
	if p.GetNumber() >= MaxPartitions {
		return fmt.Errorf("partition number %d is out of range", p.GetNumber())
	}
	uuid, r := parseUUID(p.GetTopicUuid())
	if r != nil {
		return r
	}
	gaps, err := offsetset.Decode(p.GetOffsetGaps())
	if err != nil {
		return fmt.Errorf("decode the offset gaps of partition id %d: %w", p.GetPartitionId(), err)
	}
	expiry, err := expiryOf(p.GetExpiry())
	if err != nil {
		return fmt.Errorf("decode the expired offsets of partition id %d: %w", p.GetPartitionId(), err)
	}
	b.lastPartition = &Partition{
		ID:           p.GetPartitionId(),
		Shard:        p.GetShard(),
		Number:       int32(p.GetNumber()),
		LogStart:     p.GetLogStartOffset(),
		UploadedEnd:  p.GetUploadedEndOffset(),
		CompactedEnd: p.GetCompactedEndOffset(),
		CompactedMs:  p.GetCompactedMs(),
		Tombstones:   Tombstones{End: p.GetTombstonesEndOffset(), SinceMs: p.GetTombstonesSinceMs(), Expired: p.GetTombstonesExpired()},
		MovedMs:      p.GetMovedMs(),
		Pinned:       p.GetPinned(),
		OffsetGaps:   gaps,
		Expiry:       expiry,
		topic:        topicKey(b.intern(string(uuid[:]))),
		epochOffset:  p.GetEpochOffset(),
		promotedEnd:  p.GetPromotedEndOffset(),
		trimmedMs:    p.GetTrimmedMs(),
	}
	b.partitions.Set(b.lastPartition.ID, b.lastPartition)
	return nil
}

func (b *viewBuilder) deletedTopic(t *metav1.DeletedTopicItem) error {
	uuid, r := parseUUID(t.GetUuid())
	if r != nil {
		return r
	}
	b.deleted.Set(string(uuid[:]), &DeletedTopic{
		UUID:          uuid,
		Name:          t.GetName(),
		PartitionIDs:  t.GetPartitionIds(),
		PendingShards: t.GetPendingShards(),
		DeletedMs:     t.GetDeletedMs(),
		Evicted:       t.GetEvicted(),
	})
	return nil
}
