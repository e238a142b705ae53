package fsm

import (
	"slices"
	"sort"
)

// journalEntries is the minimum number of recent entries that a changeLog retains. It holds at most twice as many.
const journalEntries = 16_384

// journal lists recent changes, so that readers can follow them without scanning all topics. It is not replicated
// state, and snapshots omit it.
type journal struct {
	// origin identifies the journal. A restored snapshot starts a new one.
	origin *byte
	// topics has the names of the topics that were created or deleted.
	topics changeLog[string]
	// partitions has the ids of the partitions that were created, or whose size in the object store may have changed.
	partitions changeLog[uint64]
}

// changeLog lists the subjects of recent changes in log order.
type changeLog[T any] struct {
	// completeAfter is a log index. The list contains every change after it.
	completeAfter uint64
	entries       []change[T]
}

type change[T any] struct {
	index   uint64
	subject T
}

func (l *changeLog[T]) add(index uint64, subject T) {
	if len(l.entries) == 2*journalEntries {
		l.completeAfter, l.entries = l.entries[journalEntries-1].index, slices.Clone(l.entries[journalEntries:])
	}
	l.entries = append(l.entries, change[T]{index, subject})
}

// between returns the subjects of the changes between two cursors, or false if the list does not cover them.
func (l *changeLog[T]) between(from, to TopicCursor) (subjects []T, ok bool) {
	if from.origin != to.origin || from.index < l.completeAfter || from.index > to.index {
		return nil, false
	}
	for _, e := range l.entries[sort.Search(len(l.entries), func(i int) bool { return l.entries[i].index > from.index }):] {
		subjects = append(subjects, e.subject)
	}
	return subjects, true
}

// setResized stores a partition whose segments have changed.
func (m *mutation) setResized(p *Partition) {
	m.partitions = m.partitions.Set(p.ID, p)
	m.journal.partitions.add(m.index, p.ID)
}

// TopicCursor is a reader's position in the history of topics and their partitions. The zero value is the position of
// a reader that has seen no view yet.
type TopicCursor struct {
	origin *byte
	index  uint64
}

// TopicCursor returns the position of this view.
func (v *View) TopicCursor() TopicCursor { return TopicCursor{v.journal.origin, v.index} }

// TopicsChangedSince returns the names of the topics that were created or deleted after the cursor. A name may appear
// more than once. If ok is false, the journal does not cover the cursor, and the caller must compare all topics.
func (v *View) TopicsChangedSince(c TopicCursor) (names []string, ok bool) {
	return v.journal.topics.between(c, v.TopicCursor())
}

// PartitionsChangedSince is like TopicsChangedSince, but returns the ids of the partitions that were created, or whose
// SegmentBytes may have changed.
func (v *View) PartitionsChangedSince(c TopicCursor) (ids []uint64, ok bool) {
	return v.journal.partitions.between(c, v.TopicCursor())
}
