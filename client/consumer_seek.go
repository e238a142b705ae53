package client

import (
	"context"
	"maps"
	"slices"
)

// Position returns the offset at which Poll continues in a partition, or -1 if the offset is not known yet. After
// compaction or a transaction, the next record may have a higher offset. Position returns [ErrNotOwned] if the consumer does not
// read the partition.
func (r *Consumer) Position(tp TopicPartition) (int64, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p, err := r.ownedLocked(tp)
	if err != nil {
		return unknownOffset, err
	}
	return p.position, nil
}

// Lag returns the number of records in a partition that Poll has not returned yet, as of the last fetch, or -1 if the
// number is not known yet. It counts offsets, so it includes compacted and aborted records and transaction markers.
// It returns [ErrNotOwned] if the consumer does not read the partition.
func (r *Consumer) Lag(tp TopicPartition) (int64, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p, err := r.ownedLocked(tp)
	if err != nil {
		return unknownOffset, err
	}
	if p.position == unknownOffset || p.highWatermark == unknownOffset {
		return unknownOffset, nil
	}
	return max(p.highWatermark-p.position, 0), nil
}

func (r *Consumer) ownedLocked(tp TopicPartition) (*partition, error) {
	p := r.partitions[tp]
	if p == nil {
		return nil, r.notOwnedLocked(tp)
	}
	return p, nil
}

// Pause stops fetching the given partitions and excludes them from Poll. Their prefetched records are dropped to free
// the buffer for other partitions, and are fetched again after [Consumer.Resume]. If the consumer does not read one of
// the partitions, Pause returns [ErrNotOwned] and pauses none of them.
//
// A group member must keep calling Poll while its partitions are paused. A partition that is revoked and assigned again
// is no longer paused.
func (r *Consumer) Pause(tps ...TopicPartition) error { return r.setPaused(true, tps) }

// Resume resumes reading partitions that were paused by [Consumer.Pause].
func (r *Consumer) Resume(tps ...TopicPartition) error { return r.setPaused(false, tps) }

func (r *Consumer) setPaused(paused bool, tps []TopicPartition) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, tp := range tps {
		if _, err := r.ownedLocked(tp); err != nil {
			return err
		}
	}
	for _, tp := range tps {
		p := r.partitions[tp]
		if p.paused == paused {
			continue
		}
		p.paused = paused
		r.clearLocked(p)
	}
	return nil
}

// Seek sets the next offset that Poll returns for a partition. The offset must not be negative. If it is outside the
// log, the Reset policy applies. Seek returns [ErrNotOwned] if the consumer does not read the partition.
//
// Seek drops the prefetched records. An offset in a gap is valid. The new position is committed like any other, so
// seeking backward also rewinds the group. A group member should seek in OnAssigned, because its partitions change.
func (r *Consumer) Seek(tp TopicPartition, offset int64) error {
	if offset < 0 {
		return invalidFieldError("offset", "got %d; must not be negative", offset)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	p, err := r.ownedLocked(tp)
	if err != nil {
		return err
	}
	r.seekLocked(p, offset)
	return nil
}

// SeekTo resolves a position, such as [LogStart], [LogEnd] or [AtTime], in each of the given partitions and seeks to
// it.
func (r *Consumer) SeekTo(ctx context.Context, at Position, tps ...TopicPartition) error {
	byTopic := numbersByTopic(tps)
	for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
		for numbers := range slices.Chunk(byTopic[topic], maxOffsetsPerQuery) {
			offsets, err := NewAdmin(r.c).ListOffsets(ctx, topic, at.With(r.cfg.Isolation), numbers...)
			if err != nil {
				return err
			}
			for _, number := range numbers {
				if err := r.Seek(TopicPartition{topic, number}, offsets[number]); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// numbersByTopic returns the numbers of the partitions of each topic.
func numbersByTopic(tps []TopicPartition) map[string][]int32 {
	byTopic := make(map[string][]int32)
	for _, tp := range tps {
		byTopic[tp.Topic] = append(byTopic[tp.Topic], tp.Partition)
	}
	return byTopic
}
