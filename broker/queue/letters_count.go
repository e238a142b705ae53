package queue

import (
	"context"
	"errors"
	"maps"
	"math"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/deadletter"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/record"
)

// The offsets of a dead-letter topic also hold markers, duplicates and the letters of other queues, so only reading them gives
// a true count. A node remembers what it has read, and each count reads on from there.

const (
	// maxCountBytes limits what one count reads, in reads of countReadBytes.
	maxCountBytes    = 64 << 20
	countReadBytes   = 1 << 20
	countConcurrency = 8
	// maxTalliedJobs limits the jobs in all tallies of a node. A tally itself counts as tallyCost jobs.
	maxTalliedJobs = 200_000
	tallyCost      = 10
)

var errCountUnknown = errors.New("the number of dead letters is unknown")

// tally has the letters of one queue in one partition of a dead-letter topic, from the offset from up to next.
type tally struct {
	from, next   int64
	compactedEnd int64
	// last has the offset of each job's last letter.
	last map[deadletter.Job]int64
	// overflowed is set if the letters from the offset from on were too many to remember.
	overflowed bool
}

// tallies caches the tallies that are not in use. The zero value is empty.
type tallies struct {
	mu    sync.Mutex
	byKey map[share.Key]*tally
	size  int
}

// take removes a tally from the cache. A concurrent count of the same partition starts with an empty one.
func (c *tallies) take(key share.Key) *tally {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.removeLocked(key)
}

func (c *tallies) removeLocked(key share.Key) *tally {
	t := c.byKey[key]
	if t != nil {
		c.size -= len(t.last) + tallyCost
		delete(c.byKey, key)
	}
	return t
}

// put keeps a tally unless the cache has one that reaches further, and evicts arbitrary others to make room.
func (c *tallies) put(key share.Key, t *tally) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if other := c.removeLocked(key); other != nil && other.next > t.next {
		t = other
	}
	c.size += len(t.last) + tallyCost
	for other := range c.byKey {
		if c.size <= maxTalliedJobs {
			break
		}
		c.removeLocked(other)
	}
	if c.byKey == nil {
		c.byKey = make(map[share.Key]*tally)
	}
	c.byKey[key] = t
}

// CountLetters returns how many jobs of a queue have a letter in some topics that no redrive has covered. If known is
// false, a leader is unavailable or the letters take long to read, and a later call continues the work. It checks no
// permission.
func (s *Service) CountLetters(ctx context.Context, view *fsm.View, queue string, topics ...*fsm.Topic) (n int64, known bool) {
	var budget countBudget
	for _, t := range topics {
		more, known := s.countTopic(ctx, view, queue, t, &budget)
		if n += more; !known {
			return n, false
		}
	}
	return n, true
}

func (s *Service) countTopic(ctx context.Context, view *fsm.View, queue string, topic *fsm.Topic, budget *countBudget) (int64, bool) {
	ranges, err := s.findUncovered(ctx, view, queue, topic)
	if err != nil {
		return 0, false
	}
	var total atomic.Int64
	var eg errgroup.Group
	eg.SetLimit(countConcurrency)
	for i, u := range ranges {
		p, _ := view.Partition(topic.PartitionIDs[i])
		eg.Go(func() error {
			n, err := s.countPartition(ctx, queue, p, u, budget)
			total.Add(n)
			return err
		})
	}
	err = eg.Wait()
	return total.Load(), err == nil
}

// CoveredLetters returns the offsets that redrives of a queue have covered, for each partition of a dead-letter topic.
// It checks no permission.
func (s *Service) CoveredLetters(ctx context.Context, view *fsm.View, queue string, topic *fsm.Topic) ([]offsetset.Set, error) {
	if !hasRedriven(view, queue, topic) {
		return nil, nil
	}
	ranges, err := s.findUncovered(ctx, view, queue, topic)
	if err != nil {
		return nil, err
	}
	covered := make([]offsetset.Set, len(ranges))
	for i, u := range ranges {
		covered[i] = offsetset.Below(u.start).Union(u.settled)
	}
	return covered, nil
}

// hasRedriven reports whether a queue's helper consumes a dead-letter topic.
func hasRedriven(view *fsm.View, queue string, topic *fsm.Topic) bool {
	helper, ok := view.ShareGroup(share.RedriveGroup(queue))
	return ok && helper.HasTopic(topic.UUID)
}

// countBudget has what one count has used.
type countBudget struct{ bytes, jobs atomic.Int64 }

// findUncovered returns the offsets that no redrive has covered, for each partition of a dead-letter topic.
func (s *Service) findUncovered(ctx context.Context, view *fsm.View, queue string, topic *fsm.Topic) ([]unsettledOffsets, error) {
	ranges := make([]unsettledOffsets, topic.NumPartitions())
	if !hasRedriven(view, queue, topic) {
		ends, err := s.reader.ListOffsets(ctx, topic.Name, nil, fetch.Latest.With(fetch.ReadCommitted))
		if err != nil || len(ends) != len(ranges) {
			return nil, errCountUnknown
		}
		for i, end := range ends {
			ranges[i].end = end.Offset
		}
		return ranges, nil
	}
	helper, _ := view.ShareGroup(share.RedriveGroup(queue))
	for i, report := range s.router.QueuePartitions(ctx, view, keysOfTopic(helper.Name, topic)) {
		p, _ := view.Partition(topic.PartitionIDs[i])
		u, err := s.findUnsettled(ctx, view, helper, p, report)
		if err != nil {
			return nil, err
		}
		ranges[i] = u
	}
	return ranges, nil
}

func (s *Service) countPartition(ctx context.Context, queue string, p *fsm.Partition, u unsettledOffsets, budget *countBudget) (n int64, err error) {
	if u.start = max(u.start, p.LogStart); u.start >= u.end {
		return 0, nil
	}
	key := share.Key{Group: queue, PartitionID: p.ID}
	t := s.tallies.take(key)
	if t == nil || u.start < t.from || t.compactedEnd != p.CompactedEnd || t.overflowed && u.start > t.from {
		t = &tally{from: u.start, next: u.start, compactedEnd: p.CompactedEnd, last: make(map[deadletter.Job]int64)}
	}
	defer s.tallies.put(key, t)
	if u.start > t.from {
		kept := make(map[deadletter.Job]int64) // A map never shrinks.
		maps.DeleteFunc(t.last, func(_ deadletter.Job, offset int64) bool { return offset < u.start })
		maps.Copy(kept, t.last)
		t.from, t.next, t.last = u.start, max(t.next, u.start), kept
	}
	for counted := 0; t.next < u.end; {
		size := len(t.last)
		if budget.jobs.Add(int64(size-counted)) > maxTalliedJobs {
			t.last, t.next, t.overflowed = nil, math.MaxInt64, true
			break
		}
		if counted = size; budget.bytes.Load() >= maxCountBytes {
			return 0, errCountUnknown
		}
		if err := s.extendTally(ctx, key, t, budget); err != nil {
			return 0, err
		}
	}
	if t.overflowed { // The offsets are an upper limit, which is exact for the automatic topic of a single queue.
		return u.settled.CountMissing(u.start, u.end), nil
	}
	if len(u.settled) == 0 {
		return int64(len(t.last)), nil
	}
	for _, offset := range t.last {
		if u.settled.Skip(offset) == offset {
			n++
		}
	}
	return n, nil
}

// extendTally adds the letters of one read.
func (s *Service) extendTally(ctx context.Context, key share.Key, t *tally, budget *countBudget) error {
	res, err := s.ReadBatches(ctx, share.ReadRequest{PartitionID: key.PartitionID, Offset: t.next, MaxBytes: countReadBytes, Committed: true})
	if err != nil || res.Next <= t.next {
		return errCountUnknown
	}
	for _, b := range res.Batches {
		if budget.bytes.Add(int64(len(b))); b.Control() || res.Aborted.Covers(b) {
			continue
		}
		if _, err := b.Filter(func(r record.Record) bool {
			if l, ok := parseLetter(key.Group, consumedRecord(&r)); ok && r.Offset >= t.next {
				t.last[l.Job()] = r.Offset
			}
			return false
		}); err != nil {
			return err
		}
	}
	t.next = res.Next
	return nil
}
