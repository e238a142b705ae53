package fsm

import (
	"maps"
	"math"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func init() {
	declare((*mutation).undeleteTopic, commandRules{level: FeatureLevelUndelete, subject: undeleteSubject})
}

const undeleteSubject = "restoring a deleted topic"

// renameEpochGap separates the leader epochs of a renamed topic from those of its former name. Kafka has no renames, so
// a client may keep fetching the old topic id on behalf of that name, and would commit the offsets to a successor. Its
// epoch then comes from the former name, so the gap fences it.
const renameEpochGap = 100*epochsPerMove + epochsPerMove/2

// RenamedFrom reports whether a partition's topic has been renamed, and does not have the given name now. It costs
// nothing for other partitions, because only a rename or many moves raise the epoch offset that far.
func (v *View) RenamedFrom(p *Partition, name string) bool {
	return p.epochOffset >= renameEpochGap && v.TopicOf(p).Name != name
}

// CheckUndeleteLevel returns a *Rejection if the cluster is below the feature level of the trash.
func (v *View) CheckUndeleteLevel() error {
	if v.featureLevel < FeatureLevelUndelete {
		return LevelTooLow(undeleteSubject, FeatureLevelUndelete, v.featureLevel)
	}
	return nil
}

// PlanUndelete returns the topic as the command would restore it, or the *Rejection of the command. It ignores the
// terms.
func (v *View) PlanUndelete(c *metav1.UndeleteTopic) (*Topic, error) {
	t, r := v.planUndelete(c)
	return t, r.orNil()
}

func (v *View) planUndelete(c *metav1.UndeleteTopic) (*Topic, *Rejection) {
	uuid, r := parseUUID(c.GetUuid())
	if r != nil {
		return nil, r
	}
	known, ok := v.StoredTopic(uuid)
	switch {
	case !ok:
		return nil, reject(reason.TopicNotFound, "the topic with the id %x has been deleted permanently", uuid)
	case !known.Trashed() || known.RestoreID != c.GetRestoreId():
		return nil, reject(reason.TopicNotFound, "the topic with the id %x has already been restored as %s", uuid, known.Name)
	}
	if err := ValidateName(c.GetName()); err != nil {
		return nil, invalid("name", "%v", err)
	}
	t := *known
	t.Name, t.Deletion, t.Config = c.GetName(), nil, make(map[string]string)
	maps.Copy(t.Config, known.Config)
	maps.Copy(t.Config, c.GetSetConfig())
	if err := acceptConfig(v.featureLevel, t.Config); err != nil {
		return nil, invalid("config", "%v", err)
	}
	t.CompactionHeld = t.CompactionHeld && t.hasCompactPolicy()
	if r := v.checkLettersHaveTopic(&t); r != nil {
		return nil, r
	}
	if successor, taken := v.Topic(t.Name); taken {
		return &t, v.checkReplaceable(successor, c.GetReplace())
	}
	return &t, nil
}

// checkReplaceable verifies that a restore may take the name of a live topic. The repair of one mistake must not cause
// a second one, so that topic has to be the one that the operator has seen, and must remain restorable.
func (v *View) checkReplaceable(successor *Topic, c *metav1.DeleteTopic) *Rejection {
	if string(c.GetUuid()) != string(successor.key()) {
		return reject(reason.TopicExists,
			"topic %s already exists; restore the deleted topic under another name with --as, or in place of this one with --replace", successor.Name)
	}
	if r := successor.checkNotMirrored(); r != nil {
		return r
	}
	if c.GetExpiresMs() == 0 {
		return invalid("replace", "the current topic %s would be deleted permanently, because --undelete-window is 0; use --as", successor.Name)
	}
	return v.checkDeletion(successor, c)
}

// undeleteTopic returns a trashed topic to service. Its UUID and its partition ids stay, so the records, the committed
// offsets and the transactions need no change.
func (m *mutation) undeleteTopic(c *metav1.UndeleteTopic) *Rejection {
	t, r := m.planUndelete(c)
	if r != nil {
		return r
	}
	trashed, _ := m.StoredTopic(t.UUID)
	m.trash.remove(trashed) // first, so that the successor cannot evict it
	if successor, taken := m.Topic(t.Name); taken {
		needed := successor.NumPartitions()
		if letters, ok := m.LetterTopic(successor); ok {
			needed += letters.NumPartitions()
		}
		m.evictTrash(MaxTrashedPartitions-needed, c.GetReplace().GetTimeMs()) // so that it cannot evict itself
		if r := m.deleteTopic(c.GetReplace()); r != nil {
			return r
		}
	}
	if r := m.raiseEpochs(t, t.Name != trashed.Name, c.GetTerms()); r != nil {
		return r
	}
	m.postponeTombstones(t, trashed.Deletion.WindowMs())
	t.RestoreID = m.nextPartition
	m.nextPartition++
	// The shards have forgotten the producers, and any of them may have written to a successor.
	m.freshProducerID = m.nextProducerID
	t.FirstProducerID = m.freshProducerID
	m.setTopic(t)
	m.resubscribeAll(t, trashed.Name)
	m.journal.topics.add(m.index, t.Name)
	if r := m.undeleteLetters(trashed, c); r != nil {
		return r
	}
	m.shareLimits(t)
	m.notePurge(trashed, t, trashed.Deletion.DeletedMs)
	m.result.TopicUuid = t.UUID[:]
	return nil
}

// postponeTombstones gives consumers the time back in which they could not read the tombstones of a trashed topic. A
// restore has no time, so the whole window counts.
func (m *mutation) postponeTombstones(t *Topic, windowMs int64) {
	for known := range m.PartitionsOf(t) {
		if known.Tombstones.End > 0 && !known.Tombstones.Expired && m.featureLevel >= FeatureLevelSafeDefaults {
			p := *known
			p.Tombstones.SinceMs += windowMs
			m.partitions = m.partitions.Set(p.ID, &p)
		}
	}
}

// raiseEpochs returns the partitions of a restored topic to the counts of their shards, and lifts their leader epochs
// above any that the name has had. The last topic of that name may have been in other shards, so this works like a move
// from there.
func (m *mutation) raiseEpochs(t *Topic, renamed bool, terms map[uint32]uint64) *Rejection {
	for _, number := range m.RestoreShards(t) {
		if _, ok := terms[number]; !ok {
			return reject(reason.NoLeader, "topic %s has changed its shards during the restore, so the term of shard %d is missing", t.Name, number)
		}
	}
	previous, shards := m.placements.shards(t.Name), m.layout.edit()
	for known := range m.PartitionsOf(t) {
		p := *known
		floor := m.placements.epochFloor
		if int(p.Number) < len(previous) {
			h := previous[p.Number]
			floor = raiseEpochOffset(h.epochOffset, max(terms[h.shard], m.shardInfo(h.shard).term), terms[p.Shard])
		}
		if p.epochOffset = max(p.epochOffset, floor); renamed {
			p.epochOffset = min(p.epochOffset, math.MaxInt32-renameEpochGap) + renameEpochGap
		}
		shards[p.Shard].partitions++
		m.setResized(&p)
	}
	if t.NumPartitions() >= len(previous) {
		m.placements.remove(t.Name)
	}
	return nil
}

// RestoreShards returns the shards whose terms UndeleteTopic needs for a result of PlanUndelete, in ascending order.
// They hold its partitions, or have held those of the last topic with its name.
func (v *View) RestoreShards(t *Topic) []uint32 {
	needed := make(map[uint32]bool)
	for p := range v.PartitionsOf(t) {
		needed[p.Shard] = true
	}
	if successor, taken := v.Topic(t.Name); taken {
		for p := range v.PartitionsOf(successor) {
			needed[p.Shard] = true
		}
	}
	for _, number := range v.letterRestoreShards(t) {
		needed[number] = true
	}
	previous := v.placements.shards(t.Name)
	for _, h := range previous[:min(len(previous), t.NumPartitions())] {
		if v.ShardState(h.shard) != ShardRetired { // The metadata has the last term of a retired shard.
			needed[h.shard] = true
		}
	}
	return slices.Sorted(maps.Keys(needed))
}
