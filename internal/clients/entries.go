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
	failed
)

type topicEntry struct {
	Topic

	bytes  [failed]int64
	lastMs [failed + 1]int64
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
			return i, true
		case entries[i].Name < name:
			low = i + 1
		default:
			high = i
		}
	}
	return low, false
}

func (r *Row) useTopicLocked(name string, u use, bytes int) {
	t := r.table
	i, found := searchTopic(r.topics, name)
	if !found {
		topic, exists := t.cfg.Topic(name)
		if !exists || name == "" {
			return
		}
		if !t.topics.take(1) {
			t.noteOverflow()
			return
		}
		r.topics = insert(r.topics, i, topicEntry{Topic: topic})
	}
	e := &r.topics[i]
	if t.clock.stamp(&e.lastMs[u]) && found {
		if topic, exists := t.cfg.Topic(name); exists && topic != e.Topic { // recreated since the last sample
			*e = topicEntry{Topic: topic}
			t.clock.stamp(&e.lastMs[u])
		}
	}
	if u != failed {
		e.bytes[u] += int64(bytes)
	}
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

// sweepEntries removes the entries of deleted topics, the expired entries, and the longest idle ones if capacity is
// short.
func (t *Table) sweepEntries(rows []*Row, now time.Time) {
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
			topic, exists := t.cfg.Topic(e.Name)
			return !exists || topic != e.Topic || e.lastUseMs() <= topicsUpTo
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
