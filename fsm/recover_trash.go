package fsm

import (
	"math"
	"slices"
	"strconv"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// lateWriteMs is how far after a deletion the timestamp of a record from before it may lie. It allows for a node that
// learns of the deletion late, and for the clocks of producers.
const lateWriteMs = 60_000

// lateUploadMs is how long a record normally waits for its upload at most, with a wide margin.
const lateUploadMs = 5 * 60_000

// topicUse is what the footers say about a topic's recent use. No footer records a deletion or a restore, and a topic
// in the trash still uploads its pending records, so an upload alone does not show that the topic was live.
type topicUse struct {
	// name is the topic's name in its newest object.
	name, newestObject string
	// uploadedMs is the time of the last upload. writtenMs is when the newest record was written, which is the earlier
	// of its timestamp and its upload.
	uploadedMs, writtenMs int64
	// dataUploadsMs holds the times of the uploads that have records.
	dataUploadsMs []int64
}

// with returns the use after adding a segment, whose footer has the given topic name.
func (u topicUse) with(s *Segment, name string) topicUse {
	if u.name == "" || compareAge(s.Object, u.newestObject) > 0 {
		u.name, u.newestObject = name, s.Object
	}
	if firstMs, uploadedMs := s.UploadTimes(); uploadedMs < math.MaxInt64 {
		u.uploadedMs = max(u.uploadedMs, uploadedMs)
		if s.DataEnd() > s.BaseOffset { // Transactions get their markers even in the trash.
			u.writtenMs = max(u.writtenMs, min(uploadedMs, s.MaxDataTimestampMs()))
			u.dataUploadsMs = append(u.dataUploadsMs, firstMs, uploadedMs)
		}
	}
	return u
}

// writtenAfter reports whether the topic has received records after a time. If their timestamps are older, as in a
// backfill, it takes uploads that go on for longer than those of pending records would.
func (u topicUse) writtenAfter(ms int64) bool {
	later := slices.DeleteFunc(slices.Clone(u.dataUploadsMs), func(uploadedMs int64) bool { return uploadedMs <= ms })
	return u.writtenMs > ms || len(later) > 0 && slices.Max(later)-slices.Min(later) > lateUploadMs
}

// unlimitedRetention returns the configs for a topic whose own are unknown. A limit could delete records that it kept.
func unlimitedRetention() map[string]string {
	return map[string]string{ConfigRetentionMs: strconv.Itoa(Unlimited), ConfigRetentionBytes: strconv.Itoa(Unlimited)}
}

// freeName deletes the topic that has a name in byName, if there is one. Its automatic dead letters go with it, or
// they would pass for those of its successor.
func (rb *rebuild) freeName(byName map[string][16]byte, name string) {
	uuid, taken := byName[name]
	if !taken {
		return
	}
	delete(byName, name)
	rb.deleteReplacedTopic(uuid)
	letters, hasLetters := byName[LetterTopicName(name)]
	if !hasLetters || rb.in.Base != nil && rb.featureLevel < FeatureLevelSafeDefaults {
		return
	}
	rb.freeName(byName, LetterTopicName(name))
	if t, trashed := rb.topics[uuid]; trashed {
		t.Deletion.letters = string(letters[:])
	}
}

// deleteReplacedTopic handles a topic that must have been deleted, because a newer topic has its name. The deletion may
// have been a mistake, or may have been undone, so the topic goes to the trash unless the lost cluster provably had
// none.
func (rb *rebuild) deleteReplacedTopic(uuid [16]byte) {
	t := rb.topics[uuid]
	if rb.in.ReplacedWindowMs > 0 && (rb.in.Base == nil || rb.featureLevel >= FeatureLevelUndelete) && !t.Mirrored() {
		t.Mirror, t.Deletion = nil, &Deletion{DeletedMs: rb.in.TimeMs, ExpiresMs: rb.in.TimeMs + rb.in.ReplacedWindowMs}
		rb.featureLevel = max(rb.featureLevel, FeatureLevelUndelete)
		return
	}
	for _, id := range t.PartitionIDs {
		rb.queues.enqueueAs(Reference{PartitionID: id, DeletedMs: max(rb.in.TimeMs, 1), InDoubt: true}, rb.partitions[id].Segments)
		rb.keepAll(slices.DeleteFunc(rb.listedCandidates(rb.partitions[id]), func(s *candidate) bool { return s.Sealed() }))
		rb.keepAll(rb.found[id])
		delete(rb.partitions, id)
		delete(rb.found, id)
	}
	delete(rb.topics, uuid)
	rb.result.Replaced = append(rb.result.Replaced, t.Name)
}

// redoRestores repeats the restores that the backup has missed. Such a topic would otherwise expire from the trash,
// together with the records that it has received since. A topic whose place it takes goes to the trash instead, so a
// wrong guess deletes nothing that the operator cannot restore.
func (rb *rebuild) redoRestores(v *View) {
	terms := make(map[uint32]uint64) // The Raft groups of a recovered cluster start over.
	for number := range v.NumShards() {
		terms[number] = 0
	}
	for _, t := range slices.Collect(v.Trash()) {
		if !rb.wasRestored(v, t) {
			continue
		}
		c := &metav1.UndeleteTopic{Uuid: t.UUID[:], RestoreId: t.RestoreID, Name: rb.uses[t.UUID].name, Terms: terms}
		c.SetConfig = unlimitedRetention() // The restore may have raised the retention.
		if successor, taken := v.Topic(c.GetName()); taken {
			c.Replace = successor.DeleteCommand(rb.in.TimeMs)
			if rb.in.ReplacedWindowMs > 0 {
				c.Replace.ExpiresMs = rb.in.TimeMs + rb.in.ReplacedWindowMs
			}
		}
		// If the successor must not be deleted, the topic stays in the trash.
		m := &mutation{View: new(*v), result: &metav1.Result{}}
		if m.undeleteTopic(c) == nil {
			*v, rb.result.Restored = *m.View, append(rb.result.Restored, c.GetName())
		}
	}
	rb.result.Restored = slices.Compact(slices.Sorted(slices.Values(rb.result.Restored)))
}

// wasRestored reports whether the objects of a trashed topic show that it was live after its deletion, and after the
// topic that has its name.
func (rb *rebuild) wasRestored(v *View, t *Topic) bool {
	use, used := rb.uses[t.UUID]
	if !used {
		return false
	}
	renamed := use.name != t.Name
	if known, ok := rb.base.StoredTopic(t.UUID); ok && known.Trashed() {
		deletedMs := known.Deletion.DeletedMs
		if use.uploadedMs <= deletedMs || !renamed && !use.writtenAfter(deletedMs+lateWriteMs) {
			return false
		}
	}
	successor, taken := v.Topic(use.name)
	return !taken || use.writtenAfter(rb.lastActiveMs(v, successor))
}

// lastActiveMs returns the last time at which a topic is known to have had its name. Pending records, markers and
// fillers are also uploaded from the trash, so an upload counts only if the timestamps of its records are implausible.
func (rb *rebuild) lastActiveMs(v *View, t *Topic) int64 {
	var activeMs int64
	for p := range v.PartitionsOf(t) {
		for _, s := range slices.Backward(p.Segments) {
			if s.DataEnd() <= s.BaseOffset {
				continue
			}
			_, ms := s.UploadTimes()
			if writtenMs := s.MaxDataTimestampMs(); writtenMs >= ms-lateUploadMs {
				ms = min(ms, writtenMs)
			}
			activeMs = max(activeMs, ms)
			break
		}
	}
	if _, known := rb.base.StoredTopic(t.UUID); known || activeMs == 0 { // Otherwise, CreatedMs is only its first upload.
		activeMs = max(activeMs, t.CreatedMs)
	}
	return activeMs
}
