package fsm

import (
	"iter"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/internal/persistent"
)

// View is the state as of one log index. It is immutable and safe for concurrent use. Holding a View retains only the
// memory that later changes have replaced.
type View struct {
	index           uint64
	backupIndex     uint64
	clusterID       string
	clusterName     string
	objectStore     string
	createdMs       int64
	featureLevel    uint32
	firstProducerID int64
	freshProducerID int64
	nextProducerID  int64
	nextPartition   uint64
	recoveryID      string
	recoveredFrom   string
	outage          outage
	lastNodeNumber  int32
	// securityModeUnknown is set between a recovery and WithInitialMode, if the feature level wrongly suggests that the
	// metadata has a security mode.
	securityModeUnknown bool

	nodes  []*Node  // sorted by id
	shards []*Shard // by number; nil if the shard is retired or not created yet

	layout  layout
	moves   moves
	scaling Scaling

	topics       persistent.SortedMap[string, *Topic] // the live topics, by name
	topicsByUUID persistent.Map[string, *Topic]       // the live and the trashed topics
	trash        trash
	partitions   persistent.Map[uint64, *Partition]
	deleted      persistent.SortedMap[string, *DeletedTopic] // by UUID
	placements   placements
	journal      journal

	objects persistent.SortedMap[string, object]
	unused  persistent.SortedMap[string, struct{}] // objects without live segments
	dropped persistent.SortedMap[string, marker]   // objects marked for deletion
	split   persistent.SortedMap[string, struct{}] // see SplitObjects
	// released holds the release queue of each partition id.
	released persistent.SortedMap[uint64, []Reference]
	sealed   SealedTotals
	// commitFloor is the highest index of a marker that was removed. floorsSinceIndex is the index of the switch to
	// FeatureLevelFloors, and stands in for the indexes of older markers. A recovery starts a new log, and resets both.
	commitFloor, floorsSinceIndex uint64
	generations                   Generations

	access  *access.State
	schemas *schemas.State

	groupConfigs    groupConfigs
	shareGroups     persistent.SortedMap[string, *ShareGroup]
	shareGeneration uint64

	mirrors []*Mirror // sorted by name
}

func emptyView() *View {
	v := newViewBuilder().view()
	v.nextProducerID, v.nextPartition = 1, 1
	return v
}

// Index returns the log index of the last applied command.
func (v *View) Index() uint64 { return v.index }

// ClusterID returns the cluster id, or "" until InitCluster is applied.
func (v *View) ClusterID() string { return v.clusterID }

// ClusterName returns the name that the cluster was initialized with.
func (v *View) ClusterName() string { return v.clusterName }

// ObjectStore returns the URL of the cluster's object store.
func (v *View) ObjectStore() string { return v.objectStore }

// CreatedMs returns the time at which the cluster was initialized.
func (v *View) CreatedMs() int64 { return v.createdMs }

// FeatureLevel returns the cluster's active feature level, which every node supports.
func (v *View) FeatureLevel() uint32 { return v.featureLevel }

// Access returns the users, ACLs and quotas. It returns the same pointer for as long as they do not change.
func (v *View) Access() *access.State { return v.access }

// WithoutPasswords returns a copy of the view without password hashes. The copy is safe to write to the object store.
func (v *View) WithoutPasswords() *View {
	out := *v
	out.access = v.access.WithoutPasswords()
	return &out
}

// NextProducerID returns the lowest producer id that has not been allocated.
func (v *View) NextProducerID() int64 { return v.nextProducerID }

// FirstProducerID returns the first producer id after the most recent recovery, or 0 if the cluster was never
// recovered. The sequence state of producers with lower ids is lost, although their records may have survived.
func (v *View) FirstProducerID() int64 { return v.firstProducerID }

// RecoveryID returns the ULID of the most recent recovery from the object store, or "" if there was none.
func (v *View) RecoveryID() string { return v.recoveryID }

// RecoveredFrom returns the name of the newest metadata backup at the time of the recovery, or "" if there was none.
func (v *View) RecoveredFrom() string { return v.recoveredFrom }

// NumShards returns how many shard numbers have been used, including those of retired shards; see ShardNumbers. It is 0
// until InitCluster is applied.
func (v *View) NumShards() uint32 { return uint32(len(v.shards)) }

// Node returns a node by its id.
func (v *View) Node(id string) (*Node, bool) {
	i, ok := v.nodeIndex(id)
	if !ok {
		return nil, false
	}
	return v.nodes[i], true
}

func (v *View) nodeIndex(id string) (int, bool) {
	return slices.BinarySearchFunc(v.nodes, id, func(n *Node, id string) int { return strings.Compare(n.ID, id) })
}

// Nodes returns all nodes, sorted by id. The caller owns the slice.
func (v *View) Nodes() []*Node { return slices.Clone(v.nodes) }

// Shard returns a shard, or false if it is retired or has not been created.
func (v *View) Shard(number uint32) (*Shard, bool) {
	if int64(number) >= int64(len(v.shards)) || v.shards[number] == nil {
		return nil, false
	}
	return v.shards[number], true
}

// Shards returns the shards that have been created and are not retired, sorted by number. The caller owns the slice.
func (v *View) Shards() []*Shard {
	all := make([]*Shard, 0, len(v.shards))
	for _, s := range v.shards {
		if s != nil {
			all = append(all, s)
		}
	}
	return all
}

// DroppedObjects iterates over the objects that are marked for deletion, in order of their names.
func (v *View) DroppedObjects() iter.Seq[DroppedObject] {
	return func(yield func(DroppedObject) bool) {
		for name, d := range v.dropped.All() {
			if !yield(DroppedObject{Name: name, DroppedMs: d.timeMs}) {
				return
			}
		}
	}
}

// NumDroppedObjects returns the number of objects that are marked for deletion.
func (v *View) NumDroppedObjects() int { return v.dropped.Len() }

// NumObjects estimates the number of objects in the bucket. It is too high if some are partly sealed.
func (v *View) NumObjects() int64 {
	return int64(v.objects.Len()+v.dropped.Len()) + v.sealed.Usage.Objects()
}

// ListedObjects iterates over the objects and pages that the manifest refers to from memory, in order of their names.
func (v *View) ListedObjects() iter.Seq[string] {
	return func(yield func(string) bool) {
		for name, o := range v.objects.All() {
			if o.live > 0 && !IsLost(name) && !yield(name) {
				return
			}
		}
	}
}

// UnusedObjects iterates over the objects that have no live segments and are not yet marked for deletion.
func (v *View) UnusedObjects() iter.Seq[string] {
	return func(yield func(string) bool) {
		for name := range v.unused.All() {
			if !yield(name) {
				return
			}
		}
	}
}

// ObjectKnown reports whether an object is listed in the manifest, unused, or marked for deletion. An object is
// unknown while all its segments are sealed; see MayBeSealed.
func (v *View) ObjectKnown(name string) bool {
	if _, ok := v.objects.Get(name); ok {
		return true
	}
	_, ok := v.dropped.Get(name)
	return ok
}

// ObjectDropped reports whether an object is marked for deletion.
func (v *View) ObjectDropped(name string) bool {
	_, ok := v.dropped.Get(name)
	return ok
}

// ObjectListed reports whether the manifest lists a segment in a known object. Its cost does not depend on the number
// of segments.
func (v *View) ObjectListed(name string) bool {
	o, ok := v.objects.Get(name)
	return ok && o.listed()
}

// ObjectInDoubt reports whether a recovery has found a segment in a known object that may be the only copy of its
// records. Such an object is left to the operator once the manifest no longer lists it.
func (v *View) ObjectInDoubt(name string) bool {
	o, _ := v.objects.Get(name)
	return o.inDoubt
}

// ObjectBytes returns the size that an object had when it was committed.
func (v *View) ObjectBytes(name string) (uint64, bool) {
	o, ok := v.objects.Get(name)
	return o.bytes, ok
}

// ObjectDeadSinceMs returns when an object first held bytes that are no longer needed. It returns 0 if the object has no
// such bytes, or if the time is unknown.
func (v *View) ObjectDeadSinceMs(name string) int64 {
	o, _ := v.objects.Get(name)
	return o.deadSinceMs
}

// SameTopics reports whether two views have the same topics, trash, tombstones, nodes and desired replicas. It ignores
// changes made by uploads, retention, the janitor and producer id allocation. It takes constant time.
func (v *View) SameTopics(o *View) bool {
	return v.SamePlacement(o) && v.topics == o.topics && v.trash == o.trash && v.deleted == o.deleted
}

// SamePlacement reports whether two views have the same cluster id, nodes, shard states and desired replicas, and no
// move has finished between them. It takes constant time.
func (v *View) SamePlacement(o *View) bool {
	return v.clusterID == o.clusterID && sameSlice(v.nodes, o.nodes) && sameSlice(v.shards, o.shards)
}

// sameSlice compares two copy-on-write slices by identity.
func sameSlice[T any](a, b []T) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0])
}
