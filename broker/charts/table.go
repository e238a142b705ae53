package charts

import (
	"cmp"
	"hash/maphash"
	"slices"
	"unsafe"

	"github.com/streamhouse/streamhouse/internal/sampling"
	"github.com/streamhouse/streamhouse/internal/topiclabel"
)

// other names the series that stands for several topics, groups or shards.
const other = topiclabel.Other

const (
	// scoreDecay halves the score of an idle series in about six minutes.
	scoreDecay = 0.99
	// minScore is the lowest score other than 0.
	minScore = 1e-6
	// keepBonus is the factor by which a series must outscore another to take its history. Without it, series with
	// similar loads would keep replacing each other, and none would have a history.
	keepBonus = 2
)

// series is the state of one key in a table. Sample numbers start at 1, so 0 means never.
type series struct {
	key     sampling.Key
	last    []float64 // the counters in the previous sample; nil for a gauge
	history history   // nil if the series is folded
	score   float32   // the recent peak, which ranks the series
	at      int32     // position of the values in table.current, plus one; 0 if the current sample lacks the series

	created int32 // the sample that created the series
	seen    int32 // the last sample that had the series
	active  int32 // the last sample with a value other than 0
	folded  int32 // the last sample whose value is unknown, because it was not 0 and is not in history
}

// table holds the samples of a schema. A sample consists of calls to add, followed by commit. A table is not safe for
// concurrent use.
type table struct {
	*schema

	// index finds a series by a seeded 64-bit hash, because storing each key again would double the size of a series.
	index map[uint64]*series
	seed  maphash.Seed
	all   []*series
	kept  []*series // the series that have a history

	// totals combines all series, and rest those that are folded. Both are keyed by Key.Detail.
	totals, rest map[string]history

	overflowed int32   // the last sample in which a value other than 0 belonged to no series, because of maxSeries
	floor      float32 // the value that a gauge must exceed to get a series in a table that is nearly full

	current  []float64 // the values of the sample in progress
	rejected float32   // the highest value in that sample that did not fit in the table
}

func newTable(s *schema) *table {
	return &table{
		schema: s, index: make(map[uint64]*series), seed: maphash.MakeSeed(),
		totals: make(map[string]history), rest: make(map[string]history),
	}
}

func (t *table) find(key sampling.Key) *series { return t.index[maphash.Comparable(t.seed, key)] }

// overflowKey returns the key under which a table counts the keys that exceed its capacity.
func overflowKey(detail string) sampling.Key {
	return sampling.Key{Topic: other, Group: other, Number: -1, Detail: detail}
}

func (s *series) isOverflow() bool { return s.key.Number < 0 }

// discard removes the values of some keys from the sample in progress.
func (t *table) discard(keys []sampling.Key) {
	for _, key := range keys {
		if s := t.find(key); s != nil {
			s.at = 0
		}
	}
}

// add records values of sample seq.
func (t *table) add(seq int32, f *Field, key sampling.Key, values []float64) {
	s := t.find(key)
	if s == nil {
		peak := slices.Max(values)
		if t.kind == counter && peak == 0 {
			return
		}
		if !t.hasRoom(float32(peak)) {
			if key = overflowKey(key.Detail); peak != 0 {
				t.overflowed, t.rejected = seq, max(t.rejected, float32(peak))
			}
			s = t.find(key)
		}
	}
	if s == nil {
		s = &series{key: key, created: seq, folded: t.overflowed}
		t.index[maphash.Comparable(t.seed, key)] = s
		t.all = append(t.all, s)
	}
	if s.at == 0 {
		s.at = int32(len(t.current)) + 1
		t.current = append(t.current, make([]float64, t.width)...)
	}
	dst := t.valuesOf(s)[f.offset:]
	for i, v := range values {
		if t.kind == maxGauge {
			dst[i] = max(dst[i], v) // no sampled gauge is negative
		} else {
			dst[i] += v
		}
	}
}

func (t *table) hasRoom(value float32) bool {
	if t.labels == 0 {
		return true
	}
	return len(t.all) < t.maxSeries && (t.kind == counter || len(t.all) < t.maxSeries*3/4 || value > t.floor)
}

// valuesOf returns the values of a series in the current sample, or nil if it has none.
func (t *table) valuesOf(s *series) []float64 {
	if s.at == 0 {
		return nil
	}
	return t.current[s.at-1:][:t.width]
}

// commit stores sample seq. It calls observe with the increases of each counter that has changed.
func (t *table) commit(seq int32, observe func(s *series, increases []float64)) {
	var candidates []*series
	for _, s := range t.all {
		t.update(seq, s)
		if t.kind == counter && s.active == seq {
			observe(s, t.valuesOf(s))
		}
		if s.history != nil || !s.isOverflow() && s.seen == seq && (t.kind != counter || s.active == seq) {
			candidates = append(candidates, s)
		}
	}
	t.assignHistories(seq, candidates)
	t.store(seq)
	t.prune(seq)
	t.current = nil
}

// update turns the current counters of a series into increases, and updates its score.
func (t *table) update(seq int32, s *series) {
	if s.score *= scoreDecay; s.score < minScore {
		s.score = 0
	}
	values := t.valuesOf(s)
	if values == nil {
		s.last = nil // if the series returns, it has started again from 0
		return
	}
	s.seen = seq
	if t.kind == counter {
		t.subtractLast(seq, s, values)
	}
	sum := 0.0
	for _, v := range values {
		sum += v
	}
	if sum > 0 {
		s.active, s.score = seq, max(s.score, float32(sum))
	}
}

// subtractLast replaces counters with their increases. Every counter starts at 0 in this process, so the whole value of
// a new series is an increase, as is the whole value after a reset. The exception is a key that moves out of the
// overflow series, whose past increases have been counted there.
func (t *table) subtractLast(seq int32, s *series, values []float64) {
	if s.last == nil {
		s.last = make([]float64, len(values))
		if overflow := t.find(overflowKey(s.key.Detail)); s.created == seq && overflow != nil && overflow.created < seq {
			copy(s.last, values)
			s.folded = seq
		}
	}
	for i, v := range values {
		switch {
		case v >= s.last[i]:
			values[i] -= s.last[i]
		case s.isOverflow():
			values[i] = 0
		}
		s.last[i] = v
	}
}

// assignHistories gives a history to the candidates with the highest scores, and folds the others.
func (t *table) assignHistories(seq int32, candidates []*series) {
	needed := 0
	for _, s := range candidates {
		needed += t.columnsNeeded(s)
	}
	free := needed
	if t.labels != 0 && needed > t.maxColumns {
		free = t.maxColumns
		slices.SortFunc(candidates, func(a, b *series) int { return cmp.Compare(b.claim(), a.claim()) })
	}
	t.kept = nil
	for _, s := range candidates {
		if free -= t.columnsNeeded(s); free < 0 || s.history != nil && s.seen < seq-slots {
			t.fold(s)
			continue
		}
		if s.history == nil {
			s.history = t.zeroHistory(s, seq-1)
		}
		t.kept = append(t.kept, s)
	}
}

// claim returns the priority of a series for a history. A series that has one wins a tie, even at a score of 0.
func (s *series) claim() float32 {
	if s.history != nil {
		return s.score*keepBonus + minScore/2
	}
	return s.score
}

// columnsNeeded returns the size that the history of a series has after the current sample.
func (t *table) columnsNeeded(s *series) (n int) {
	values := t.valuesOf(s)
	for i := range t.width {
		if s.history != nil && s.history[i] != nil || values != nil && t.kind.has(float32(values[i])) {
			n++
		}
	}
	return n
}

// zeroHistory returns what is known about a folded series up to sample seq: it was 0 after the last folded value.
func (t *table) zeroHistory(s *series, seq int32) history {
	h := make(history, t.width)
	if t.kind != counter {
		for n := max(s.created, s.folded+1, seq-slots+1); n <= seq; n++ {
			h.column(t.kind, 0)[slotOf(n)] = 0
		}
	}
	return h
}

// fold moves the history of a series, if it has one, into the rest.
func (t *table) fold(s *series) {
	if s.history != nil {
		t.shared(t.rest, s.key.Detail).merge(t.kind, s.history)
		s.history, s.folded = nil, max(s.folded, s.active)
	}
}

func (t *table) shared(byDetail map[string]history, detail string) history {
	h := byDetail[detail]
	if h == nil {
		h = make(history, t.width)
		byDetail[detail] = h
	}
	return h
}

// store writes the current values to the histories.
func (t *table) store(seq int32) {
	slot := slotOf(seq)
	for _, byDetail := range []map[string]history{t.totals, t.rest} {
		for _, h := range byDetail {
			h.clear(t.kind, slot)
		}
	}
	for _, s := range t.all {
		s.history.clear(t.kind, slot)
		values := t.valuesOf(s)
		if s.at = 0; values == nil || t.kind == counter && s.active != seq {
			continue
		}
		if t.labels != 0 {
			t.shared(t.totals, s.key.Detail).add(t.kind, slot, values)
		}
		if s.history != nil {
			s.history.add(t.kind, slot, values)
		} else {
			t.shared(t.rest, s.key.Detail).add(t.kind, slot, values)
			s.folded = max(s.folded, s.active)
		}
	}
}

// prune removes the series that no longer exist and have no history. If a table of gauges is full, it also removes the
// lowest quarter, and reserves that capacity for the highest values that were rejected. Counters must stay, because
// their last values are needed.
func (t *table) prune(seq int32) {
	t.floor, t.rejected = t.rejected/2, 0
	limit := len(t.all)
	if t.kind != counter && t.labels != 0 && len(t.all) >= t.maxSeries {
		slices.SortFunc(t.all, func(a, b *series) int { return cmp.Compare(b.score, a.score) })
		limit = t.maxSeries * 3 / 4
		t.floor = max(t.floor, t.all[limit].score)
	}
	remaining := t.all[:0]
	for i, s := range t.all {
		if s.history != nil || s.seen == seq && i < limit {
			remaining = append(remaining, s)
			continue
		}
		if s.seen == seq {
			t.overflowed = max(t.overflowed, s.folded)
		}
		delete(t.index, maphash.Comparable(t.seed, s.key))
	}
	clear(t.all[len(remaining):])
	t.all = remaining
}

// bytes estimates the memory of the table. It excludes the names, which the metrics hold anyway.
func (t *table) bytes() int {
	const indexBytes = 40 // the entries in index and all
	perSeries := int(unsafe.Sizeof(series{})) + indexBytes
	if t.kind == counter {
		perSeries += 8 * t.width
	}
	columns := 0
	for _, s := range t.kept {
		columns += s.history.columns()
	}
	for _, byDetail := range []map[string]history{t.totals, t.rest} {
		for _, h := range byDetail {
			columns += h.columns()
		}
	}
	return len(t.all)*perSeries + columns*int(unsafe.Sizeof(column{}))
}
