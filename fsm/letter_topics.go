package fsm

import (
	"iter"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// A queue that names no dead-letter topic writes the failed jobs of a topic to that topic's automatic dead-letter
// topic. The letters are copies of the topic's records, so from FeatureLevelSafeDefaults on, whatever a command does to
// the topic also applies to them: its limits, its deletion and its restore, and the requests to delete its records.

// LetterTopicName returns the name of a topic's automatic dead-letter topic. It may be too long to be valid.
func LetterTopicName(topic string) string { return access.LetterPrefix + topic }

// IsLetterTopic reports whether a name is that of an automatic dead-letter topic.
func IsLetterTopic(name string) bool { return strings.HasPrefix(name, access.LetterPrefix) }

// CheckNotLetterTopic returns a *Rejection if the name is that of an automatic dead-letter topic, which clients may not
// create, change or write to.
func CheckNotLetterTopic(name string) error {
	if !IsLetterTopic(name) {
		return nil
	}
	return invalid("topic", "names that start with %s are reserved for dead letters, which only queues write, "+
		"and which follow the configs of topic %s", access.LetterPrefix, quoteShort(access.JobTopic(name)))
}

// LetterTopic returns the automatic dead-letter topic of a stored topic. That of a trashed topic is in the trash too.
func (v *View) LetterTopic(t *Topic) (*Topic, bool) {
	switch {
	case v.featureLevel < FeatureLevelSafeDefaults:
		return nil, false
	case t.Trashed():
		letters, ok := v.topicsByUUID.Get(t.Deletion.letters)
		return letters, ok && letters.Trashed()
	default:
		return v.Topic(LetterTopicName(t.Name))
	}
}

// LetterTopics iterates over the live topics that have the name of an automatic dead-letter topic.
func (v *View) LetterTopics() iter.Seq[*Topic] {
	return func(yield func(*Topic) bool) {
		for name, t := range v.topics.From(access.LetterPrefix) {
			if !IsLetterTopic(name) || !yield(t) {
				return
			}
		}
	}
}

// JobTopic is the inverse of LetterTopic, for a live topic.
func (v *View) JobTopic(letters *Topic) (*Topic, bool) {
	if name, ok := strings.CutPrefix(letters.Name, access.LetterPrefix); ok && v.featureLevel >= FeatureLevelSafeDefaults {
		return v.Topic(name)
	}
	return nil, false
}

// ForeignLetters reports whether a name is that of an automatic dead-letter topic which a mirror must not create,
// because the topic of its jobs here is no copy of that mirror, or was deleted. The letters would become that topic's.
func (v *View) ForeignLetters(mr *Mirror, name string) bool {
	if !IsLetterTopic(name) {
		return false
	}
	if jobs, exists := v.Topic(access.JobTopic(name)); exists {
		return jobs.Mirror.GetMirror() != mr.Name
	}
	return slices.Contains(mr.DeletedTopics, access.JobTopic(name))
}

// shareLimits gives the automatic dead-letter topic of a live topic the limits and the protection of that topic. A
// mirror copies the configs from its source instead.
func (m *mutation) shareLimits(t *Topic) {
	known, ok := m.LetterTopic(t)
	if !ok || t.Mirrored() || known.Mirrored() {
		return
	}
	c := t.EffectiveConfig()
	if n := int64(t.NumPartitions()); c.RetentionBytes != Unlimited { // One partition has the letters of all.
		c.RetentionBytes = min(c.RetentionBytes, math.MaxInt64/n) * n
	}
	letters := *known
	letters.Config = map[string]string{
		ConfigRetentionMs:      strconv.FormatInt(c.RetentionMs, 10),
		ConfigRetentionBytes:   strconv.FormatInt(c.RetentionBytes, 10),
		ConfigQueueRetentionMs: strconv.FormatInt(c.QueueRetentionMs, 10),
	}
	if m.Protected(t) {
		letters.Config[ConfigDeletionProtection] = "true"
	}
	m.setTopic(&letters)
	m.shareLimits(&letters)
}

// purges reports whether a change of a topic's configs is a request to empty it, which Kafka's users make by lowering
// retention.ms to less than an hour. Any other limit concerns only finished records, as if the topic had always had
// it. The return from a temporary raise must not discard the letters that the raise was meant to protect.
func purges(before, after *Topic) bool {
	from, to := before.EffectiveConfig().RetentionMs, after.EffectiveConfig().RetentionMs
	return isLowerLimit(to, from) && to < hourMs
}

// notePurge records the time of a purge. A later raise confines that request to the records that are gone by then. A
// size limit needs no record, because the letters get it too.
func (m *mutation) notePurge(before, after *Topic, nowMs int64) {
	from, to := before.EffectiveConfig().RetentionMs, after.EffectiveConfig().RetentionMs
	letters, ok := m.LetterTopic(after)
	switch {
	case purges(before, after):
		m.editErasure(after, func(e *metav1.LetterErasure) { e.LoweredMs, e.RaisedAt = max(e.GetLoweredMs(), nowMs), nil })
	case ok && isLowerLimit(from, to) && letters.Erasure.GetLoweredMs() != 0 && len(letters.Erasure.GetRaisedAt()) == 0:
		starts := make(map[int32]int64)
		for p := range m.PartitionsOf(after) {
			starts[p.Number] = max(p.LogStart, p.Expired().End())
		}
		m.editErasure(after, func(e *metav1.LetterErasure) { e.RaisedAt = starts })
	}
}

// noteTrim records a client's request to delete the records below an offset. Retention may already have deleted them,
// but not their letters. Timestamps need not rise with the offsets, so a request for a time covers only the older
// records.
func (m *mutation) noteTrim(p *Partition, offset, beforeMs int64) {
	m.editErasure(m.TopicOf(p), func(e *metav1.LetterErasure) {
		if beforeMs == 0 {
			e.Trimmed[p.Number] = max(e.GetTrimmed()[p.Number], offset)
			return
		}
		known := e.GetTrimmedByTime()[p.Number]
		e.TrimmedByTime[p.Number] = &metav1.TimedTrim{Offset: max(known.GetOffset(), offset), BeforeMs: max(known.GetBeforeMs(), beforeMs)}
	})
}

// editErasure does nothing for a topic without letters. A later letter cannot have a copy of a record that is gone.
func (m *mutation) editErasure(t *Topic, edit func(*metav1.LetterErasure)) {
	if known, ok := m.LetterTopic(t); ok {
		letters := *known
		letters.Erasure = &metav1.LetterErasure{
			Trimmed: make(map[int32]int64), TrimmedByTime: make(map[int32]*metav1.TimedTrim),
			LoweredMs: known.Erasure.GetLoweredMs(), RaisedAt: known.Erasure.GetRaisedAt(),
		}
		maps.Copy(letters.Erasure.GetTrimmedByTime(), known.Erasure.GetTrimmedByTime())
		maps.Copy(letters.Erasure.GetTrimmed(), known.Erasure.GetTrimmed())
		edit(letters.Erasure)
		m.setTopic(&letters)
	}
}

// undeleteLetters restores the letters that were deleted with a topic, under the name that the topic has got.
func (m *mutation) undeleteLetters(trashed *Topic, c *metav1.UndeleteTopic) *Rejection {
	letters, ok := m.LetterTopic(trashed)
	if !ok {
		return nil
	}
	return m.undeleteTopic(&metav1.UndeleteTopic{
		Uuid: letters.UUID[:], RestoreId: letters.RestoreID, Name: LetterTopicName(c.GetName()), Terms: c.GetTerms(),
	})
}

// letterRestoreShards is RestoreShards for the letters that are restored with t.
func (v *View) letterRestoreShards(t *Topic) []uint32 {
	trashed, ok := v.StoredTopic(t.UUID)
	if !ok {
		return nil
	}
	known, ok := v.LetterTopic(trashed)
	if !ok {
		return nil
	}
	letters := *known
	letters.Name = LetterTopicName(t.Name)
	return v.RestoreShards(&letters)
}

// checkLettersHaveTopic keeps letters from being restored without their topic, whose restore could then leave them
// behind.
func (v *View) checkLettersHaveTopic(t *Topic) *Rejection {
	if _, ok := v.JobTopic(t); ok || !IsLetterTopic(t.Name) || v.featureLevel < FeatureLevelSafeDefaults {
		return nil
	}
	return reject(reason.TopicNotFound, "topic %s has the dead letters of topic %s, which does not exist; restoring that topic restores both",
		t.Name, access.JobTopic(t.Name))
}
