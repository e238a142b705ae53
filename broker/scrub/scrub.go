package scrub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/object"
)

// recheckInterval is the interval at which corrupt objects and replicas are checked again, unless Config.Interval is
// shorter.
const recheckInterval = time.Minute

// slowdownFactor divides the rate while writes are delayed, unless the scrubber is behind its schedule.
const slowdownFactor = 4

// Metadata provides the manifest. It is implemented by *metadata.Group. Implementations must be safe for concurrent
// use.
type Metadata interface {
	// View returns the state that this node has applied. It never blocks.
	View() *fsm.View
	// Barrier blocks until View reflects everything that was committed before the call, or until ctx is done.
	Barrier(ctx context.Context) error
}

// Bucket is the part of object.Bucket that the scrubber needs. Implementations must be safe for concurrent use.
type Bucket interface {
	object.Getter
	// Head returns an object's attributes, or object.ErrNotFound.
	Head(ctx context.Context, name string) (object.Attributes, error)
}

// History changes sealed history. It is implemented by history.Editor. Implementations must be safe for concurrent use.
// After a nil error, Metadata's View includes the change.
type History interface {
	// Unseal moves the entries that overlap the offsets in [from, to) of a partition into memory.
	Unseal(ctx context.Context, partitionID uint64, from, to int64) error
	// Rewrite replaces a page reference of a partition with one to a new page.
	Rewrite(ctx context.Context, partitionID uint64, ref *fsm.Segment) error
}

// Peers provides clients for other nodes. It is implemented by *peer.Pool. Implementations must be safe for concurrent
// use.
type Peers interface {
	// Client returns a client for the node with the given id.
	Client(nodeID string) (nodev1.NodeServiceClient, error)
}

// Config configures a Scrubber. All fields are required unless noted otherwise.
type Config struct {
	Metadata Metadata
	Bucket   Bucket
	History  History
	Peers    Peers
	// Replicas returns the replicas that this node currently hosts.
	Replicas func() []LocalReplica
	// Repair starts rebuilding a corrupt replica. cause is a *raftlog.CorruptError or a *DivergedError. An error means
	// that nothing was done. Repair is called again at every recheck for as long as the replica exists, and calls for
	// the same replica may overlap.
	Repair func(ctx context.Context, r LocalReplica, cause error) error
	// Rewrite rebuilds the listed segments of an object from the local log, and points the manifest at the new object.
	// It is first called after two checks, at least one recheck interval apart, find the object corrupt. Each later
	// recheck calls it for the segments that are still corrupt.
	//
	// It returns the number of replaced segments, even if it also returns an error. The error is
	// shard.ErrBelowLocalLogStart or shard.ErrRecordMismatch if the log does not contain the records.
	Rewrite func(ctx context.Context, shard uint32, object string, listed []*metav1.SegmentEntry) (segments int, err error)
	// StatePath is the file that stores the findings and the start time of the last round. If it is empty, they are
	// kept only in memory.
	StatePath string
	// BytesPerSecond limits the scrubber's own reads and, separately, its reads on behalf of other nodes. Zero disables
	// the scrubber, except for the repair of pages that others report.
	BytesPerSecond int64
	// MustSlowDown reports whether writes are delayed. It must be safe for concurrent use, and may be nil.
	MustSlowDown func() bool
	// Interval is the time between the starts of two rounds.
	Interval time.Duration
	// Events receives the corruption that the scrubber finds and repairs. It may be nil.
	Events *events.Log
	// Logger and Registerer may be nil.
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Scrubber periodically reads and verifies all data that this node is responsible for.
type Scrubber struct {
	cfg     Config
	log     *slog.Logger
	metrics *metrics

	serving   chan struct{} // semaphore that admits one digest request from another node at a time
	pageFound chan struct{} // wakes runPageRepairs

	mu             sync.Mutex          // guards the fields below
	corruptObjects map[string]*finding // corrupt objects, by name
	roundStart     time.Time           // start of the last completed round, or the node's first start
	lastChecked    string              // the last object that an unfinished round has checked
	corruptPages   map[string]*finding // pages with a corrupt or missing copy, by name
	nextPage       location            // where an unfinished round resumes to check pages
	passes         map[uint32]pass     // the passes over sealed segments, by shard
	unsaved        bool                // whether the fields above have changed since the last save
	rechecks       uint64              // number of rechecks of objects so far
	lostSeries     map[[4]string]bool  // the labels of the gauge of lost ranges
	replicaErrors  map[string]error    // the error of each corrupt or diverged replica, by id
}

// New returns a scrubber, which does nothing until Run is called. It loads the findings of the previous run, so that
// the metrics report them immediately.
func New(cfg Config) (*Scrubber, error) {
	switch {
	case cfg.Metadata == nil || cfg.Bucket == nil || cfg.Peers == nil || cfg.Replicas == nil || cfg.Repair == nil || cfg.Rewrite == nil:
		return nil, errors.New("scrub: Metadata, Bucket, Peers, Replicas, Repair and Rewrite are required")
	case cfg.History == nil:
		return nil, errors.New("scrub: History is required")
	case cfg.BytesPerSecond < 0 || cfg.Interval <= 0:
		return nil, fmt.Errorf("scrub: BytesPerSecond %d must not be negative and Interval %s must be positive", cfg.BytesPerSecond, cfg.Interval)
	}
	s := &Scrubber{
		cfg: cfg, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)).With("logger", "scrub"),
		metrics: newMetrics(cfg.Registerer), serving: make(chan struct{}, 1),
		corruptObjects: make(map[string]*finding), replicaErrors: make(map[string]error),
		corruptPages: make(map[string]*finding), pageFound: make(chan struct{}, 1), passes: make(map[uint32]pass),
	}
	s.load()
	return s, nil
}

// Run performs scrub rounds and rechecks earlier findings. It returns nil when ctx is done.
func (s *Scrubber) Run(ctx context.Context) error {
	defer s.save()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { s.runPageRepairs(ctx) })
	if s.cfg.BytesPerSecond == 0 {
		return nil
	}
	wg.Go(func() { s.runRounds(ctx) })
	wg.Go(func() {
		for pause.For(ctx, s.effectiveRecheckInterval()) == nil {
			s.recheck(ctx)
		}
	})
	return nil
}

func (s *Scrubber) effectiveRecheckInterval() time.Duration {
	return min(s.cfg.Interval, recheckInterval)
}

// runRounds performs rounds until ctx is done, and checks sealed history in the time between them. The schedule is
// persisted, because otherwise a node that restarts more often than once per interval would never scrub anything.
func (s *Scrubber) runRounds(ctx context.Context) {
	due := time.Now().Add(s.untilDue())
	wait := s.effectiveRecheckInterval() // give the node time to catch up after it starts
	for pause.For(ctx, wait) == nil {
		deadline := due
		if start := time.Now(); !start.Before(due) {
			if s.round(ctx); ctx.Err() != nil {
				return
			}
			s.recordRound(start)
			s.startPasses()
			// Sealed history gets some time even if every round takes longer than the interval.
			due, deadline = time.Now().Add(s.untilDue()), time.Now().Add(max(s.untilDue(), s.cfg.Interval/10))
		}
		s.checkSealed(ctx, deadline)
		wait = min(time.Until(due), s.effectiveRecheckInterval())
	}
}

// untilDue returns the time until the next round is due, which is at most one interval.
func (s *Scrubber) untilDue() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return min(max(s.cfg.Interval-time.Since(s.roundStart), 0), s.cfg.Interval)
}

func (s *Scrubber) recordRound(start time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.roundStart, s.unsaved = start, true
}

// recheck checks all earlier findings again and saves the state.
func (s *Scrubber) recheck(ctx context.Context) {
	s.recheckReplicas(ctx)
	s.recheckObjects(ctx)
	s.metrics.progress.Set(s.Progress().Ratio())
	s.save()
}

// round reads all data once, except for sealed objects. Data that cannot be read now is left for the next round.
func (s *Scrubber) round(ctx context.Context) {
	leads := make(map[uint32]bool)
	for _, r := range s.cfg.Replicas() {
		if ctx.Err() != nil {
			return
		}
		s.checkReplica(ctx, r)
		leads[r.Shard] = leads[r.Shard] || !r.IsMetadata && r.IsLeader()
	}
	if s.checkPages(ctx, leads); ctx.Err() != nil {
		return
	}
	s.checkObjects(ctx, leads)
	if ctx.Err() == nil {
		s.metrics.rounds.Inc()
	}
}

// pace returns a function that counts bytes and then sleeps to enforce the rate limit.
func (s *Scrubber) pace(kind string) func(context.Context, int64) error {
	counter := s.metrics.bytes.WithLabelValues(kind)
	return func(ctx context.Context, bytes int64) error {
		counter.Add(float64(bytes))
		return s.throttle(ctx, bytes)
	}
}

// throttle sleeps for the time that reading the given number of bytes may take.
func (s *Scrubber) throttle(ctx context.Context, bytes int64) error {
	if s.cfg.BytesPerSecond == 0 {
		return nil
	}
	if s.cfg.MustSlowDown != nil && s.cfg.MustSlowDown() && !s.isBehind() {
		bytes *= slowdownFactor
	}
	return pause.For(ctx, s.readTime(bytes))
}

// isBehind reports whether the current round should have ended, because the next one is due.
func (s *Scrubber) isBehind() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.roundStart)/2 > s.cfg.Interval
}

// readTime returns the time that reading the given number of bytes takes at the rate limit.
func (s *Scrubber) readTime(bytes int64) time.Duration {
	return time.Duration(float64(bytes) / float64(s.cfg.BytesPerSecond) * float64(time.Second))
}
