package upload

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/object"
)

const (
	// initialConnections is the limit at the start.
	initialConnections = 2
	// stallTimeout is the least time without a finished upload after which those in flight may be hanging. It is longer
	// if uploads take that long anyway.
	stallTimeout = 5 * time.Second
	// stallFactor is how much longer than its predecessor an upload must take to count as interrupted by an outage.
	stallFactor = 4
	// catchUpFactor is the multiple of the incoming records that uploads get even while commits are slow.
	catchUpFactor = 1.5
	// An upload has shared a full link if it reaches less than fullLinkShare of the best recent speed, which each upload
	// multiplies by speedDecay.
	fullLinkShare, speedDecay = 0.75, 0.98
	// shardsFirstFor is how long the shards have an exhausted rate limit to themselves before another upload joins them.
	shardsFirstFor = 5 * time.Second
	// recheckInterval is how often a writer's oldest upload checks whether it must still wait.
	recheckInterval = 50 * time.Millisecond
)

// Request describes an upload to a Scheduler.
type Request struct {
	Bytes int64
	// After is closed when the writer's previous upload has finished. It is nil if there is none.
	After <-chan struct{}
	// Backlog means that the upload holds records from a shard's log.
	Backlog bool
	// Awaited reports whether a client is waiting for the writer's uploads. It must not block, and may be nil.
	Awaited func() bool
	// Timeout limits the transfer, unless it is 0 or a rate limit can prolong the transfer.
	Timeout time.Duration
}

// Scheduler shares a node's connections to the object store among its shards, mirrors and merger, so that they use only
// what the writes leave. It is safe for concurrent use, and has no goroutine. A nil Scheduler holds nothing back.
//
// The limit on the uploads in flight changes by these rules:
//
//  1. It starts low, and each successful upload adds a connection if another one is waiting, unless the uploads
//     have begun to slow each other down.
//  2. It halves in each period of slow commits after the first, and then grows back linearly. These are the steps by
//     which object.Monitor.Connections responds to a store that throttles. An upload that fails or hangs sets it to 1.
//  3. It grows, and never halves, while the shards upload less than catchUpFactor times the records that arrive.
//
// Invariant: every writer makes progress. Its oldest upload waits only under rule 2, goes before all later ones, and
// does not wait for uploads that hang. The uploads in flight share a rate limit equally, so mirrors and merges
// also wait for the shards while it is exhausted, because a full log would reject writes.
//
// A rate that follows the commits was rejected. It needs the capacity of the link, which TCP finds by itself,
// and it would stop the uploads whenever something else slows down the commits.
type Scheduler struct {
	rateLimit *object.RateLimit // may be nil
	metrics   *metrics

	mu            sync.Mutex
	limit, active int
	waiting       []*ticket // oldest first
	// backlogUploads counts the uploads with Request.Backlog that are waiting or in flight.
	backlogUploads int
	// otherUploads counts the uploads without it that are in flight, and otherEndedAt is when one last ended.
	otherUploads int
	otherEndedAt time.Time
	// rateToSpare means that the rate limit accounted for less than half of the time of a shard's last upload.
	rateToSpare bool
	// progressAt is when an upload last succeeded, or started while none was in flight. lastTook is how long the last
	// successful one took.
	progressAt time.Time
	lastTook   time.Duration
	bestSpeed  float64 // of one upload, in bytes per second

	commits     commitLatency
	slowPeriods int // the consecutive periods of slow commits until slowAt
	slowAt      time.Time
	// slowestCommit is the longest commit since an upload last succeeded.
	slowestCommit time.Duration
	// reduced means that rule 2 applies. changedAt is when an upload last changed the limit.
	reduced   bool
	changedAt time.Time

	// total counts since the start, and atLastUpload is its value when a shard last finished an upload.
	total, atLastUpload traffic
	// behindUploads counts the consecutive uploads until that one which met the condition of rule 3.
	behindUploads int
}

// traffic counts the bytes that the node's leaders have committed and uploaded.
type traffic struct{ committed, uploaded int64 }

// ticket is an upload that is waiting or in flight. The Scheduler's mutex guards it.
type ticket struct {
	Request

	queued   time.Time
	oldest   bool          // whether it is its writer's oldest upload
	admitted chan struct{} // closed when the fields below are set
	start    time.Time
	atStart  traffic
	// interruptedAfter is the duration from which the upload says nothing about the capacity of the link.
	interruptedAfter time.Duration
}

// NewScheduler returns a scheduler whose uploads send at most bytesPerSecond together, unless that is 0. reg may be
// nil.
func NewScheduler(bytesPerSecond int64, reg prometheus.Registerer) *Scheduler {
	s := &Scheduler{limit: initialConnections}
	if bytesPerSecond > 0 {
		s.rateLimit = object.NewRateLimit(bytesPerSecond)
	}
	s.metrics = newMetrics(reg, s, bytesPerSecond)
	return s
}

// Put waits until an upload may start, and then calls put, which must pass its context to the bucket.
func (s *Scheduler) Put(ctx context.Context, r Request, put func(context.Context) error) (err error) {
	waited := func() time.Duration { return 0 }
	if s != nil {
		t := &ticket{Request: r, queued: time.Now(), admitted: make(chan struct{})}
		defer func() { s.finish(t, waited(), err) }()
		if err := s.await(ctx, t); err != nil {
			return err
		}
	}
	if s != nil && s.rateLimit != nil {
		ctx, waited = s.rateLimit.Apply(ctx)
	} else if r.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.Timeout)
		defer cancel()
	}
	start := time.Now()
	if err = put(ctx); err == nil && s != nil {
		_ = pause.For(ctx, s.gap(r, time.Since(start))) // The upload has succeeded even if ctx ends.
	}
	return err
}

// gap returns how long the last connection stays idle after an upload that took the given time. A connection that never
// pauses keeps the link's queue full and its own congestion window large, so the bursts of replication fall further and
// further behind. A link of twice the normal traffic clears a delay in about half its length.
func (s *Scheduler) gap(r Request, took time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	slowest := s.slowestCommit
	s.slowestCommit = 0
	if s.limit > 1 || !s.slowLocked() || r.Awaited != nil && r.Awaited() {
		return 0
	}
	return min(slowest/2, took)
}

// ObserveCommit records that a shard leader has committed an entry of the given size.
func (s *Scheduler) ObserveCommit(bytes int, took time.Duration) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.total.committed += int64(bytes)
	s.slowestCommit = max(s.slowestCommit, took)
	now := time.Now()
	if !s.commits.add(now, took) {
		return
	}
	needed := s.behindLocked() && slices.ContainsFunc(s.waiting, func(t *ticket) bool { return t.Backlog })
	risePeriods := 0
	switch {
	case s.active == 0:
		risePeriods = usualPeriods
	case s.limit == 1 || needed: // The uploads cannot yield any further, so what remains eventually becomes usual.
		risePeriods = usualPeriodsWithUploads
	}
	if !s.commits.endPeriod(risePeriods) {
		s.slowPeriods = 0
		return
	}
	if !s.slowLocked() {
		s.slowPeriods = 0
	}
	if s.slowPeriods, s.slowAt = s.slowPeriods+1, now; s.slowPeriods > 1 && s.active > 0 && !needed {
		s.limit, s.reduced = max(min(s.limit, s.active)/2, 1), true
	}
}

// Yielding reports whether background work is being held back because of slow commits or a recent outage.
// Work that paces itself should then slow down. It never blocks for long.
func (s *Scheduler) Yielding() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.slowPeriods > 1 && s.slowLocked() || s.reduced && len(s.waiting) > 0
}

// behindLocked reports whether rule 3 applies. A single upload may only have had bad luck.
func (s *Scheduler) behindLocked() bool { return s.behindUploads > 1 }

func (s *Scheduler) slowLocked() bool {
	return s.slowPeriods > 0 && time.Since(s.slowAt) < object.RegrowthInterval
}

// await blocks until t is admitted or ctx is done.
func (s *Scheduler) await(ctx context.Context, t *ticket) error {
	defer func() { s.metrics.connectionWait.Add(time.Since(t.queued).Seconds()) }()
	after := t.After
	s.mu.Lock()
	s.reduced = s.reduced && (len(s.waiting) > 0 || !s.settledLocked())
	if s.waiting = append(s.waiting, t); t.Backlog {
		s.backlogUploads++
	}
	for {
		if t.oldest = after == nil; s.mayStartLocked(t) {
			s.admitLocked()
		}
		admitted := !t.start.IsZero()
		s.mu.Unlock()
		if admitted {
			return nil
		}
		var recheck <-chan time.Time
		if after == nil {
			recheck = time.After(recheckInterval)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-t.admitted:
			return nil
		case <-after:
			after = nil
		case <-recheck:
		}
		s.mu.Lock()
	}
}

// admitLocked starts the uploads that need not wait any longer.
func (s *Scheduler) admitLocked() {
	for _, oldest := range []bool{true, false} {
		s.waiting = slices.DeleteFunc(s.waiting, func(t *ticket) bool {
			if t.oldest != oldest || !s.mayStartLocked(t) {
				return false
			}
			t.start, t.atStart, t.interruptedAfter = time.Now(), s.total, max(stallTimeout, stallFactor*s.expectedLocked(t.Bytes))
			if s.active++; s.active == 1 {
				s.progressAt = t.start
			}
			if !t.Backlog {
				s.otherUploads++
			}
			close(t.admitted)
			return true
		})
	}
}

// expectedLocked returns how long a healthy upload may take. The previous one may have been much smaller.
func (s *Scheduler) expectedLocked(bytes int64) time.Duration {
	if s.bestSpeed == 0 {
		return s.lastTook
	}
	return max(s.lastTook, time.Duration(float64(bytes)/s.bestSpeed*float64(time.Second)))
}

func (s *Scheduler) mayStartLocked(t *ticket) bool {
	stalled := s.active > 0 && time.Since(s.progressAt) >= max(stallTimeout, 2*s.lastTook)
	if s.rateLimit != nil && !s.rateToSpare && !t.Backlog && s.backlogUploads > 0 && !s.mayJoinShardsLocked(t) {
		return false
	}
	if t.oldest {
		return !s.reduced || s.active < s.limit || stalled || t.Awaited != nil && t.Awaited()
	}
	// Uploads that pile up at a store that hangs would all resume at the same moment.
	return s.active < s.limit && !stalled
}

// mayJoinShardsLocked reports whether an upload of a mirror or merge has waited for the shards for long enough.
// Such uploads take turns, so that the shards' share does not depend on the number of mirrors.
func (s *Scheduler) mayJoinShardsLocked(t *ticket) bool {
	return t.oldest && s.otherUploads == 0 && min(time.Since(t.queued), time.Since(s.otherEndedAt)) >= shardsFirstFor
}

// finish removes t, which may not have started. limited is how long it has waited for the rate limit.
func (s *Scheduler) finish(t *ticket, limited time.Duration, err error) {
	s.metrics.rateWait.Add(limited.Seconds())
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.admitLocked()
	if t.Backlog {
		s.backlogUploads--
	}
	if t.start.IsZero() {
		s.waiting = slices.DeleteFunc(s.waiting, func(other *ticket) bool { return other == t })
		return
	}
	if s.active--; !t.Backlog {
		s.otherUploads, s.otherEndedAt = s.otherUploads-1, time.Now()
	}
	took := time.Since(t.start)
	speed := float64(t.Bytes) / max(took, time.Millisecond).Seconds()
	if err == nil {
		s.bestSpeed = max(s.bestSpeed*speedDecay, speed)
		s.countLocked(t, took)
	}
	if t.Backlog {
		s.rateToSpare = limited < took/2
	}
	switch {
	case errors.Is(err, context.Canceled):
	case err != nil || took-limited > t.interruptedAfter:
		s.limit, s.behindUploads, s.reduced, s.changedAt = 1, 0, true, time.Now()
	case len(s.waiting) == 0 || limited > took/2: // Another connection would not help.
	case t.Backlog && s.behindLocked(), speed >= fullLinkShare*s.bestSpeed && s.commitsAllowGrowthLocked():
		s.limit, s.changedAt = s.limit+1, time.Now()
	}
}

func (s *Scheduler) commitsAllowGrowthLocked() bool {
	return !s.slowLocked() && (!s.reduced || s.settledLocked())
}

// settledLocked reports whether a reduced limit is due for its next connection.
func (s *Scheduler) settledLocked() bool {
	return min(time.Since(s.slowAt), time.Since(s.changedAt)) >= object.RegrowthInterval
}

// countLocked records a successful upload.
func (s *Scheduler) countLocked(t *ticket, took time.Duration) {
	s.metrics.bytes.Add(float64(t.Bytes))
	s.progressAt, s.lastTook = time.Now(), took
	if !t.Backlog {
		return
	}
	s.total.uploaded += t.Bytes
	// The comparison covers the whole upload, and any time before it in which other writers had the connections.
	committed := s.total.committed - min(t.atStart.committed, s.atLastUpload.committed)
	if s.behindUploads++; float64(s.total.uploaded-t.atStart.uploaded) >= catchUpFactor*float64(committed) {
		s.behindUploads = 0
	}
	s.atLastUpload = s.total
}
