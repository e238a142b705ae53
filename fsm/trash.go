package fsm

import (
	"fmt"
	"iter"
	"sync"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/persistent"
)

// A topic that is deleted with an undelete window loses its name, and keeps its partitions. It is then in the trash.
// Nothing is copied or released, and the shards keep its pending batches, committed offsets and transactions, because
// those are keyed by partition id. The topic leaves the trash when it is restored, or when it is deleted permanently.
//
// A View therefore has two sets of topics. Whatever serves a request uses the live ones: Topic, Topics, TopicByUUID,
// OpenPartition and PartitionName. Whatever keeps data uses the stored ones, which include the trash: StoredTopic,
// StoredTopics, Partition and TopicOf.

// MaxTrashedPartitions is how many partitions the topics in the trash can have together.
const MaxTrashedPartitions = 100_000

// Deletion describes why a topic is in the trash, and for how long.
type Deletion struct {
	DeletedMs, ExpiresMs int64
	DeletedBy            string
	// LastOfName is set if no other topic has lost the name since. It is false if that is unknown: for a deletion below
	// FeatureLevelSafeDefaults, and after a recovery.
	LastOfName bool

	// segmentBytes is the size of the topic and its automatic letters in the bucket at its deletion. It determines the
	// order of evictions.
	segmentBytes int64
	// letters is the UUID of the automatic dead-letter topic that was deleted with the topic, or empty.
	letters string
}

// WindowMs returns the length of the undelete window.
func (d *Deletion) WindowMs() int64 { return d.ExpiresMs - d.DeletedMs }

func (d *Deletion) proto() *metav1.TopicDeletion {
	if d == nil {
		return nil
	}
	return &metav1.TopicDeletion{
		DeletedMs: d.DeletedMs, ExpiresMs: d.ExpiresMs, DeletedBy: d.DeletedBy, SegmentBytes: d.segmentBytes, LettersUuid: []byte(d.letters),
		LastOfName: d.LastOfName,
	}
}

func newDeletion(d *metav1.TopicDeletion) *Deletion {
	if d == nil {
		return nil
	}
	return &Deletion{
		DeletedMs: d.GetDeletedMs(), ExpiresMs: d.GetExpiresMs(), DeletedBy: d.GetDeletedBy(), segmentBytes: d.GetSegmentBytes(),
		letters: string(d.GetLettersUuid()), LastOfName: d.GetLastOfName(),
	}
}

// Trashed reports whether the topic is in the trash.
func (t *Topic) Trashed() bool { return t.Deletion != nil }

// Incarnation orders the topics that have had one name: the topic that took the name later has the higher number. Both
// numbers that it chooses from are allocated by the counter of partition ids.
func (t *Topic) Incarnation() uint64 { return max(t.PartitionIDs[0], t.RestoreID) }

// DeleteCommand returns the command that permanently deletes the topic, unless it has been restored since this view.
func (t *Topic) DeleteCommand(nowMs int64) *metav1.DeleteTopic {
	return &metav1.DeleteTopic{Name: t.Name, Uuid: t.UUID[:], RestoreId: t.RestoreID, TimeMs: nowMs}
}

// trash indexes the trashed topics in the order of their eviction: the smallest first, and among equal ones the oldest.
// Programs that create and delete topics all day then evict only each other's topics. A copy is independent of the
// original.
type trash struct {
	topics persistent.SortedMap[string, *Topic]
	// lastOfName holds the topics with Deletion.LastOfName, by their names.
	lastOfName persistent.SortedMap[string, *Topic]
	partitions int
}

func newTrash() trash {
	none := persistent.NewSortedMap[string, *Topic]()
	return trash{topics: none, lastOfName: none}
}

func trashKey(t *Topic) string {
	return fmt.Sprintf("%016x%016x%x", t.Deletion.segmentBytes, t.Deletion.DeletedMs, t.UUID)
}

func (tr *trash) add(t *Topic) {
	tr.topics = tr.topics.Set(trashKey(t), t)
	tr.partitions += t.NumPartitions()
	if t.Deletion.LastOfName {
		tr.lastOfName = tr.lastOfName.Set(t.Name, t)
	}
}

func (tr *trash) remove(t *Topic) {
	tr.topics = tr.topics.Delete(trashKey(t))
	tr.partitions -= t.NumPartitions()
	if t.Deletion.LastOfName {
		tr.lastOfName = tr.lastOfName.Delete(t.Name)
	}
}

// Trash iterates over the topics in the trash, the smallest first.
func (v *View) Trash() iter.Seq[*Topic] { return persistent.Values(v.trash.topics.All()) }

// NumTrashedTopics returns the number of topics in the trash.
func (v *View) NumTrashedTopics() int { return v.trash.topics.Len() }

// NumTrashedPartitions returns the number of their partitions.
func (v *View) NumTrashedPartitions() int { return v.trash.partitions }

// ShardHasTrash reports whether a shard has a partition of a trashed topic. It takes time in proportion to the trash.
func (v *View) ShardHasTrash(number uint32) bool {
	for t := range v.Trash() {
		for p := range v.PartitionsOf(t) {
			if p.Shard == number {
				return true
			}
		}
	}
	return false
}

// trashTopic moves a live topic to the trash.
func (m *mutation) trashTopic(known *Topic, c *metav1.DeleteTopic) {
	m.releaseName(known, c.GetTimeMs())
	t := *known
	t.Mirror = nil // The mirror may be deleted in the meantime, so a promoted topic becomes an ordinary one.
	t.Deletion = &Deletion{DeletedMs: c.GetTimeMs(), ExpiresMs: c.GetExpiresMs(), DeletedBy: c.GetDeletedBy()}
	t.Deletion.segmentBytes, t.Deletion.LastOfName = m.SegmentBytes(known), m.featureLevel >= FeatureLevelSafeDefaults
	if letters, ok := m.LetterTopic(known); ok {
		t.Deletion.letters = string(letters.key())
		t.Deletion.segmentBytes += m.SegmentBytes(letters)
	}
	m.setTrashed(&t)
}

func (m *mutation) setTrashed(t *Topic) {
	m.topicsByUUID = m.topicsByUUID.Set(string(t.key()), t)
	m.trash.add(t)
}

// noteSuccessor records that a later topic has lost the name of a trashed one.
func (m *mutation) noteSuccessor(name string) {
	if known, ok := m.trash.lastOfName.Get(name); ok {
		m.trash.remove(known)
		t := *known
		t.Deletion = new(*known.Deletion)
		t.Deletion.LastOfName = false
		m.setTrashed(&t)
	}
}

// evictTrash permanently deletes trashed topics until at most limit partitions remain in the trash. Automatic
// letters leave it together with their topic, whose restore would otherwise succeed without its failed jobs.
func (m *mutation) evictTrash(limit int, nowMs int64) {
	owned := sync.OnceValue(m.ownedLetters)
	for t := range m.Trash() {
		if m.trash.partitions <= limit {
			return
		}
		if _, stored := m.StoredTopic(t.UUID); !stored || IsLetterTopic(t.Name) && owned()[string(t.key())] {
			continue
		}
		for ok := true; ok; t, ok = m.LetterTopic(t) {
			m.removeTopic(t, nowMs).Evicted = true
		}
	}
}

// ownedLetters returns the UUIDs of the automatic dead-letter topics that were deleted with a topic which is still
// stored. That topic may have left the index of the trash, because it is being restored.
func (v *View) ownedLetters() map[string]bool {
	owned := make(map[string]bool)
	for t := range v.StoredTopics() {
		if t.Trashed() && t.Deletion.letters != "" {
			owned[t.Deletion.letters] = true
		}
	}
	return owned
}

// EvictedSince returns the tombstones of the topics that were in the trash of an earlier view, and have been evicted
// since.
func (v *View) EvictedSince(before *View) (evicted []*DeletedTopic) {
	if v.trash.topics == before.trash.topics {
		return nil
	}
	for uuid, t := range v.deleted.All() {
		if _, known := before.deleted.Get(uuid); t.Evicted && !known {
			evicted = append(evicted, t)
		}
	}
	return evicted
}
