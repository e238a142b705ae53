package browse

import (
	"cmp"
	"container/heap"
	"context"
	"math"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// mergeConcurrency is how many lanes a merge reads at a time.
	mergeConcurrency = 8
	// The reads of a lane start small, because most lanes contribute few records, and double from there.
	minReadBytes = 16 << 10
	maxReadBytes = 1 << 20
	// mergeMemoryBytes is what a merge reserves: the result, and the reads and the copied records of the lanes.
	mergeMemoryBytes = MaxPageBytes + 2*maxReadBytes
)

// merge removes the first records from lanes of one direction, in the order of their timestamps.
//
// An ordinary k-way merge would hold a batch of every partition in memory. This merge reads a few lanes at a time
// instead, and keeps only the best records so far. It leaves a lane as soon as the lane's next record cannot make the
// result. Timestamps need not increase within a partition, so a record is ranked by the latest timestamp up to it in
// its lane (the earliest, going backward). Ranks never decrease along a lane. The result therefore holds a prefix of
// each lane, and one offset for each partition describes where the next page starts.
type merge struct {
	filter Filter
	limit  int
	// looksAhead corrects stray timestamps first. See lookAhead.
	looksAhead bool
	// maxScanBytes is divided among the lanes. A lane's turn ends once it has read its part. 0 means no limit.
	maxScanBytes int
	// keepsOrder leaves out the records that could follow the rest of a lane whose turn has ended.
	keepsOrder bool

	mu     sync.Mutex
	best   candidates // guarded by mu
	bytes  int        // guarded by mu; cost of best
	cutoff *rank      // guarded by mu; the lowest rank that was evicted, or nil
	// firstLeft holds, for each lane, the first record that was read but is not in the result.
	firstLeft map[*lane]rank // guarded by mu
}

// rank orders the records of a merge. For a backward lane, time and offset are complemented.
type rank struct {
	time      int64
	partition int32
	offset    int64
}

func (a rank) compare(b rank) int {
	return cmp.Or(cmp.Compare(a.time, b.time), cmp.Compare(a.partition, b.partition), cmp.Compare(a.offset, b.offset))
}

// after returns the rank of r, which follows a record of rank a in lane l.
func (a rank) after(l *lane, r *record.Record) rank {
	return rank{max(a.time, l.timeOf(r)), l.partition, l.ordered(r.Offset)}
}

type candidate struct {
	rank   rank
	lane   *lane
	record Record
}

// candidates is a heap with the highest rank on top.
type candidates []candidate

func (c candidates) Len() int           { return len(c) }
func (c candidates) Less(i, j int) bool { return c[i].rank.compare(c[j].rank) > 0 }
func (c candidates) Swap(i, j int)      { c[i], c[j] = c[j], c[i] }
func (c *candidates) Push(x any)        { *c = append(*c, x.(candidate)) }

func (c *candidates) Pop() any {
	last := len(*c) - 1
	x := (*c)[last]
	(*c)[last], *c = candidate{}, (*c)[:last]
	return x
}

// run returns the records, and leaves everything else in the lanes.
func (m *merge) run(ctx context.Context, lanes []*lane) ([]Record, error) {
	lanes = slices.DeleteFunc(slices.Clone(lanes), func(l *lane) bool { return l.remaining() == 0 })
	if m.looksAhead {
		lookAhead(ctx, lanes, m.limit)
	}
	m.firstLeft = make(map[*lane]rank)
	eg, ctx := errgroup.WithContext(ctx)
	eg.SetLimit(mergeConcurrency)
	for _, l := range lanes {
		eg.Go(func() error { return m.drain(ctx, l, len(lanes)) })
	}
	if err := eg.Wait(); err != nil {
		return nil, err
	}
	for l, r := range m.firstLeft {
		if l.backward {
			l.to = ^r.offset + 1
		} else {
			l.from = r.offset
		}
	}
	slices.SortFunc(m.best, func(a, b candidate) int { return a.rank.compare(b.rank) })
	records := make([]Record, len(m.best))
	for i := range m.best {
		records[i] = m.best[i].record
	}
	return records, nil
}

// drain offers the records of a lane until one is rejected.
func (m *merge) drain(ctx context.Context, l *lane, lanes int) error {
	const typicalRecordBytes = 512
	last, readBytes, laneBytes, rejected := rank{time: math.MinInt64}, m.limit*typicalRecordBytes/lanes, 0, false
	share := maxReadBytes / min(lanes, mergeConcurrency)
	s := step{matcher: newMatcher(m.filter), maxBytes: share, windowBytes: share}
	s.onRead = func(_ context.Context, bytes int) error { laneBytes += bytes; return ctx.Err() }
	l.span = int64(2*m.limit/lanes + 1)
	start := l.position()
	for offered := 0; offered < m.limit && l.remaining() > 0 && !rejected; readBytes = 2 * s.readBytes {
		if m.maxScanBytes > 0 && laneBytes >= max(m.maxScanBytes/lanes, minReadBytes) {
			if !m.keepsOrder {
				break
			}
			if l.position() != start { // Otherwise, the next page would stop at the same place.
				m.evictAbove(last)
				break
			}
		}
		s.readBytes, s.maxRecords = min(max(readBytes, minReadBytes), share), m.limit-offered
		ahead := last
		s.accept = func(r *record.Record) bool {
			ahead = ahead.after(l, r)
			rejected = !m.admits(ahead)
			return !rejected
		}
		records, err := l.next(ctx, s)
		if err != nil {
			return err
		}
		for _, r := range records {
			if last = last.after(l, &r.Record); !m.offer(candidate{last, l, r}) {
				return nil
			}
		}
		offered += len(records)
	}
	return nil
}

// admits reports whether a record of the given rank can still be part of the result.
func (m *merge) admits(r rank) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.admitsLocked(r)
}

func (m *merge) admitsLocked(r rank) bool { return m.cutoff == nil || r.compare(*m.cutoff) < 0 }

// offer adds a record to the result, and evicts the highest ranks if the result exceeds a limit. It reports whether the
// record stayed. Nothing is admitted above an evicted rank, even if it would fit, because that would leave a hole.
func (m *merge) offer(c candidate) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.admitsLocked(c.rank) {
		m.leaveLocked(c)
		return false
	}
	heap.Push(&m.best, c)
	m.bytes += c.record.cost()
	for len(m.best) > m.limit || m.bytes > MaxPageBytes && len(m.best) > 1 {
		m.evictLocked()
	}
	return m.admitsLocked(c.rank)
}

// evictAbove ends the result at a rank.
func (m *merge) evictAbove(r rank) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for len(m.best) > 0 && m.best[0].rank.compare(r) > 0 {
		m.evictLocked()
	}
	if r.offset++; m.admitsLocked(r) {
		m.cutoff = &r
	}
}

// evictLocked removes the highest rank from the result.
func (m *merge) evictLocked() {
	evicted := heap.Pop(&m.best).(candidate)
	m.bytes -= evicted.record.cost()
	m.cutoff = new(evicted.rank)
	m.leaveLocked(evicted)
}

// leaveLocked notes that a record must go back into its lane.
func (m *merge) leaveLocked(c candidate) {
	if first, ok := m.firstLeft[c.lane]; !ok || c.rank.compare(first) < 0 {
		m.firstLeft[c.lane] = c.rank
	}
}
