package fsm

import (
	"fmt"
	"iter"
	"slices"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/persistent"
)

// Kafka clients cache a leader epoch for each topic name and partition number, and ignore metadata with a lower epoch.
// The epoch is derived from the Raft term of the partition's shard, and terms differ between shards. When a topic is
// recreated, each partition therefore goes to the same shard as its predecessor. A shard's term never decreases, so
// neither does the epoch. The partition also inherits its predecessor's epoch offset. If the shard has been retired
// since, its last term is known, and the offset is raised as in a move.
//
// From FeatureLevelFloors, old placements expire, so that they do not accumulate while topics come and go. The epoch floor
// takes their place: it exceeds their epochs, and is the epoch offset of each new partition without a known predecessor.

// Limits on the retained placements. When a limit is exceeded, the oldest placement is evicted. Like all limits in
// Apply, these can change only with a new feature level.
const (
	maxPlacements          = 50_000
	maxPlacementPartitions = MaxTotalPartitions
	// placementRetention also limits how often the epoch floor can build on itself, and so keeps it from overflowing.
	placementRetention = 6 * time.Hour
)

// home is the shard of a partition and its epoch offset there.
type home struct {
	shard       uint32
	epochOffset int32
}

// placement lists the homes of a deleted topic's partitions, by partition number.
type placement struct {
	topic  string
	shards []home
	// sequence orders placements by the time of the deletion.
	sequence uint64
	// firstProducerID is the next producer id at the deletion, or 0 if that was below FeatureLevelSafeguards.
	firstProducerID int64
	// deletedMs is the time of the deletion, or 0 if that was below FeatureLevelFloors.
	deletedMs int64
}

// placements holds the placements of the most recently deleted topics. A copy is independent of the original.
type placements struct {
	byTopic    persistent.Map[string, *placement]
	bySequence persistent.SortedMap[uint64, *placement]
	next       uint64
	partitions int
	// evictedProducerID is the highest firstProducerID of an evicted placement. Any new topic may have had such a placement.
	evictedProducerID int64
	epochFloor        int32
}

func newPlacements() placements {
	return placements{
		byTopic:    persistent.NewMap[string, *placement](),
		bySequence: persistent.NewSortedMap[uint64, *placement](),
	}
}

// shards returns the shards of the deleted topic with this name, by partition number, or nil if there is none.
func (ps *placements) shards(topic string) []home {
	if p, ok := ps.byTopic.Get(topic); ok {
		return p.shards
	}
	return nil
}

// add records the shards of a deleted topic. If an earlier topic of that name had more partitions, the shards of the
// extra partitions are retained.
func (ps *placements) add(topic string, shards []home, firstProducerID, deletedMs int64) {
	if earlier := ps.shards(topic); len(earlier) > len(shards) {
		shards = append(shards, earlier[len(shards):]...)
	}
	ps.remove(topic)
	p := &placement{topic: topic, shards: shards, sequence: ps.next, firstProducerID: firstProducerID, deletedMs: deletedMs}
	ps.byTopic, ps.bySequence = ps.byTopic.Set(topic, p), ps.bySequence.Set(p.sequence, p)
	ps.next++
	ps.partitions += len(shards)
	for oldest := range ps.all() {
		if ps.byTopic.Len() <= maxPlacements && ps.partitions <= maxPlacementPartitions {
			break
		}
		ps.remove(oldest.topic)
		ps.evictedProducerID = max(ps.evictedProducerID, oldest.firstProducerID)
	}
}

func (ps *placements) remove(topic string) {
	if p, ok := ps.byTopic.Get(topic); ok {
		ps.byTopic, ps.bySequence = ps.byTopic.Delete(topic), ps.bySequence.Delete(p.sequence)
		ps.partitions -= len(p.shards)
	}
}

// all returns the placements, oldest first.
func (ps *placements) all() iter.Seq[*placement] {
	return persistent.Values(ps.bySequence.All())
}

func (p *placement) item() *metav1.PlacementItem {
	item := &metav1.PlacementItem{Topic: p.topic, FirstProducerId: p.firstProducerID, DeletedMs: p.deletedMs}
	hasOffsets := slices.ContainsFunc(p.shards, func(h home) bool { return h.epochOffset != 0 })
	for _, h := range p.shards {
		item.Shards = append(item.Shards, h.shard)
		if hasOffsets {
			item.EpochOffsets = append(item.EpochOffsets, h.epochOffset)
		}
	}
	return item
}

func (ps *placements) restore(item *metav1.PlacementItem) {
	homes := make([]home, len(item.GetShards()))
	for i, shard := range item.GetShards() {
		if homes[i].shard = shard; i < len(item.GetEpochOffsets()) {
			homes[i].epochOffset = item.GetEpochOffsets()[i]
		}
	}
	ps.add(item.GetTopic(), homes, item.GetFirstProducerId(), item.GetDeletedMs())
}

// inherit returns the home of a partition whose predecessor had the given one. fallback is the shard to use if that of
// the predecessor is retired.
func (v *View) inherit(previous home, fallback uint32) home {
	if s := v.shardInfo(previous.shard); s.state == ShardRetired {
		return home{shard: fallback, epochOffset: raiseEpochOffset(previous.epochOffset, s.term, 0)}
	}
	return previous
}

// expirePlacements replaces old placements with the epoch floor. It runs when all shards have purged a topic that was
// deleted at nowMs, because they have then reported terms from after all earlier deletions.
//
// Unlike an eviction, it leaves evictedProducerID alone. Raising that would stop the check of first sequences for older
// producers in all new topics, whereas a producer of an expired topic merely has to retry.
func (m *mutation) expirePlacements(nowMs int64) {
	unreported := func(h home) bool { s := m.shardInfo(h.shard); return s.term == 0 && s.state != ShardRetired }
	for p := range m.placements.all() {
		// A time in the future also counts as old. It would otherwise hold up all later placements.
		age := time.UnixMilli(nowMs).Sub(time.UnixMilli(p.deletedMs)).Abs()
		if age < placementRetention || slices.ContainsFunc(p.shards, unreported) {
			return
		}
		for _, h := range p.shards {
			m.placements.epochFloor = max(m.placements.epochFloor, raiseEpochOffset(h.epochOffset, m.shardInfo(h.shard).term, 0))
		}
		m.placements.remove(p.topic)
	}
}

// NumPlacements returns the number of deleted topics whose shards the view retains.
func (v *View) NumPlacements() int { return v.placements.byTopic.Len() }

func (v *View) checkPlacements() error {
	for p := range v.placements.all() {
		if err := ValidateName(p.topic); err != nil {
			return fmt.Errorf("placement: %w", err)
		}
		for number, h := range p.shards {
			if h.shard >= v.NumShards() {
				return fmt.Errorf("placement of topic %s: partition %d has shard %d, but there are only %d shards", p.topic, number, h.shard, v.NumShards())
			}
		}
	}
	return nil
}
