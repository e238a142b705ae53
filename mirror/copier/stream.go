package copier

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/mirror/source"
)

const (
	// A stream polls pollsPerInterval times in an interval, within these limits.
	pollsPerInterval = 8
	minPollInterval  = 50 * time.Millisecond
	maxPollInterval  = time.Second
	// promotingInterval replaces a longer interval while a topic is promoting, because its writers are waiting.
	promotingInterval = 100 * time.Millisecond

	minBackoff = 100 * time.Millisecond
	maxBackoff = 5 * time.Second
	// jobTimeout limits a job that neither fetches new records nor uploads them.
	jobTimeout = 30 * time.Second
	// logInterval is the least time between two warnings of a stream.
	logInterval = 30 * time.Second
)

// step is what a partition needs next.
type step int

const (
	locating step = iota
	checking
	fetching
	stopping
)

// partition is a stream's progress with one partition. Jobs work with copies of it.
type partition struct {
	assigned

	id   uint64
	step step
	// busy means that a job other than an upload works on the partition.
	busy bool
	// dropped means that the stream has removed or replaced this value, and ignores the results of its jobs.
	dropped bool

	// target.Offset is the offset after all that was fetched, and committed the offset after all that was committed.
	target    source.FetchTarget
	committed int64
	// dataEnd and transactional describe the partition after its last upload that has started.
	dataEnd       int64
	transactional bool
	// sourceStart and sourceEnd are the source's log start offset and last stable offset according to the last fetch.
	sourceStart, sourceEnd int64

	// behind means that the source has more records. It had none of them at caughtUpAt.
	behind     bool
	caughtUpAt time.Time
	seenAt     time.Time // when the source last confirmed the position
	turn       uint64    // orders the partitions that are behind
	silence    silence
	// omittedSince is when the source began to omit the partition from its responses, or zero.
	omittedSince time.Time
	// refuted is the end of a range that an operator has confirmed as empty, but in which the source has sent a batch. It
	// is 0 once the confirmation is withdrawn.
	refuted int64

	err          error // the fault while stopping, and otherwise the error that is being retried
	uploadFailed bool  // err remains until an upload succeeds
	backoff      pause.Backoff
	retryAt      time.Time
}

// stream copies the partitions of one mirror in one shard.
type stream struct {
	cfg         *Config
	memory      *memory
	link        *link
	shard       uint32
	log         *slog.Logger
	assignments chan assignment
	results     chan func()
	problems    atomic.Pointer[[]Problem]

	// Only run and the results of jobs use these fields.
	partitions    []*partition // sorted by id
	lanes         map[int32]*lane
	open          draft
	lastUpload    *pendingUpload
	interval      time.Duration
	jobs          int
	uploads       int
	turns         uint64
	locateAt      time.Time
	isTrimming    bool
	trimAt        time.Time
	isWithdrawing bool
	withdrawAt    time.Time
	wakeAt        time.Time
	failure       error // the first error of the job whose result is being applied
	loggedAt      time.Time
}

func newStream(c *Copier, l *link, shard uint32) *stream {
	return &stream{
		cfg: &c.cfg, memory: c.memory, link: l, shard: shard, log: c.log.With("mirror", l.name, "shard", shard),
		assignments: make(chan assignment, 1), results: make(chan func()), lanes: make(map[int32]*lane),
	}
}

// assign replaces the stream's partitions, or ends the stream if there are none. It never blocks, provided that only one
// goroutine calls it.
func (s *stream) assign(a assignment) {
	select {
	case <-s.assignments:
	default:
	}
	s.assignments <- a
}

func (s *stream) run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		for cancel(); s.jobs > 0; s.jobs-- {
			(<-s.results)()
		}
		s.memory.release(s.open.heldBytes)
	}()
	timer := time.NewTimer(maxPollInterval)
	defer timer.Stop()
	for {
		select {
		case a := <-s.assignments:
			if a == nil {
				return
			}
			s.setPartitions(a)
		case apply := <-s.results:
			s.jobs--
			apply()
		case <-timer.C:
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return
		}
		s.report(ctx)
		s.wakeAt = time.Now().Add(maxPollInterval)
		s.schedule(ctx)
		timer.Reset(time.Until(s.wakeAt))
	}
}

// start runs a job in its own goroutine, and then the job's result in the stream's.
func (s *stream) start(job func() (apply func())) {
	s.jobs++
	go func() { s.results <- job() }()
}

// source returns the client for the mirror's current address and secret.
func (s *stream) source() (*source.Client, error) {
	m, ok := s.link.mirror(s.cfg.Metadata.View())
	if !ok {
		return nil, errors.New("the mirror was deleted")
	}
	return s.cfg.Sources.Get(m)
}

// claim marks partitions as busy, and returns their copies for a job.
func claim(partitions []*partition) []partition {
	copies := make([]partition, len(partitions))
	for i, p := range partitions {
		p.busy = true
		copies[i] = *p
	}
	return copies
}

// due reports whether a time has come. If not, the stream wakes up then.
func (s *stream) due(now, at time.Time) bool {
	if at.After(now) && at.Before(s.wakeAt) {
		s.wakeAt = at
	}
	return !at.After(now)
}

func (s *stream) setPartitions(a assignment) {
	known := make(map[uint64]*partition)
	for _, p := range s.partitions {
		_, stays := a[p.id]
		known[p.id], p.dropped = p, !stays
	}
	if m, ok := s.link.mirror(s.cfg.Metadata.View()); ok {
		s.interval = time.Duration(m.Spec.GetIntervalMs()) * time.Millisecond
	}
	s.partitions = nil
	for _, id := range slices.Sorted(maps.Keys(a)) {
		p := known[id]
		if p == nil {
			p = &partition{id: id, backoff: pause.Backoff{Min: minBackoff, Max: maxBackoff}}
		}
		if p.assigned = a[id]; p.topic.Promoting() {
			s.interval = min(s.interval, promotingInterval)
		}
		if p.refuted != p.topic.Mirror.GetSkipTo()[p.number] {
			p.refuted = 0
		}
		s.partitions = append(s.partitions, p)
	}
}

// restart makes partitions forget all that is not committed, and start again from the manifest after a backoff.
func (s *stream) restart(match func(*partition) bool) {
	now := time.Now()
	for i, old := range s.partitions {
		if match(old) {
			p := &partition{
				assigned: old.assigned, id: old.id, refuted: old.refuted, err: old.err, uploadFailed: old.uploadFailed, backoff: old.backoff,
			}
			s.partitions[i], old.dropped, p.retryAt = p, true, now.Add(p.backoff.Next())
		}
	}
}

// schedule starts every job that can run.
func (s *stream) schedule(ctx context.Context) {
	now := time.Now()
	s.uploadIfDue(ctx, now)
	s.trimIfDue(ctx, now)
	s.withdrawIfRefuted(ctx, now)
	var unlocated, faulty []*partition
	for _, l := range s.lanes {
		l.clear()
	}
	for _, p := range s.partitions {
		if p.busy || p.awaitsCommit() || !s.due(now, p.retryAt) {
			continue
		}
		switch p.step {
		case locating:
			unlocated = append(unlocated, p)
		case stopping:
			faulty = append(faulty, p)
		default:
			s.lane(p.target.Leader).add(p)
		}
	}
	if len(unlocated) > 0 && s.due(now, s.locateAt) {
		s.startLocate(ctx, unlocated)
	}
	if len(faulty) > 0 {
		s.startStop(ctx, faulty)
	}
	for _, broker := range slices.Sorted(maps.Keys(s.lanes)) {
		l := s.lanes[broker]
		if len(l.unchecked) > 0 && !l.isChecking {
			s.startCheck(ctx, l)
		}
		for kind := range fetchKinds {
			if q := &l.queues[kind]; len(q.ready) > 0 && !q.inFlight && s.open.heldBytes < s.memory.objectBytes() && s.due(now, q.dueAt) {
				s.startFetch(ctx, l, kind, now)
			}
		}
	}
}

// awaitsCommit reports whether the partition's next step must wait for what was fetched before.
func (p *partition) awaitsCommit() bool { return p.step != fetching && p.committed < p.target.Offset }

// finish ends a job's claim on a partition, and reports whether the job has succeeded and still counts. After a *fault,
// the topic will be stopped. After any other error, the partition is checked again, because the source may have changed.
func (s *stream) finish(p *partition, err error) bool {
	if p.busy = false; p.dropped || err == nil {
		return !p.dropped
	}
	if _, ok := errors.AsType[*fault](err); ok {
		p.step, p.err = stopping, fmt.Errorf("partition %d: %w", p.number, err)
		return false
	}
	// The grid makes partitions that fail together retry in one request.
	p.step, p.retryAt = locating, time.Now().Add(p.backoff.Next()+minBackoff/2).Truncate(minBackoff)
	s.note(p, err)
	return false
}

func (p *partition) clearError() {
	p.err, p.uploadFailed = nil, false
	p.backoff.Reset()
}

// report counts and logs the failure of the last job, and publishes the errors of all partitions.
func (s *stream) report(ctx context.Context) {
	if s.failure != nil {
		s.link.errors.Inc()
		if time.Since(s.loggedAt) >= logInterval {
			s.log.WarnContext(ctx, "failed to copy records; retrying", "error", s.failure)
			s.loggedAt = time.Now()
		}
		s.failure = nil
	}
	var problems []Problem
	for _, p := range s.partitions {
		if p.err != nil {
			_, confirmable := errors.AsType[confirmableError](p.err)
			problems = append(problems, Problem{s.link.name, p.topic.Name, p.err.Error(), confirmable})
		}
	}
	problems = firstOfEachTopic(problems)
	s.problems.Store(&problems)
}
