package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/schemas"
)

const (
	// recoveryIDGap is how far a recovery advances the producer and partition id counters, so that ids that were
	// allocated after the last metadata backup are not reused.
	recoveryIDGap = 1 << 32
	// idsPerMs is the number of ids reserved for each millisecond since 1970. After a recovery, each id counter is at
	// least Recovery.TimeMs * idsPerMs. Two recoveries therefore never allocate the same ids, whichever backup they
	// start from.
	idsPerMs = 1 << 20
)

// FoundObject is a segment object that was found in the bucket.
type FoundObject struct {
	Name      string
	SizeBytes int64
	// RecoveryID is the recovery epoch in which the object was written, or empty if the cluster had never been
	// recovered. It is valid only if Footer is set.
	RecoveryID string
	// Footer is nil if it was not needed or could not be read. In the second case Err is set.
	Footer *metav1.ObjectFooter
	Err    error
}

// Recovery is the input for rebuilding a cluster's metadata after all nodes were lost.
type Recovery struct {
	// ID is a ULID that is newer than the ids of all earlier recoveries. TimeMs is its timestamp.
	ID     string
	TimeMs int64
	// Epochs lists the ids of all earlier recoveries from which a cluster has started.
	Epochs []string
	// Base is the newest readable metadata backup, or nil if there is none. BaseName is the name of the newest backup,
	// readable or not, or empty if there is none.
	Base     *View
	BaseName string
	// BaseOutdated means that a newer backup than Base exists, but cannot be read.
	BaseOutdated bool
	// NewestBackupMs is when the newest backup was written, readable or not. It is 0 if there is none.
	NewestBackupMs int64
	// ClusterID, ClusterName, Shards and CreatedMs describe the cluster as it was created. Base must belong to the same
	// cluster, and may have more shards.
	ClusterID, ClusterName string
	Shards                 uint32
	CreatedMs              int64
	// ObjectStore is the object store URL that the nodes use.
	ObjectStore string
	// Objects lists the objects in the bucket that Base refers to, and all others that were found. Objects that are not
	// in Base must include their footers, and so must those that ListedFootersNeeded returns.
	Objects []FoundObject
	// LostPages is set if footers take the place of the pages that cannot be read.
	LostPages *LostPages
	// ReplacedWindowMs is the undelete window of a topic that was deleted and recreated after the backup. If it is 0, such
	// a topic is not recovered, and its objects are left to the operator.
	ReplacedWindowMs int64
	// OffsetGap is the number of offsets that each writable partition skips after its recovered end. It may be 0.
	OffsetGap int64
	// Groups names the consumer groups with saved offsets. It is needed only if a topic is named like a changelog.
	Groups []string
	// UnreadableEnds holds the ids of the partitions whose last index was found to be corrupt or missing. It may be nil.
	UnreadableEnds map[uint64]bool
	// Schemas is the schema registry that the bucket holds. It may be nil. LostSchemaChanges is the number of changes
	// whose backups are missing or corrupt.
	Schemas           *schemas.State
	LostSchemaChanges int64
}

// Recover rebuilds the metadata of a cluster. The result has no nodes, and each partition resumes at the end of its
// manifest. Recover starts from the topics and the manifest of the backup, and adds the segments of newer objects.
// Where listed objects are missing, merged segments take their place. It is a pure function.
//
// Partition ids distinguish a deleted partition from one that is newer than the backup. Ids are allocated in order, so
// a partition that is missing from the backup and has an id below the backup's next id was deleted. It stays deleted.
//
// Recover ignores an object that is from an earlier recovery epoch and is not in the manifest. The object's upload
// finished after the previous recovery, so it was never acknowledged, and its offsets may since have been assigned to
// other records.
func Recover(r *Recovery) (*View, *RecoveryReport, error) {
	rb, err := newRebuild(r)
	if err != nil {
		return nil, nil, err
	}
	for i := range r.Objects {
		rb.addObject(&r.Objects[i])
	}
	rb.addNewTopics()
	if err := rb.rebuildPartitions(); err != nil {
		return nil, nil, err
	}
	rb.abandonOpenParts()
	rb.recoverMirroredTopics()
	v, err := rb.view()
	if err != nil {
		return nil, nil, err
	}
	return v, rb.report(v), nil
}

// WithInitialMode returns the recovered metadata with the given security mode, unless the metadata already has a mode.
// The mode is missing if there was no backup, or if the backup predates FeatureLevelAccess. Without this method, a
// secured cluster would then restart without authentication.
func (v *View) WithInitialMode(mode string) (*View, error) {
	if v.HasSecurityMode() {
		return v, nil
	}
	out := *v
	out.securityModeUnknown = false
	if !enablesAuth(mode) {
		return &out, nil
	}
	state, err := v.access.Apply(&metav1.ChangeAccess{Mode: mode})
	if err != nil {
		return nil, err
	}
	out.featureLevel, out.access = max(v.featureLevel, FeatureLevelAccess), state
	return &out, nil
}

// HasSecurityMode reports whether the metadata determines the security mode; see WithInitialMode.
func (v *View) HasSecurityMode() bool {
	return v.featureLevel >= FeatureLevelAccess && !v.securityModeUnknown
}

// rebuild holds the state of a recovery in progress.
type rebuild struct {
	in   *Recovery
	base *View
	// layout is the layout of the recovered cluster, and active lists its active shards.
	layout layout
	active []uint32
	// stored holds the objects in the bucket, by name.
	stored     map[string]*FoundObject
	topics     map[[16]byte]*Topic
	partitions map[uint64]*Partition
	// found holds the segments of objects that are not in the backup, by partition id.
	found map[uint64][]*candidate
	// listedRecords holds the record counts of the listed segments whose footers were read.
	listedRecords map[listedKey]int64
	// promotedEnds holds the offsets at which clients are known to have started writing, by partition id.
	promotedEnds map[uint64]int64
	// released holds the objects with bytes that are provably unneeded, and inDoubt those with a segment that is not in
	// the new manifest but may be needed. rejected holds the reasons to report for some of the latter.
	released, inDoubt map[string]bool
	rejected          map[string]string
	featureLevel      uint32
	generations       Generations
	// queues holds nothing but the release queues.
	queues View
	// lacksFooter means that an object that the backup does not list has no usable footer.
	lacksFooter bool
	// lostReferences holds the references that were removed from the backup, by partition id. formerlySealed holds the
	// objects that their pages may have listed, as far as the backup has a record of them.
	lostReferences map[uint64][]Reference
	formerlySealed map[string]bool
	// uses holds what the objects that the backup does not know say about each topic, by UUID.
	uses map[[16]byte]topicUse
	// lostMs is the time of the last backup or upload, or 0 if there was none.
	lostMs int64
	// liftedLimits holds the retention limits of an outdated backup, by topic UUID.
	liftedLimits map[[16]byte]map[string]string
	// fresh holds the partitions that are newer than the backup, by topic UUID.
	fresh           map[[16]byte]*freshTopic
	nextPartitionID uint64 // the next partition id to allocate
	result          *RecoveryReport
}

// freshTopic describes the partitions of a topic that appear in object footers but not in the backup.
type freshTopic struct {
	createdMs  int64 // creation time of the oldest object
	lowestID   uint64
	mirrored   bool // whether a mirror wrote one of the segments
	partitions map[int32]freshPartition
}

type freshPartition struct {
	id    uint64
	shard uint32
}

func newRebuild(r *Recovery) (*rebuild, error) {
	rb := &rebuild{
		in: r, base: r.Base, stored: make(map[string]*FoundObject, len(r.Objects)), topics: make(map[[16]byte]*Topic),
		partitions: make(map[uint64]*Partition), found: make(map[uint64][]*candidate), fresh: make(map[[16]byte]*freshTopic),
		listedRecords: make(map[listedKey]int64), released: make(map[string]bool), inDoubt: make(map[string]bool),
		rejected: make(map[string]string), promotedEnds: make(map[uint64]int64), result: &RecoveryReport{RecoveryID: r.ID},
		uses: make(map[[16]byte]topicUse), liftedLimits: make(map[[16]byte]map[string]string),
	}
	if rb.base == nil {
		rb.base = emptyView()
	} else if rb.base.clusterID != r.ClusterID || rb.base.NumShards() < r.Shards {
		return nil, fmt.Errorf("metadata backup %s belongs to cluster %s with %d shards; expected cluster %s with at least %d shards",
			r.BaseName, rb.base.clusterID, rb.base.NumShards(), r.ClusterID, r.Shards)
	}
	if err := checkFeatureLevel(rb.base.featureLevel); err != nil {
		return nil, fmt.Errorf("metadata backup %s: %w", r.BaseName, err)
	}
	if r.TimeMs < 0 || r.TimeMs >= math.MaxInt64/idsPerMs/2 {
		return nil, fmt.Errorf("recovery timestamp of %d ms is out of range", r.TimeMs)
	}
	if r.Shards < 1 || r.Shards > MaxShards {
		return nil, fmt.Errorf("invalid shard count %d: must be between 1 and %d", r.Shards, MaxShards)
	}
	rb.dateLoss()
	rb.removeLostReferences()
	rb.recoverLayout()
	rb.generations, rb.queues.released = rb.base.generations, rb.base.released
	rb.nextPartitionID, rb.featureLevel = rb.base.nextPartition, max(rb.base.featureLevel, FeatureLevelRecovery)
	if r.Schemas != nil && r.Schemas.Revision() > 0 || r.LostSchemaChanges > 0 {
		rb.featureLevel = max(rb.featureLevel, FeatureLevelSchemas)
	}
	for t := range rb.base.StoredTopics() {
		known := *t
		if t.Trashed() {
			known.Deletion = new(*t.Deletion)
			known.Deletion.LastOfName = false // A successor may have come and gone since the backup.
			known.Deletion.ExpiresMs = rb.recoveredExpiryMs(t.Deletion)
		}
		known.PartitionIDs = slices.Clone(t.PartitionIDs)
		rb.topics[t.UUID] = &known
		for _, id := range t.PartitionIDs {
			p, _ := rb.base.Partition(id)
			c := *p
			c.Segments = slices.Clone(p.Segments)
			rb.partitions[id] = &c
		}
	}
	return rb, nil
}

// addObject assigns the segments of an object to their partitions.
func (rb *rebuild) addObject(o *FoundObject) {
	rb.stored[o.Name] = o
	if generation := GenerationOf(o.Name); generation > rb.generations.Newest {
		rb.generations.Newest, rb.generations.OpenedMs = generation, 0
		rb.featureLevel = max(rb.featureLevel, FeatureLevelHistory) // An older node would not find the next generations.
	}
	if rb.addFormerlySealed(o) {
		return
	}
	if rb.base.ObjectKnown(o.Name) {
		for _, s := range o.Footer.GetSegments() {
			rb.listedRecords[listedKey{o.Name, s.GetEntry().GetPartitionId()}] = s.GetRecords()
		}
		rb.addRejectedUploads(o)
		return
	}
	if rb.mayBeSealed(o) {
		return
	}
	if o.Footer == nil || o.Footer.GetClusterId() != rb.in.ClusterID {
		rb.result.skip(o, "it is not in the metadata backup, and its footer is unreadable or belongs to another cluster")
		rb.lacksFooter = true
		return
	}
	if o.RecoveryID < rb.base.recoveryID {
		rb.result.skip(o, fmt.Sprintf("it was written before recovery %s, which did not include it", rb.base.recoveryID))
		return
	}
	for _, s := range o.Footer.GetSegments() {
		id := s.GetEntry().GetPartitionId()
		rb.nextPartitionID = max(rb.nextPartitionID, id+1)
		seg := newSegment(o.Name, s.GetEntry())
		if seg.Merged() { // An older node could misread the segment, so it must not join the recovered cluster.
			rb.featureLevel = max(rb.featureLevel, FeatureLevelMerges)
		}
		if seg.Transactions.Present {
			rb.featureLevel = max(rb.featureLevel, FeatureLevelTransactions)
		}
		if s.GetEntry().GetMirrored() {
			rb.featureLevel = max(rb.featureLevel, FeatureLevelMirrors)
		}
		uuid, r := parseUUID(s.GetTopicUuid())
		p, known := rb.partitions[id]
		switch {
		case r != nil || ValidateName(s.GetTopic()) != nil || s.GetPartition() >= MaxPartitions || o.Footer.GetShard() >= MaxShards:
			rb.result.skip(o, "its footer names an invalid topic or partition")
			rb.inDoubt[o.Name] = true
			continue
		case known && p.topic == topicKey(uuid[:]):
		case known:
			rb.result.DeletedSegments++
			rb.inDoubt[o.Name] = true
			continue
		case id < rb.base.nextPartition:
			rb.result.DeletedSegments++
			rb.released[o.Name] = true
			continue
		default:
			rb.notePartition(o, uuid, s)
		}
		rb.uses[uuid] = rb.uses[uuid].with(&seg, s.GetTopic())
		rb.addCandidate(o, s)
	}
}

// addCandidate offers a segment in an object's footer to its partition.
func (rb *rebuild) addCandidate(o *FoundObject, s *metav1.FooterSegment) *candidate {
	e := s.GetEntry()
	c := &candidate{
		Segment: newSegment(o.Name, e), epoch: o.RecoveryID, records: s.GetRecords(), logStart: rb.provenLogStart(o, s),
		compactedMs: s.GetCompactedMs(), mirrored: e.GetMirrored(), uncommitted: max(min(s.GetUncommittedOffsets(), e.GetBaseOffset()), 0),
		copiedGaps: copiedGaps(e),
	}
	rb.found[e.GetPartitionId()] = append(rb.found[e.GetPartitionId()], c)
	return c
}

// notePartition records a partition that is newer than the backup.
func (rb *rebuild) notePartition(o *FoundObject, uuid [16]byte, s *metav1.FooterSegment) {
	t := rb.fresh[uuid]
	id := s.GetEntry().GetPartitionId()
	if t == nil {
		t = &freshTopic{createdMs: o.Footer.GetCreatedMs(), lowestID: id, partitions: make(map[int32]freshPartition)}
		rb.fresh[uuid] = t
	}
	t.createdMs = min(t.createdMs, o.Footer.GetCreatedMs())
	t.lowestID = min(t.lowestID, id)
	t.mirrored = t.mirrored || s.GetEntry().GetMirrored()
	number := int32(s.GetPartition())
	if _, ok := t.partitions[number]; !ok {
		t.partitions[number] = freshPartition{id: id, shard: rb.freshShard(id, o.Footer.GetShard())}
	}
}

// addNewTopics adds the topics and partitions that are newer than the backup. If two topics share a name, the one with
// the higher partition ids was created later, so the other one was deleted. redoRestores decides whether it came back.
func (rb *rebuild) addNewTopics() {
	rb.nextPartitionID = max(rb.nextPartitionID+recoveryIDGap, uint64(rb.in.TimeMs)*idsPerMs)
	byName := make(map[string][16]byte)
	for uuid, t := range rb.topics {
		if !t.Trashed() { // A trashed topic has no name, so a namesake does not replace it.
			byName[t.Name] = uuid
		}
	}
	uuids := slices.SortedFunc(maps.Keys(rb.fresh), func(a, b [16]byte) int {
		return cmp.Or(cmp.Compare(rb.fresh[a].lowestID, rb.fresh[b].lowestID), slices.Compare(a[:], b[:]))
	})
	for _, uuid := range uuids {
		f := rb.fresh[uuid]
		t, known := rb.topics[uuid]
		if !known {
			name := rb.uses[uuid].name
			rb.freeName(byName, name)
			byName[name] = uuid
			t = &Topic{Name: name, UUID: uuid, CreatedMs: f.createdMs, Config: unlimitedRetention(), Mirror: rb.mirrorOfNewTopic(name, f)}
			rb.topics[uuid] = t
		}
		rb.addFreshPartitions(t, f)
	}
}

// addFreshPartitions grows a topic to include the highest partition number that was found. A partition that appears in
// no object gets a new id.
func (rb *rebuild) addFreshPartitions(t *Topic, f *freshTopic) {
	for number := range f.partitions {
		for int(number) >= len(t.PartitionIDs) {
			t.PartitionIDs = append(t.PartitionIDs, 0)
		}
	}
	for i, id := range t.PartitionIDs {
		if id != 0 {
			continue
		}
		p, found := f.partitions[int32(i)]
		if !found {
			p = freshPartition{id: rb.nextPartitionID, shard: rb.anyShard(rb.nextPartitionID)}
			rb.nextPartitionID++
		}
		t.PartitionIDs[i] = p.id
		rb.partitions[p.id] = &Partition{ID: p.id, Shard: p.shard, Number: int32(i), topic: t.key(), epochOffset: rb.base.placements.epochFloor}
	}
}

// view assembles the View and checks its invariants, as Restore does for a snapshot.
func (rb *rebuild) view() (*View, error) {
	if rb.featureLevel >= FeatureLevelHistory { // The contents may have raised the level without its switch.
		rb.generations.Newest = max(rb.generations.Newest, 1)
	}
	b := newViewBuilder()
	b.v = View{
		index: 1, clusterID: rb.in.ClusterID, clusterName: rb.in.ClusterName, objectStore: rb.in.ObjectStore,
		createdMs: rb.in.CreatedMs, featureLevel: rb.featureLevel,
		nextProducerID: skipProducerIDs(rb.base.nextProducerID, rb.in.TimeMs), nextPartition: rb.nextPartitionID,
		lastNodeNumber: rb.base.lastNodeNumber, recoveryID: rb.in.ID, recoveredFrom: rb.in.BaseName, shards: make([]*Shard, len(rb.layout.shards)),
		layout: rb.layout, scaling: rb.base.scaling, generations: rb.generations,
	}
	b.v.scaling.ShrinkTo = "" // The node no longer exists.
	rb.skipMissedMoves(b)
	b.v.firstProducerID = b.v.nextProducerID
	b.v.securityModeUnknown = rb.featureLevel >= FeatureLevelAccess && !rb.base.HasSecurityMode()
	b.access, b.groupConfigs = rb.base.access, rb.base.groupConfigs
	if rb.featureLevel >= FeatureLevelSchemas {
		b.schemas = cmp.Or(rb.in.Schemas, b.schemas).Recovered(rb.in.TimeMs, rb.in.LostSchemaChanges)
	}
	live := make(map[string]uint32)
	for _, t := range rb.topics {
		if rb.base.featureLevel < FeatureLevelMerges && rb.featureLevel >= FeatureLevelMerges {
			t.CompactionHeld = t.hasCompactPolicy() // The backup predates the switch to that level, which set the hold.
		}
		var bytes int64
		for _, id := range t.PartitionIDs {
			p := rb.partitions[id]
			p.segmentBytes = 0
			for i := range p.Segments {
				p.segmentBytes += int64(p.Segments[i].SizeBytes)
				live[p.Segments[i].Object]++
			}
			b.partitions.Set(id, p)
			bytes += p.segmentBytes
		}
		if t.Trashed() {
			t.Deletion.segmentBytes = bytes
		}
		b.addTopic(t)
	}
	b.released = rb.queues.released
	for queue := range rb.queues.ReleaseQueues() {
		for i := range queue {
			live[queue[i].Object]++
		}
	}
	rb.addObjects(b, live)
	v := b.view()
	rb.pauseMirrors(v)
	rb.recoverShareGroups(v)
	if err := rb.leaveOffsetGaps(v); err != nil {
		return nil, err
	}
	rb.redoRestores(v) // at the final feature level, which decides whether dead letters follow their topic
	rb.holdRetention(v)
	if err := v.Check(); err != nil {
		return nil, fmt.Errorf("rebuilt metadata is inconsistent: %w", err)
	}
	return v, nil
}

// lostPathElement identifies placeholder object names. The manifest uses a placeholder for lost records whose object is
// unknown.
const lostPathElement = "/lost/"

// LostObject returns the placeholder object name for a range of offsets that no object contained when the cluster was
// recovered.
func LostObject(clusterID string, partitionID uint64, from, to int64) string {
	return fmt.Sprintf("%s%s%d-%d-%d", clusterID, lostPathElement, partitionID, from, to)
}

// IsLost reports whether an object name in the manifest is a placeholder for lost records.
func IsLost(object string) bool { return strings.Contains(object, lostPathElement) }
