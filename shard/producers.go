package shard

import (
	"container/list"
	"iter"
	"math"
	"slices"

	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// producerRetentionMs is how long the state of an idle producer is kept, measured by the timestamps of the entries.
	producerRetentionMs = 24 * 60 * 60 * 1000
	// maxProducers limits the producer states of a shard, and separately those of writes with idempotency keys. The least
	// recently active state is evicted first.
	maxProducers = 100_000
	// FirstKeyedProducerID is the lowest producer id that is derived from an idempotency key. The ids that InitProducer
	// allocates are far below it.
	FirstKeyedProducerID = 1 << 62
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
	// tracked is set once a batch was stored with TrackedRules. Other states are evicted as older releases evict them.
	tracked bool
}

// isKeyed reports whether the state counts toward the limit for writes with idempotency keys.
func (p *producerState) isKeyed() bool { return p.tracked && p.key.producerID >= FirstKeyedProducerID }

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
	// The elements of both lists are *producerState, oldest first. Each write with an idempotency key is a new producer,
	// so in a shared list they would soon evict all others.
	order, keyed *list.List
	// forgotten is indexed by partition id.
	forgotten map[uint64]forgottenProducers
}

func newProducers() *producers {
	return &producers{byKey: make(map[producerKey]*list.Element), order: list.New(), keyed: list.New(), forgotten: make(map[uint64]forgottenProducers)}
}

func (ps *producers) lists() [2]*list.List { return [2]*list.List{ps.order, ps.keyed} }

func (ps *producers) listOf(p *producerState) *list.List {
	if p.isKeyed() {
		return ps.keyed
	}
	return ps.order
}

// all returns the states of each list, least recently active first. The caller may remove the current state.
func (ps *producers) all() iter.Seq[*producerState] {
	return func(yield func(*producerState) bool) {
		for _, l := range ps.lists() {
			for el := l.Front(); el != nil; {
				p := el.Value.(*producerState)
				if el = el.Next(); !yield(p) {
					return
				}
			}
		}
	}
}

// mayResume reports whether a producer without state may start above sequence 0.
func (ps *producers) mayResume(key producerKey, epoch int16, rules Rules) bool {
	return rules == KafkaRules || rules == TrackedRules && ps.forgotten[key.partitionID].contains(key.producerID, epoch)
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

// record adds a stored batch to the state of its producer, and returns that state.
func (ps *producers) record(key producerKey, timeMs int64, b producerBatch) *producerState {
	el := ps.byKey[key]
	if el == nil {
		el = ps.order.PushBack(&producerState{key: key, epoch: b.epoch, firstSequence: b.baseSequence})
		ps.byKey[key] = el
	}
	p := el.Value.(*producerState)
	ps.listOf(p).MoveToBack(el)
	if p.epoch != b.epoch {
		p.epoch, p.batches, p.firstSequence = b.epoch, nil, b.baseSequence
	}
	if len(p.batches) == rememberedBatches {
		copy(p.batches, p.batches[1:])
		p.batches = p.batches[:rememberedBatches-1]
	}
	p.batches = append(p.batches, b)
	p.timeMs = timeMs
	return p
}

// track marks the most recently active producer as tracked, which may move it to the other list.
func (ps *producers) track(p *producerState) {
	if !p.tracked {
		ps.remove(p)
		p.tracked = true
		ps.restore(p)
	}
}

// evict removes the least recently active producer if there are more than maxProducers. The producers of the open parts
// cannot be removed, so they do not count.
func (ps *producers) evict(nowMs int64, openParts int, inTransaction func(producerKey) bool) {
	for _, l := range ps.lists() {
		for l.Len() > maxProducers+openParts {
			ps.removeOldest(l, nowMs, inTransaction)
		}
	}
}

// expire removes the producers that have been idle for longer than producerRetentionMs.
func (ps *producers) expire(nowMs int64, inTransaction func(producerKey) bool) {
	for _, l := range ps.lists() {
		for l.Len() > 0 && nowMs-l.Front().Value.(*producerState).timeMs > producerRetentionMs {
			ps.removeOldest(l, nowMs, inTransaction)
		}
	}
}

// removeOldest removes the least recently active producer. A producer with an open transaction counts as active
// instead, because a retry of its batch would otherwise be stored twice.
func (ps *producers) removeOldest(l *list.List, nowMs int64, inTransaction func(producerKey) bool) {
	p := l.Front().Value.(*producerState)
	if inTransaction(p.key) {
		p.timeMs = nowMs
		l.MoveToBack(l.Front())
		return
	}
	ps.forget(p)
}

// forget removes a producer, and lets it resume at any sequence.
func (ps *producers) forget(p *producerState) {
	ps.remove(p)
	if id := p.key.partitionID; p.tracked && !p.isKeyed() { // a keyed write has no second batch
		ps.forgotten[id] = ps.forgotten[id].add(p.key.producerID, p.epoch)
	}
}

// forgetKey is like forget for a producer that may have no state.
func (ps *producers) forgetKey(key producerKey) {
	if el := ps.byKey[key]; el != nil {
		ps.forget(el.Value.(*producerState))
	}
}

// drop removes the producers of the given partitions.
func (ps *producers) drop(partitions map[uint64]bool) {
	for p := range ps.all() {
		if partitions[p.key.partitionID] {
			ps.remove(p)
		}
	}
	for id := range partitions {
		delete(ps.forgotten, id)
	}
}

func (ps *producers) remove(p *producerState) {
	ps.listOf(p).Remove(ps.byKey[p.key])
	delete(ps.byKey, p.key)
}

// clone returns a copy of the selected producers, in the order of all.
func (ps *producers) clone(selected func(producerKey) bool) (states []producerState) {
	for state := range ps.all() {
		if p := *state; selected(p.key) {
			p.batches = slices.Clone(p.batches)
			states = append(states, p)
		}
	}
	return states
}

// adopt adds what another shard knew about the producers of partitions that have arrived from it.
func (ps *producers) adopt(source *producers, partitions map[uint64]bool, nowMs int64) {
	for id, f := range source.forgotten {
		if partitions[id] {
			ps.forgotten[id] = f
		}
	}
	ps.merge(source.clone(func(key producerKey) bool { return partitions[key.partitionID] }), nowMs)
}

// merge adds producers that are in the order of all. Each is placed by the time of its last write, so that idle ones do not
// cause active ones to be evicted.
func (ps *producers) merge(states []producerState, nowMs int64) {
	var l *list.List
	var older *list.Element
	for _, p := range slices.Backward(states) {
		if own := ps.listOf(&p); own != l {
			l, older = own, own.Back()
		}
		p.timeMs = min(p.timeMs, nowMs) // the clock of the other shard may be ahead
		for older != nil && older.Value.(*producerState).timeMs > p.timeMs {
			older = older.Prev()
		}
		if older == nil {
			ps.byKey[p.key] = l.PushFront(&p)
		} else {
			ps.byKey[p.key] = l.InsertAfter(&p, older)
		}
	}
}

// restore adds p as the most recently active producer.
func (ps *producers) restore(p *producerState) {
	ps.byKey[p.key] = ps.listOf(p).PushBack(p)
}
