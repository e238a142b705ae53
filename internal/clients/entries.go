package clients

import (
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"
)

const (
	maxTopicEntries = 50_000
	// maxNamedTopicsPerRow is the number of entries up to which a row notes a topic that a request has only named.
	maxNamedTopicsPerRow = 1000
	// maxGroupBytes limits the memory of all group entries. Unlike a topic's name, a group's name is a copy.
	maxGroupBytes   = 1 << 20
	groupEntryBytes = 48
	maxGroupsPerRow = 1000
	// maxResourceBytes limits the name of a group, and of a topic in a failure.
	maxResourceBytes = 255
)

// use is a way to use a topic.
type use int

const (
	wrote use = iota
	read
	named // by any other request, or by one that has failed
)

// topicEntry is a client's use of the topic with the id. Name is what the client has last called it. The entry outlasts
// the topic's time in the trash, so a row can have several entries with one name, of which the first was used last.
type topicEntry struct {
	Topic

	bytes  [named]int64
	lastMs [named + 1]int64
}

func (e *topicEntry) lastTransferMs() int64 { return max(e.lastMs[wrote], e.lastMs[read]) }

// currentName is Config.TopicName for the topic of an entry.
func (t *Table) currentName(e *topicEntry) (name string, stored bool) {
	if t.cfg.TopicName == nil {
		return e.Name, true
	}
	return t.cfg.TopicName(e.ID)
}

func (e *topicEntry) lastUseMs() int64 { return slices.Max(e.lastMs[:]) }

type groupEntry struct {
	name   string
	lastMs int64
}

func groupCost(name string) int64 { return int64(groupEntryBytes + len(name)) }

// isListable reports whether a list can show the name unchanged. A truncated or repaired name would not be subject to
// the ACLs of the real one.
func isListable(name string) bool {
	return name != "" && len(name) <= maxResourceBytes && utf8.ValidString(name)
}

// budget limits the entries of one kind in all rows.
type budget struct {
	limit int64
	used  atomic.Int64
}

func (b *budget) take(cost int64) bool {
	if b.used.Add(cost) > b.limit {
		b.used.Add(-cost)
		return false
	}
	return true
}

// excess returns how much must be evicted to keep 2% free. Counting cannot evict the entries of other rows, so the
// sampler frees capacity in advance.
func (b *budget) excess() int64 { return b.used.Load() - (b.limit - b.limit/50) }

// searchTopic is slices.BinarySearchFunc without the copy of an entry for each comparison.
func searchTopic(entries []topicEntry, name string) (int, bool) {
	low, high := 0, len(entries)
	for low < high {
		switch i := (low + high) / 2; {
		case entries[i].Name == name:
			for i > 0 && entries[i-1].Name == name {
				i--
			}
			return i, true
		case entries[i].Name < name:
			low = i + 1
		default:
			high = i
		}
	}
	return low, false
}

// useTopicLocked returns the topic's entry, or nil if it has none.
func (r *Row) useTopicLocked(name string, u use, bytes int) *topicEntry {
	t := r.table
	i, found := searchTopic(r.topics, name)
	// Only one use in each tick pays for the lookup that notices a deletion or a replacement.
	if !found || !t.clock.isCurrent(r.topics[i].lastMs[u]) {
		topic, exists := t.cfg.Topic(name)
		if !exists || name == "" {
			return nil
		}
		if !found || r.topics[i].ID != topic.ID {
			if i, found = r.placeTopicLocked(topic, u); !found {
				return nil
			}
		}
		t.clock.stamp(&r.topics[i].lastMs[u])
	}
	e := &r.topics[i]
	if u != named {
		e.bytes[u] += int64(bytes)
	}
	return e
}

// placeTopicLocked makes a topic's entry the first with its name, and returns its index. It returns false if there is
// no capacity for the entry.
func (r *Row) placeTopicLocked(topic Topic, u use) (int, bool) {
	t, e, old := r.table, topicEntry{}, -1
	// A tool that looks up all topics gets here for each of them, so it must not scan the row. It hides no writer or
	// reader, so it is no overflow either.
	if u == named && (len(r.topics) >= maxNamedTopicsPerRow || t.topics.used.Load() >= t.topics.limit/2) {
		return 0, false
	}
	for i := 0; t.cfg.TopicName != nil && i < len(r.topics) && old < 0; i++ {
		if r.topics[i].ID == topic.ID {
			old = i
		}
	}
	switch {
	case old >= 0: // the topic was restored
		e = r.topics[old]
		r.topics = slices.Delete(r.topics, old, old+1)
	case !t.topics.take(1):
		t.noteOverflow()
		return 0, false
	}
	e.Topic = topic
	i, _ := searchTopic(r.topics, topic.Name)
	r.topics = insert(r.topics, i, e)
	return i, true
}

func searchGroup(entries []groupEntry, name string) (int, bool) {
	return slices.BinarySearchFunc(entries, name, func(e groupEntry, name string) int { return strings.Compare(e.name, name) })
}

// useGroupLocked returns the row's copy of the name, or "" if the group has no entry.
func (r *Row) useGroupLocked(name string) string {
	i, found := searchGroup(r.groups, name)
	if !found {
		if !isListable(name) {
			return ""
		}
		if len(r.groups) == maxGroupsPerRow || !r.table.groups.take(groupCost(name)) {
			r.table.noteOverflow()
			return ""
		}
		r.groups = insert(r.groups, i, groupEntry{name: strings.Clone(name)})
	}
	r.table.clock.stamp(&r.groups[i].lastMs)
	return r.groups[i].name
}

// insert is slices.Insert with an eighth of spare capacity. Doubling would exceed the table's memory limit.
func insert[E any](s []E, i int, e E) []E {
	if len(s) == cap(s) {
		s = append(make([]E, 0, len(s)+len(s)/8+1), s...)
	}
	return slices.Insert(s, i, e)
}

// remove is slices.DeleteFunc that also frees the memory.
func remove[E any](s []E, del func(E) bool) []E {
	kept := slices.DeleteFunc(s, del)
	if len(kept) == len(s) {
		return s
	}
	return append(make([]E, 0, len(kept)), kept...)
}

func (r *Row) removeTopicsLocked(del func(topicEntry) bool) {
	before := len(r.topics)
	r.topics = remove(r.topics, del)
	r.table.topics.used.Add(int64(len(r.topics) - before))
}

func (r *Row) removeGroupsLocked(del func(groupEntry) bool) {
	r.groups = remove(r.groups, func(e groupEntry) bool {
		if !del(e) {
			return false
		}
		r.table.groups.used.Add(-groupCost(e.name))
		if f := r.lastFailure; f != nil && f.group == e.name {
			f.group = ""
		}
		return true
	})
}

// sweepEntries removes the entries of permanently deleted topics, the expired entries, and the longest idle ones if
// capacity is short.
func (t *Table) sweepEntries(rows []*Row, now time.Time) {
	t.evictMinorTopics(rows)
	topicsUpTo := t.evictionTime(rows, now, t.topics.excess(), func(r *Row, add func(ms, cost int64)) {
		for i := range r.topics {
			add(r.topics[i].lastUseMs(), 1)
		}
	})
	groupsUpTo := t.evictionTime(rows, now, t.groups.excess(), func(r *Row, add func(ms, cost int64)) {
		for _, e := range r.groups {
			add(e.lastMs, groupCost(e.name))
		}
	})
	idleMs := now.Add(-minIdle).UnixMilli()
	for _, r := range rows {
		r.mu.Lock()
		r.removeTopicsLocked(func(e topicEntry) bool {
			_, stored := t.currentName(&e)
			return !stored || e.lastUseMs() <= topicsUpTo
		})
		before := len(r.groups)
		r.removeGroupsLocked(func(e groupEntry) bool {
			return e.lastMs <= groupsUpTo || before == maxGroupsPerRow && e.lastMs <= idleMs
		})
		if before == maxGroupsPerRow && len(r.groups) < before {
			t.noteOverflow()
		}
		r.mu.Unlock()
	}
}

// evictMinorTopics frees capacity for the writers and readers of live topics, at the expense of all other entries.
func (t *Table) evictMinorTopics(rows []*Row) {
	for i := 0; i < len(rows) && t.topics.excess() > 0; i++ {
		rows[i].mu.Lock()
		rows[i].removeTopicsLocked(func(e topicEntry) bool {
			name, stored := t.currentName(&e)
			minor := stored && (name == "" || e.lastTransferMs() == 0)
			if minor && e.lastTransferMs() != 0 {
				t.noteOverflow()
			}
			return minor
		})
		rows[i].mu.Unlock()
	}
}

// evictionTime returns the time of last use up to which entries must go, to expire or to free the excess.
func (t *Table) evictionTime(rows []*Row, now time.Time, excess int64, entries func(r *Row, add func(ms, cost int64))) int64 {
	upTo, idleMs := now.Add(-maxIdle).UnixMilli(), now.Add(-minIdle).UnixMilli()
	if excess <= 0 {
		return upTo
	}
	costs := make(map[int64]int64)
	var times []int64
	for _, r := range rows {
		r.mu.Lock()
		entries(r, func(ms, cost int64) {
			if ms > idleMs {
				return
			}
			if costs[ms] == 0 {
				times = append(times, ms)
			}
			costs[ms] += cost
		})
		r.mu.Unlock()
	}
	slices.Sort(times)
	for i := 0; i < len(times) && excess > 0; i++ {
		upTo, excess = max(upTo, times[i]), excess-costs[times[i]]
		t.noteOverflow()
	}
	return upTo
}
