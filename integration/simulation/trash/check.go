package trash

import (
	"maps"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/integration/simulation/history"
)

// location is where a read has found a record.
type location struct {
	id        ID
	partition int32
	offset    int64
}

// check adds the violations that only the whole book shows.
func (b *book) check() {
	found := make(map[string][]location)
	for _, id := range b.ids() {
		t := b.topics[id]
		if !t.goneAt.IsZero() && t.goneAt.Before(t.keptUntil) && !t.permanent {
			b.report(history.ExpiredAndRestored, id, -1, "the topic had expired by %s, but its last deletion or restore keeps it until %s",
				clock(t.goneAt), clock(t.keptUntil))
		}
		for number := range int32(Partitions) {
			for _, offset := range slices.Sorted(maps.Keys(t.logs[number].values)) {
				v := t.logs[number].values[offset]
				if b.byValue[v] == nil {
					b.report(history.Phantom, id, number, "offset %d is %q, which was never written", offset, v)
				}
				found[v] = append(found[v], location{id, number, offset})
			}
		}
	}
	for _, w := range b.writes {
		b.checkWrite(w, found[w.Value])
	}
	for _, f := range b.fetches {
		b.checkFetch(f)
	}
}

// checkFetch compares a committed offset with the last commit that was acknowledged before the request.
func (b *book) checkFetch(f fetch) {
	ambiguous := slices.ContainsFunc(b.tenures, func(t *tenure) bool { return t.name == f.name && t.id != f.id && t.overlaps(f.interval) })
	for _, c := range slices.Backward(f.commits) {
		if ambiguous || c.offset == f.offset {
			return
		}
		if b.precedes(c.interval, f.interval) {
			// A commit whose outcome is unknown may arrive after later ones.
			if !slices.ContainsFunc(f.commits, func(o commit) bool { return o.end.IsZero() && o.offset == f.offset }) {
				b.report(history.CommitLost, f.id, f.partition, "offset %d was committed at %s, but the group was at %d at %s",
					c.offset, clock(c.end), f.offset, clock(f.end))
			}
			return
		}
	}
}

func (b *book) checkWrite(w *Write, found []location) {
	candidates := b.candidates(w)
	for i, at := range found {
		if !slices.Contains(candidates, at.id) {
			b.report(history.TrashWritten, at.id, at.partition, "offset %d is %q, although no node knew the topic as %s from %s to %s",
				at.offset, w.Value, w.Topic, clock(w.begin), clock(w.end))
		}
		spansRestore := slices.ContainsFunc(b.restores, func(restore *interval) bool { return restore.overlaps(w.inFlight()) })
		if i > 0 && found[i-1].id == at.id && w.acknowledged && !spansRestore {
			b.report(history.Duplicated, at.id, at.partition, "%q is at the offsets %d and %d", w.Value, found[i-1].offset, at.offset)
		}
	}
	for _, delivery := range w.deliveries {
		if !slices.ContainsFunc(b.tenures, func(t *tenure) bool { return slices.Contains(candidates, t.id) && t.overlaps(delivery) }) {
			b.report(history.TrashRead, w.Topic, w.Partition, "the queue delivered %q at %s, although all nodes knew that its topic was deleted",
				w.Value, clock(delivery.end))
		}
	}
	stored := slices.ContainsFunc(found, func(at location) bool {
		return at.partition == w.Partition && (w.offset < 0 || at.offset == w.offset)
	})
	if w.acknowledged && !stored && !slices.ContainsFunc(candidates, func(id ID) bool { return b.mayHaveHeld(id, w) }) {
		b.report(history.NotRestored, w.Topic, w.Partition, "%q was acknowledged at offset %d at %s, but none of the topics %v has it there",
			w.Value, w.offset, clock(w.end), candidates)
	}
}

// mayHaveHeld reports whether a topic may have had an acknowledged record that no read has found.
func (b *book) mayHaveHeld(id ID, w *Write) bool {
	l := &b.topic(id).logs[w.Partition]
	if w.recovered && l.lostFrom != nil && (w.offset < 0 || w.offset >= *l.lostFrom) {
		return true
	}
	return !slices.ContainsFunc(l.reads, func(r read) bool {
		covers := w.offset >= 0 && w.offset < r.endOffset || b.precedes(w.interval, r.interval)
		return covers && !b.mayHaveExpired(w, r.end)
	})
}

// skipped returns the first record of a partition that the worker has not accepted, if the queue consumes its topic.
func (b *book) skipped(id ID, partition int32) (first int64, ok bool) {
	values, consumed := b.topic(id).logs[partition].values, false
	for _, offset := range slices.Sorted(maps.Keys(values)) {
		w := b.byValue[values[offset]]
		if w == nil {
			continue
		}
		// A record that two topics have does not show which of them the queue consumes.
		consumed = consumed || w.subscribed && len(b.candidates(w)) == 1
		if !ok && !w.accepted && w.mustBeVisible() && !b.mayHaveExpired(w, time.Now()) {
			first, ok = offset, true
		}
	}
	return first, ok && consumed
}
