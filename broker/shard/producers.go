package shard

import (
	"container/list"
	"math"
	"slices"

	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// producerRetentionMs is how long the state of an idle producer is kept, measured by the timestamps of the entries.
	producerRetentionMs = 24 * 60 * 60 * 1000
	// maxProducers limits the producer states of a shard. The least recently active state is evicted first.
	maxProducers = 100_000
	// rememberedBatches is the number of recent batches per producer whose offsets are kept for deduplication, as in
	// Kafka.
	rememberedBatches = 5
)

// producerKey identifies a producer in one partition.
type producerKey struct {
	partitionID uint64
	producerID  int64
}

// producerBatch is a batch that was stored.
type producerBatch struct {
	epoch        int16
	baseSequence int32
	records      int32
	baseOffset   int64
	// maxTimestampMs is 0 for a batch with NativeRules.
	maxTimestampMs int64
}

// producerState is the deduplication state of one producer in one partition.
type producerState struct {
	key     producerKey
	epoch   int16
	timeMs  int64
	batches []producerBatch // newest last, at most rememberedBatches
	// firstSequence is the first sequence number that was stored in this epoch. Only Kafka producers can start above 0.
	firstSequence int32
}

// nextSequence returns the next expected sequence number. Sequence numbers wrap to 0 after the largest int32 (KIP-98).
func (p *producerState) nextSequence() int32 {
	last := p.batches[len(p.batches)-1]
	return addSequence(last.baseSequence, last.records)
}

func addSequence(seq, n int32) int32 {
	return int32((int64(seq) + int64(n)) & math.MaxInt32)
}

// producers are the producer states of a shard, ordered by their last write.
type producers struct {
	byKey map[producerKey]*list.Element
	order *list.List // elements are *producerState, oldest first
}

func newProducers() *producers {
	return &producers{byKey: make(map[producerKey]*list.Element), order: list.New()}
}

// check reports whether a batch is new, is a duplicate, or must be rejected. It does not modify the state.
func (ps *producers) check(key producerKey, epoch int16, base, records int32) AppendResult {
	el := ps.byKey[key]
	if el == nil {
		if base != 0 {
			return AppendResult{Reason: reason.UnknownProducer}
		}
		return AppendResult{}
	}
	p := el.Value.(*producerState)
	switch {
	case epoch < p.epoch:
		return AppendResult{Reason: reason.ProducerFenced}
	case epoch > p.epoch:
		if base != 0 {
			return AppendResult{Reason: reason.OutOfOrderSequence}
		}
		return AppendResult{}
	}
	for _, b := range p.batches {
		if b.baseSequence == base && b.records == records {
			return AppendResult{BaseOffset: b.baseOffset, Duplicate: true, MaxTimestampMs: b.maxTimestampMs}
		}
	}
	next := p.nextSequence()
	if base == next {
		return AppendResult{}
	}
	// Clients treat DUPLICATE_SEQUENCE as success, so it may be returned only if every sequence number of the batch was
	// stored. The state does not record whether the sequence has wrapped, so numbers from before a wrap do not count as
	// stored. If base is below next by more than half of the int32 range, the producer is assumed to have skipped ahead
	// and wrapped, which is a gap and not a duplicate.
	if base >= p.firstSequence && int64(base)+int64(records) <= int64(next) && next-base <= math.MaxInt32/2 {
		return AppendResult{Reason: reason.DuplicateSequence}
	}
	return AppendResult{Reason: reason.OutOfOrderSequence, ExpectedSequence: next}
}

// record adds a stored batch to the state of its producer.
func (ps *producers) record(key producerKey, timeMs int64, b producerBatch) {
	el := ps.byKey[key]
	if el == nil {
		el = ps.order.PushBack(&producerState{key: key, epoch: b.epoch, firstSequence: b.baseSequence})
		ps.byKey[key] = el
	} else {
		ps.order.MoveToBack(el)
	}
	p := el.Value.(*producerState)
	if p.epoch != b.epoch {
		p.epoch, p.batches, p.firstSequence = b.epoch, nil, b.baseSequence
	}
	if len(p.batches) == rememberedBatches {
		copy(p.batches, p.batches[1:])
		p.batches = p.batches[:rememberedBatches-1]
	}
	p.batches = append(p.batches, b)
	p.timeMs = timeMs
}

// evict removes the least recently active producer if there are more than maxProducers. The producers of the open parts
// cannot be removed, so they do not count.
func (ps *producers) evict(nowMs int64, openParts int, inTransaction func(producerKey) bool) {
	for ps.order.Len() > maxProducers+openParts {
		ps.removeOldest(nowMs, inTransaction)
	}
}

// expire removes the producers that have been idle for longer than producerRetentionMs.
func (ps *producers) expire(nowMs int64, inTransaction func(producerKey) bool) {
	for ps.order.Len() > 0 && nowMs-ps.order.Front().Value.(*producerState).timeMs > producerRetentionMs {
		ps.removeOldest(nowMs, inTransaction)
	}
}

// removeOldest removes the least recently active producer. A producer with an open transaction counts as active
// instead, because a retry of its batch would otherwise be stored twice.
func (ps *producers) removeOldest(nowMs int64, inTransaction func(producerKey) bool) {
	el := ps.order.Front()
	if p := el.Value.(*producerState); inTransaction(p.key) {
		p.timeMs = nowMs
		ps.order.MoveToBack(el)
		return
	}
	ps.remove(el)
}

// drop removes the producers of the given partitions.
func (ps *producers) drop(partitions map[uint64]bool) {
	var next *list.Element
	for el := ps.order.Front(); el != nil; el = next {
		next = el.Next()
		if partitions[el.Value.(*producerState).key.partitionID] {
			ps.remove(el)
		}
	}
}

func (ps *producers) remove(el *list.Element) {
	ps.order.Remove(el)
	delete(ps.byKey, el.Value.(*producerState).key)
}

// clone returns a copy of the selected producers, least recently active first.
func (ps *producers) clone(selected func(producerKey) bool) (states []producerState) {
	for el := ps.order.Front(); el != nil; el = el.Next() {
		if p := *el.Value.(*producerState); selected(p.key) {
			p.batches = slices.Clone(p.batches)
			states = append(states, p)
		}
	}
	return states
}

// merge adds the producers of partitions that have arrived, which are sorted by their last write. Each is placed by that
// time, so that idle ones do not cause active ones to be evicted.
func (ps *producers) merge(states []producerState, nowMs int64) {
	older := ps.order.Back()
	for _, p := range slices.Backward(states) {
		p.timeMs = min(p.timeMs, nowMs) // the clock of the other shard may be ahead
		for older != nil && older.Value.(*producerState).timeMs > p.timeMs {
			older = older.Prev()
		}
		if older == nil {
			ps.byKey[p.key] = ps.order.PushFront(&p)
		} else {
			ps.byKey[p.key] = ps.order.InsertAfter(&p, older)
		}
	}
}

// restore adds p as the most recently active producer.
func (ps *producers) restore(p *producerState) {
	ps.byKey[p.key] = ps.order.PushBack(p)
}
