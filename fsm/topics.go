package fsm

import (
	"cmp"
	"maps"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func init() {
	declare((*mutation).createTopic, commandRules{})
	declare((*mutation).alterTopic, commandRules{})
	declare((*mutation).deleteTopic, commandRules{})
	declare((*mutation).purgeTopic, commandRules{})
}

func topicNotFound(name string) *Rejection {
	return reject(reason.TopicNotFound, "topic %s does not exist", quoteShort(name))
}

func parseUUID(b []byte) ([16]byte, *Rejection) {
	if len(b) != 16 || [16]byte(b) == [16]byte{} {
		return [16]byte{}, invalid("uuid", "must be a nonzero 16-byte UUID")
	}
	return [16]byte(b), nil
}

// createTopic creates a topic. A retry with the same UUID succeeds, even if the topic has since been deleted.
func (m *mutation) createTopic(c *metav1.CreateTopic) *Rejection {
	uuid, r := parseUUID(c.GetUuid())
	if r != nil {
		return r
	}
	if err := ValidateName(c.GetName()); err != nil {
		return invalid("name", "%v", err)
	}
	m.result.TopicUuid = uuid[:]
	if _, ok := m.deleted.Get(string(uuid[:])); ok {
		return nil
	}
	if t, ok := m.StoredTopic(uuid); ok {
		if t.Name != c.GetName() && t.RestoreID == 0 {
			return invalid("uuid", "already used by topic %s", t.Name)
		}
		return nil
	}
	if _, ok := m.Topic(c.GetName()); ok {
		return reject(reason.TopicExists, "topic %s already exists", c.GetName())
	}
	if n := c.GetPartitions(); n < 1 || n > MaxPartitions {
		return invalid("partitions", "got %d; must be between 1 and %d", n, MaxPartitions)
	}
	if err := acceptConfig(m.featureLevel, c.GetConfig()); err != nil {
		return invalid("config", "%v", err)
	}
	t := &Topic{Name: c.GetName(), UUID: uuid, Config: maps.Clone(c.GetConfig()), CreatedMs: c.GetTimeMs()}
	t.FirstProducerID = m.firstProducerIDOf(t.Name)
	if r := m.addPartitions(t, int(c.GetPartitions()), c.GetTimeMs()); r != nil {
		return r
	}
	m.setTopic(t)
	if jobs, ok := m.JobTopic(t); ok {
		m.shareLimits(jobs)
	}
	m.shareLimits(t)
	m.journal.topics.add(m.index, t.Name)
	return nil
}

func (m *mutation) setTopic(t *Topic) {
	m.topics = m.topics.Set(t.Name, t)
	m.topicsByUUID = m.topicsByUUID.Set(string(t.UUID[:]), t)
}

// addPartitions grows a topic to n partitions. The topic must not be in a View yet. New partitions are assigned to
// shards round robin, in placementOrder. If a deleted topic of the same name had a partition with the same number, that
// partition's shard is reused instead. The trash never keeps a topic from growing. nowMs is 0 if the time is unknown.
func (m *mutation) addPartitions(t *Topic, n int, nowMs int64) *Rejection {
	total := m.NumPartitions() + n - len(t.PartitionIDs)
	if total > MaxTotalPartitions {
		return invalid("partitions", "the cluster would have %d partitions; the limit is %d", total, MaxTotalPartitions)
	}
	m.evictTrash(MaxTotalPartitions-total, nowMs)
	ids := make([]uint64, len(t.PartitionIDs), n)
	copy(ids, t.PartitionIDs)
	previous := m.placements.shards(t.Name)
	if n >= len(previous) {
		m.placements.remove(t.Name)
	}
	order, shards, key := m.placementOrder(), m.layout.edit(), t.key()
	for i := 0; len(ids) < n; i++ {
		id := m.nextPartition
		m.nextPartition++
		h := home{shard: order[i%len(order)], epochOffset: m.placements.epochFloor}
		if len(ids) < len(previous) {
			h = m.inherit(previous[len(ids)], h.shard)
		}
		shards[h.shard].partitions++
		m.journal.partitions.add(m.index, id)
		m.partitions = m.partitions.Set(id, &Partition{
			ID:     id,
			Shard:  h.shard,
			Number: int32(len(ids)),

			topic:       key,
			epochOffset: h.epochOffset,
		})
		ids = append(ids, id)
	}
	t.PartitionIDs = ids
	return nil
}

func (m *mutation) alterTopic(c *metav1.AlterTopic) *Rejection {
	known, ok := m.Topic(c.GetName())
	if !ok {
		return topicNotFound(c.GetName())
	}
	if r := known.checkNotMirrored(); r != nil {
		return r
	}
	if err := acceptConfig(m.featureLevel, c.GetSetConfig()); err != nil {
		return invalid("set_config", "%v", err)
	}
	for _, key := range c.GetUnsetConfig() {
		if err := acceptConfigKey(m.featureLevel, key); err != nil {
			return invalid("unset_config", "%v", err)
		}
		if _, both := c.GetSetConfig()[key]; both {
			return invalid("unset_config", "%s is also in set_config", key)
		}
	}
	t := known.WithConfigsOf(c)
	if r := m.checkConfigChecksum(c.GetConfigChecksum(), known.Config, t.Config); r != nil {
		return r
	}
	if err := acceptConfig(m.featureLevel, t.Config); err != nil {
		return invalid("set_config", "%v", err)
	}
	if r := m.checkAlterable(known, c); r != nil {
		return r
	}
	if n := int64(c.GetPartitions()); n != 0 {
		if n < int64(len(t.PartitionIDs)) || n > MaxPartitions {
			return invalid("partitions", "got %d; must be between the current count %d and %d", n, len(t.PartitionIDs), MaxPartitions)
		}
		if r := m.addPartitions(t, int(n), 0); r != nil {
			return r
		}
	}
	m.setTopic(t)
	m.shareLimits(t)
	m.notePurge(known, t, c.GetTimeMs())
	m.result.TopicUuid = t.UUID[:]
	return nil
}

// deleteTopic moves a topic to the trash, or deletes it permanently. Deleting an unknown UUID succeeds.
func (m *mutation) deleteTopic(c *metav1.DeleteTopic) *Rejection {
	uuid, r := parseUUID(c.GetUuid())
	if r != nil {
		return r
	}
	t, ok := m.StoredTopic(uuid)
	if !ok {
		return nil
	}
	if r := m.checkDeletion(t, c); r != nil {
		return r
	}
	m.discardTopic(t, c)
	return nil
}

// discardTopic carries out a deletion that has passed its checks, for a topic and for its automatic dead letters.
func (m *mutation) discardTopic(t *Topic, c *metav1.DeleteTopic) {
	letters, hasLetters := m.LetterTopic(t)
	// The source of a mirror still has the records of a copy.
	if c.GetExpiresMs() == 0 || m.featureLevel < FeatureLevelUndelete || t.Mirrored() {
		m.removeTopic(t, c.GetTimeMs())
	} else if !t.Trashed() {
		m.trashTopic(t, c)
		defer m.evictTrash(MaxTrashedPartitions, c.GetTimeMs()) // The letters must be in the trash by then.
	}
	if t.Mirror != nil {
		m.forgetMirroredTopic(t)
	}
	if hasLetters {
		m.discardTopic(letters, c)
	}
}

func (v *View) checkDeletion(t *Topic, c *metav1.DeleteTopic) *Rejection {
	switch {
	case t.RestoreID != c.GetRestoreId():
		return reject(reason.TopicNotFound, "topic %s was deleted and has been restored since, so this request did not delete it", t.Name)
	case t.Name != c.GetName():
		return invalid("name", "the UUID belongs to topic %s", t.Name)
	case t.Trashed():
		return nil
	case v.Copying(t):
		return reject(reason.TopicMirrored, "mirror %s copies topic %s; pause or promote the topic before deleting it", t.Mirror.GetMirror(), t.Name)
	}
	return cmp.Or(v.checkDeletable(t), validateString("deleted_by", c.GetDeletedBy(), false))
}

// releaseName is the part of a deletion that clients can observe. It frees the name of a live topic, and records what a
// successor needs.
func (m *mutation) releaseName(t *Topic, nowMs int64) {
	homes, shards := make([]home, len(t.PartitionIDs)), m.layout.edit()
	for p := range m.PartitionsOf(t) {
		homes[p.Number] = home{shard: p.Shard, epochOffset: p.epochOffset}
		shards[p.Shard].partitions--
	}
	if m.featureLevel >= FeatureLevelSafeguards {
		m.freshProducerID = m.nextProducerID
	}
	if m.featureLevel >= FeatureLevelFloors {
		m.placements.add(t.Name, homes, m.freshProducerID, nowMs)
	} else if m.featureLevel >= FeatureLevelKafkaRules {
		m.placements.add(t.Name, homes, m.freshProducerID, 0)
	}
	m.noteSuccessor(t.Name)
	m.unsubscribeAll(t)
	m.journal.topics.add(m.index, t.Name)
	m.topics = m.topics.Delete(t.Name)
}

// removeTopic permanently deletes a live or a trashed topic. It returns the tombstone, which remains until every shard
// has purged the topic. All shards take part, because any of them may hold committed offsets for it.
func (m *mutation) removeTopic(t *Topic, nowMs int64) *DeletedTopic {
	unreadableMs := nowMs
	if t.Trashed() {
		// The deadline of a purge counts from the deletion, so that the window does not extend it.
		unreadableMs = t.Deletion.DeletedMs
		nowMs = cmp.Or(nowMs, unreadableMs)
		m.trash.remove(t)
	} else {
		m.releaseName(t, nowMs)
	}
	for p := range m.PartitionsOf(t) {
		m.releaseSegments(p.Segments, unreadableMs)
		m.enqueue(p.ID, p.Segments, unreadableMs)
		m.partitions = m.partitions.Delete(p.ID)
	}
	m.pruneMoves(nowMs)
	m.discardShareStarts(t)
	m.topicsByUUID = m.topicsByUUID.Delete(string(t.key()))
	tombstone := &DeletedTopic{UUID: t.UUID, Name: t.Name, PartitionIDs: t.PartitionIDs, PendingShards: m.ShardNumbers(), DeletedMs: nowMs}
	m.deleted = m.deleted.Set(string(t.key()), tombstone)
	return tombstone
}

// purgeTopic records that a shard has purged a deleted topic. The tombstone is removed once every shard has done so.
func (m *mutation) purgeTopic(c *metav1.PurgeTopic) *Rejection {
	uuid, r := parseUUID(c.GetUuid())
	if r != nil {
		return r
	}
	known, ok := m.deleted.Get(string(uuid[:]))
	if !ok {
		if t, stored := m.StoredTopic(uuid); stored {
			return wrongState("topic %s is not deleted", t.Name)
		}
		return nil
	}
	if n := c.GetShard(); m.featureLevel >= FeatureLevelFloors && n < m.NumShards() && c.GetTerm() > m.shardInfo(n).term {
		m.layout.edit()[n].term = c.GetTerm()
	}
	m.notePurged(known, c.GetShard())
	return nil
}

// notePurged stops a tombstone from waiting for a shard.
func (m *mutation) notePurged(known *DeletedTopic, shard uint32) {
	t := *known
	t.PendingShards = slices.DeleteFunc(slices.Clone(known.PendingShards), func(n uint32) bool { return n == shard })
	if len(t.PendingShards) == 0 {
		m.deleted = m.deleted.Delete(string(t.UUID[:]))
		if m.featureLevel >= FeatureLevelFloors {
			m.expirePlacements(t.DeletedMs)
		}
		return
	}
	m.deleted = m.deleted.Set(string(t.UUID[:]), &t)
}
