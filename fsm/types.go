package fsm

import (
	"sort"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// NodeState determines whether a node may hold replicas.
type NodeState = metav1.NodeState

// The states of a node. Replicas are moved off a node that is draining or being decommissioned.
const (
	NodeActive          = metav1.NodeState_NODE_STATE_ACTIVE
	NodeDraining        = metav1.NodeState_NODE_STATE_DRAINING
	NodeDecommissioning = metav1.NodeState_NODE_STATE_DECOMMISSIONING
)

// Node is a member of the cluster. It is immutable once it is in a View.
type Node struct {
	ID                string
	Incarnation       string
	MetadataReplicaID string
	Zone              string
	RaftAddr          string
	GossipAddr        string
	// Listeners maps listener names to client addresses. Callers must not modify it.
	Listeners map[string]string
	// Number is the broker id that Kafka clients see, starting at 1. It is 0 below FeatureLevelListeners.
	Number       int32
	FeatureLevel uint32
	State        NodeState
	RegisteredMs int64
	// Cordoned means that an operator keeps leaders off the node. Like State, it outlasts the node's incarnation.
	Cordoned bool
}

// Shard holds the desired replicas of one shard. It is immutable once it is in a View.
type Shard struct {
	Number uint32
	// Replicas are the desired replicas. Callers must not modify them.
	Replicas []*metav1.Replica
	// Version is incremented whenever the set of desired replicas changes.
	Version uint64
	// Initial is the replica that bootstraps the Raft group. It is empty once that replica has started.
	Initial string
}

// Replica returns the desired replica with the given id.
func (s *Shard) Replica(replicaID string) (*metav1.Replica, bool) {
	for _, r := range s.Replicas {
		if r.GetReplicaId() == replicaID {
			return r, true
		}
	}
	return nil, false
}

// Topic is a named set of partitions. It is immutable once it is in a View.
type Topic struct {
	Name string
	UUID [16]byte
	// Config holds the configs that were set explicitly. Callers must not modify it.
	Config    map[string]string
	CreatedMs int64
	// PartitionIDs is indexed by partition number. Callers must not modify it.
	PartitionIDs []uint64
	// CompactionHeld is set if the topic had the compact policy before FeatureLevelMerges, until an operator enables its
	// compaction.
	CompactionHeld bool
	// FirstProducerID is the lowest producer id whose whole history the partitions know. A producer with a lower id may have
	// written to a deleted topic with the same name, or may have expired below FeatureLevelSafeguards.
	FirstProducerID int64
	// Mirror is set if an existing mirror has created the topic, even after the promotion. Callers must not modify it.
	Mirror *metav1.TopicMirror
	// Deletion is set while the topic is in the trash. Name is then its former name.
	Deletion *Deletion
	// RestoreID identifies the topic's last restore from the trash, and is 0 if there was none. A deletion and a restore
	// name the value that their proposer saw, so that a late retry changes nothing.
	RestoreID uint64
	// Erasure is nil unless this is an automatic dead-letter topic, and a client has asked to delete records of its job
	// topic. Callers must not modify it.
	Erasure *metav1.LetterErasure

	recoveredRetentionMs int64 // see View.RetentionPaused
}

// NumPartitions returns how many partitions the topic has.
func (t *Topic) NumPartitions() int { return len(t.PartitionIDs) }

// Partition holds a partition's shard and the manifest of its segments in the object store. It is immutable once it is
// in a View.
type Partition struct {
	ID     uint64
	Shard  uint32
	Number int32
	// LogStart is the log start offset.
	LogStart int64
	// UploadedEnd is the end offset of the last uploaded segment. It never decreases.
	UploadedEnd int64
	// Segments are contiguous and sorted by base offset. All of them end after LogStart. An element may be a page
	// reference that stands for many segments, but the last one never is; see Segment.Sealed.
	Segments []Segment
	// CompactedEnd is the end offset of the last compaction pass, which finished at CompactedMs. Below it, each key has at
	// most one record, and readers must not use the local logs, which still have the removed records.
	CompactedEnd int64
	CompactedMs  int64
	Tombstones   Tombstones
	// MovedMs is when the partition last moved to another shard, or 0.
	MovedMs int64
	// Pinned excludes the partition from the balancer's moves.
	Pinned bool
	// OffsetGaps holds the offsets that recoveries and forced promotions have skipped, here or at a mirror's source.
	// Only the last gap can be pending; see PendingGapEnd.
	OffsetGaps offsetset.Set
	// Expiry is nil unless retention has deleted records above LogStart. Callers must not modify it.
	Expiry *Expiry

	topic        topicKey // see View.TopicOf
	epochOffset  int32    // see View.LeaderEpoch
	promotedEnd  int64    // see View.MirroredEnd
	segmentBytes int64
	trimmedMs    int64 // when LogStart last advanced, if it is inside a page reference
}

// SegmentBytes returns the total size of the partition's segments.
func (p *Partition) SegmentBytes() int64 { return p.segmentBytes }

// NextBase returns the base offset that the next segment must have.
func (p *Partition) NextBase() int64 { return max(p.UploadedEnd, p.LogStart) }

// SegmentIndex returns the index of the first element of Segments that ends after offset, or their number.
func (p *Partition) SegmentIndex(offset int64) int {
	return sort.Search(len(p.Segments), func(i int) bool { return p.Segments[i].EndOffset > offset })
}

// FindSegment returns the segment or the page reference that holds offset.
func (p *Partition) FindSegment(offset int64) (*Segment, bool) {
	i := p.SegmentIndex(offset)
	if i == len(p.Segments) || p.Segments[i].BaseOffset > offset {
		return nil, false
	}
	return &p.Segments[i], true
}

// DeletedTopic is the tombstone of a topic that was deleted permanently. It remains until all shards have purged the
// topic.
type DeletedTopic struct {
	UUID         [16]byte
	Name         string
	PartitionIDs []uint64
	// PendingShards lists the shards that have not purged the topic yet, in ascending order.
	PendingShards []uint32
	DeletedMs     int64
	// Evicted means that the topic was removed from the trash before its window ended, to keep a limit.
	Evicted bool
}

// DroppedObject is an object that is marked for deletion. A CommitSegments command that names it is rejected.
type DroppedObject struct {
	Name      string
	DroppedMs int64
}
