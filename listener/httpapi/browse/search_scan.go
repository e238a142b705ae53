package browse

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"
)

// The scan of a search works as follows.
//
//  1. Each goroutine takes one step in the idle lane with the lowest frontier. No goroutine waits for another lane, so
//     the order costs no concurrency.
//  2. The matches of a step join a sorted list. Those beyond the limit are forgotten, and a lane that has passed the
//     last rank of a full list is not read any further.
//  3. A match is due once its rank is below the frontier of every lane.
//
// No lane is ever rewound. If the waiting matches need too much memory, they keep only their offsets.

const (
	// searchConcurrency is how many partitions a search scans at a time.
	searchConcurrency = 4
	// searchWindowBytes is the size to which the windows of a backward search grow. Within a window, the search is a
	// sequential reader, so the node prefetches for it and the cache evicts its blocks first.
	searchWindowBytes = 32 << 20
	// maxWaitingBytes limits the content of the ranked matches of a search, and also that of the unranked ones.
	maxWaitingBytes = 8 << 20
	// minStepDivisor lets the steps of a lane grow with what it has read, so that it can catch up from far behind.
	minStepDivisor = 8
)

// scan reads the current group of lanes until the first matches of the search are known.
func (s *Search) scan(ctx context.Context) error {
	eg, ctx := errgroup.WithContext(ctx)
	defer context.AfterFunc(ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.changed.Broadcast()
	})()
	for range min(len(s.group), searchConcurrency) {
		eg.Go(func() error {
			st := step{
				matcher: newMatcher(s.req.Filter), maxBytes: maxReadBytes, windowBytes: searchWindowBytes, reserves: true, aligns: true,
				onRead: s.onRead,
			}
			if len(s.group) > 1 {
				st.timeline = &timeline{horizon: horizonOf(len(s.group)), backward: s.origin.backward}
			}
			for t := s.take(ctx, &st); t != nil; t = s.take(ctx, &st) {
				got, err := t.advance(ctx, st)
				if err != nil {
					return err
				}
				s.put(t, got)
			}
			return ctx.Err()
		})
	}
	return eg.Wait()
}

// take returns the track that most needs a step, and sizes the step. It waits while the client is behind. It returns
// nil if each track that still matters has a goroutine.
func (s *Search) take(ctx context.Context, st *step) *track {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.rankedBytes > maxWaitingBytes/2 && s.dueLocked() > 0 && ctx.Err() == nil {
		s.changed.Wait()
	}
	i := slices.IndexFunc(s.active, func(t *track) bool { return !t.busy })
	if i < 0 || ctx.Err() != nil || s.isBeyondLimitLocked(s.active[i].frontier) {
		return nil
	}
	t := s.active[i]
	t.busy = true
	st.readBytes, st.maxRecords = maxReadBytes, t.maxMatches
	if s.found > 0 && len(s.active) > 1 {
		part := s.neededPartLocked()
		st.readBytes = int(min(max(part*float64(s.progress.Bytes), float64(t.readBytes/minStepDivisor), minReadBytes), maxReadBytes))
		span := int64(min(part*float64(s.progress.Scanned), maxSpan))
		t.lane.span = min(t.lane.span, max(span, t.offsets/minStepDivisor, t.lane.batchOffsets, int64(t.maxMatches)))
	}
	return t
}

// neededPartLocked returns the size of the next step as a part of what the search has read so far. Whatever a lane
// reads beyond the last match is wasted, and charged to the caller. A step therefore covers half of the lane's share of
// the missing matches, if these are as common as the earlier ones.
func (s *Search) neededPartLocked() float64 {
	return float64(s.wanted-len(s.ranked)) / float64(s.found) / float64(2*len(s.active))
}

// put adds the result of a step.
func (s *Search) put(t *track, got stride) {
	if _, compacted := s.scope.reader.Topic().CompactionConfig(); compacted {
		got.hidden = 0 // a read does not tell the gaps of transactions from those of compaction
	}
	if got.matches == t.maxMatches {
		t.maxMatches = min(2*t.maxMatches, MaxRecords)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress.Scanned += got.offsets - got.hidden
	s.progress.Total += got.added - got.hidden
	s.found += got.matches

	i, _ := slices.BinarySearchFunc(s.active, t.frontier, compareFrontier)
	s.active = slices.Delete(s.active, i, i+1)
	t.publish()
	if t.busy = false; t.lane.remaining() > 0 {
		i, _ = slices.BinarySearchFunc(s.active, t.frontier, compareFrontier)
		s.active = slices.Insert(s.active, i, t)
	}
	s.addRankedLocked(got.ranked)
	s.holdUnrankedLocked(t)
	if s.dueLocked() > 0 {
		select {
		case s.due <- struct{}{}:
		default:
		}
	}
}

func compareFrontier(t *track, r rank) int { return t.frontier.compare(r) }

// addRankedLocked merges matches into the sorted list, and enforces its limits from the highest rank down.
func (s *Search) addRankedLocked(matches []*match) {
	old := len(s.ranked)
	s.ranked = append(s.ranked, matches...)
	for i, j := old-1, len(matches)-1; j >= 0; {
		if i >= 0 && s.ranked[i].rank.compare(matches[j].rank) > 0 {
			s.ranked[i+j+1], i = s.ranked[i], i-1
		} else {
			s.rankedBytes += matches[j].cost()
			s.ranked[i+j+1], j = matches[j], j-1
		}
	}
	for last := len(s.ranked) - 1; last >= s.wanted; last-- {
		m := s.ranked[last]
		if t := m.track; t.surplus == nil || t.passed.orderedPosition(t.surplus.position) > m.rank.offset {
			t.surplus = &m.before
		}
		s.rankedBytes -= m.cost()
		m.record, s.ranked[last], s.ranked = nil, nil, s.ranked[:last]
	}
	for i := len(s.ranked) - 1; s.rankedBytes > maxWaitingBytes && i > 0; i-- {
		s.rankedBytes -= s.ranked[i].cost()
		s.ranked[i].record = nil
	}
}

// holdUnrankedLocked keeps the content of a track's unranked matches as far as it fits and can still be needed.
func (s *Search) holdUnrankedLocked(t *track) {
	beyondLimit := s.isBeyondLimitLocked(t.frontier)
	s.unrankedBytes -= t.unrankedBytes
	t.unrankedBytes = 0
	for _, m := range t.unranked {
		if beyondLimit || s.unrankedBytes+t.unrankedBytes+m.cost() > maxWaitingBytes {
			m.record = nil
		}
		t.unrankedBytes += m.cost()
	}
	s.unrankedBytes += t.unrankedBytes
}

// isBeyondLimitLocked reports whether the search already has all the matches that it wants below a rank.
func (s *Search) isBeyondLimitLocked(r rank) bool {
	return len(s.ranked) == s.wanted && (s.wanted == 0 || s.ranked[s.wanted-1].rank.compare(r) < 0)
}

// dueLocked returns the number of matches that every lane has passed.
func (s *Search) dueLocked() int {
	if len(s.active) == 0 {
		return len(s.ranked)
	}
	n, _ := slices.BinarySearchFunc(s.ranked, s.active[0].frontier, func(m *match, r rank) int { return m.rank.compare(r) })
	return n
}

func (s *Search) onRead(ctx context.Context, bytes int) error {
	s.mu.Lock()
	s.progress.Bytes += int64(bytes)
	s.mu.Unlock()
	return s.scope.reader.Throttle(ctx, bytes)
}
