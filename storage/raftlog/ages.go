package raftlog

import (
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/internal/clustertime"
)

const (
	// maxSpan limits the range of timestamps that share one ageSpan.
	maxSpan = time.Minute
	// clockTolerance is how far in the future a timestamp on disk may be before its age counts as unknown.
	clockTolerance = time.Minute
)

// instant is a point in time on both clocks.
type instant struct {
	wallMs    int64
	monotonic time.Duration // since the store was opened
}

// ageAt returns the time that has passed since i, according to the clock that has advanced more. The wall clock
// includes the time during which the process was not running, and the monotonic clock is not affected if the wall clock
// is set back.
func (i instant) ageAt(now instant) time.Duration {
	return max(time.UnixMilli(now.wallMs).Sub(time.UnixMilli(i.wallMs)), now.monotonic-i.monotonic)
}

// ageSpan is a range of entries whose records were written at about the same time. Its last entry holds records,
// unless a suffix was deleted.
//
// A span never crosses terms, because each term begins with a no-op entry. Deleting a suffix could otherwise make that
// entry the span's last. The FSM never applies a no-op, so the span could not expire until another command is applied.
type ageSpan struct {
	first, last uint64
	term        uint64
	written     instant // when the oldest records were written
}

// ages tracks how old the records in the store's files are.
type ages struct {
	maxAge time.Duration // see Config.MaxAge
	spans  []ageSpan     // in log order
	// deleted is when the oldest records were written that have been deleted from the log but not erased from the
	// files. It is nil if there are none.
	deleted *instant
}

// add records a new entry whose records have the timestamp wallMs.
func (a *ages) add(index, term uint64, wallMs int64, now instant) {
	width := maxSpan
	if a.maxAge > 0 {
		width = min(width, a.maxAge/32)
	}
	if n := len(a.spans); n > 0 {
		if s := &a.spans[n-1]; term == s.term && wallMs >= s.written.wallMs && wallMs-s.written.wallMs <= width.Milliseconds() {
			s.last = index
			return
		}
	}
	written := instant{wallMs, now.monotonic}
	written.monotonic -= written.ageAt(now)
	a.spans = append(a.spans, ageSpan{index, index, term, written})
}

// load is like add, for an entry that was on disk when the store was opened. A timestamp in the future says nothing
// about the entry's age, so the entry counts as expired. Otherwise a node that restarts often would keep the entry
// until its clock has caught up with the timestamp.
func (a *ages) load(index, term uint64, wallMs int64, now instant) {
	a.add(index, term, wallMs, now)
	if wallMs > now.wallMs+clockTolerance.Milliseconds() {
		a.spans[len(a.spans)-1].written.monotonic = now.monotonic - a.maxAge
	}
}

// drop records the deletion of a prefix or a suffix of the log.
func (a *ages) drop(from, to uint64) {
	for i := range a.spans {
		s := &a.spans[i]
		if s.last < from || s.first > to {
			continue
		}
		oldest := s.written
		if a.deleted != nil {
			oldest = instant{min(oldest.wallMs, a.deleted.wallMs), min(oldest.monotonic, a.deleted.monotonic)}
		}
		a.deleted = &oldest
		if s.first < from {
			s.last = from - 1
		} else {
			s.first = to + 1
		}
	}
	a.spans = slices.DeleteFunc(a.spans, func(s ageSpan) bool { return s.first > s.last })
}

// oldest returns the age of the oldest records, including deleted ones, or 0 if there are none.
func (a *ages) oldest(now instant) (age time.Duration) {
	if a.deleted != nil {
		age = a.deleted.ageAt(now)
	}
	for _, s := range a.spans { // leaders have different clocks, so the first span is not always the oldest
		age = max(age, s.written.ageAt(now))
	}
	return age
}

// lastOlderThan returns the last index of the last span that has reached the given age, or 0 if there is none.
func (a *ages) lastOlderThan(age time.Duration, now instant) uint64 {
	for _, s := range slices.Backward(a.spans) {
		if s.written.ageAt(now) >= age {
			return s.last
		}
	}
	return 0
}

func (s *Store) now() instant {
	now := time.Now()
	return instant{clustertime.At(now).UnixMilli(), now.Sub(s.start)}
}

// OldestRecordAge returns the age of the oldest records in the log, or 0 if there are none. Deleted entries count until
// Erase has removed them from the files, except for those that were deleted before the store was opened.
func (s *Store) OldestRecordAge() time.Duration {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.ages.oldest(s.now())
}

// IndexOlderThan returns the index of the last entry whose records have reached the given age, or 0 if there is none.
// It may overestimate an entry's age by up to a minute.
func (s *Store) IndexOlderThan(age time.Duration) uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.ages.lastOlderThan(age, s.now())
}
