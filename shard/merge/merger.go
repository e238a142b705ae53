package merge

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/topiclabel"
	"github.com/streamhouse/streamhouse/shard/upload"
	"github.com/streamhouse/streamhouse/storage/object"
)

const (
	// idleInterval is the least time between two full surveys, and between two plans while nothing is due.
	idleInterval = time.Second
	// Refreshes are spaced by a multiple of their duration, which limits their share of a CPU. The job between two of
	// them counts toward that time. Full surveys are spaced like the refreshes of an idle merger, but by at least
	// minSurveyPauses times their duration.
	idleSurveyPauses = 100
	busySurveyPauses = 3
	minSurveyPauses  = 20
	// maxIdleInterval limits the pause that results from idleSurveyPauses.
	maxIdleInterval = time.Minute
	// surveySlack is how early a full survey may start. Without it, the jitter of a wake-up would skip a whole interval.
	surveySlack = idleInterval / 20
	// maxYield is how long the merger yields to uploads before it runs one job anyway. Otherwise one shard that cannot
	// upload would stop the purges and compactions of all others.
	maxYield = time.Minute
	// failedJobPauses is the multiple of a job's duration for which a partition that has failed in it waits at least. It
	// limits the share of the time that slow failures take.
	failedJobPauses = 4
)

// Metadata is the part of *metadata.Group that a Merger needs. It must be safe for concurrent use.
type Metadata interface {
	upload.Proposer
	// View returns the state that this node has applied. It never blocks.
	View() *fsm.View
	// Barrier blocks until View reflects everything that was committed before the call, or until ctx is done.
	Barrier(ctx context.Context) error
}

// Bucket is the part of object.Bucket that a Merger needs. A Merger never deletes an object.
type Bucket interface {
	object.Getter
	// Put behaves like object.Bucket.Put.
	Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error
}

// Config configures a Merger. All fields are required unless noted otherwise.
type Config struct {
	NodeID   string
	Metadata Metadata
	Bucket   Bucket
	Policy   Policy
	// BytesPerSecond limits the sum of the bytes that are read and written. If it is 0, the Merger only reports metrics.
	BytesPerSecond int64
	// Connections returns how many uploads may be in flight. If it is nil, each job waits for its upload.
	Connections func() int
	// Scheduler decides when an upload starts. It may be nil.
	Scheduler *upload.Scheduler
	// LedShards returns the numbers of the shards that this node leads.
	LedShards func() []uint32
	// MustYield reports whether jobs should wait, because uploads need the object store.
	MustYield func() bool
	// MustSlowDown reports whether jobs should slow down, because writes are delayed. It may judge by the time since its
	// last call, and must be safe for concurrent use.
	MustSlowDown func() bool
	// CheckStore returns nil if it can read an object that no job uses. It must be safe for concurrent use.
	CheckStore func(ctx context.Context) error
	// OnCorrupt is called with the name of a listed object that is corrupt or missing.
	OnCorrupt func(object string)
	// CheckClock returns an error if this node's clock is not trustworthy. Compaction waits in that case.
	CheckClock func(ctx context.Context) error
	// MetricsTopics, Logger and Registerer are optional.
	MetricsTopics topiclabel.Filter
	Logger        *slog.Logger
	Registerer    prometheus.Registerer
}

// Failure is an error of a job.
type Failure struct {
	Time   time.Time
	Reason Reason
	Err    error
}

// turn identifies the work of one shard for one reason.
type turn struct {
	shard  uint32
	reason Reason
}

// Merger executes the jobs that are due in the shards that its node leads. It reads for one job at a time, but the
// uploads of earlier jobs may still be in flight.
type Merger struct {
	cfg     Config
	log     *slog.Logger
	metrics *metrics
	pacer   pacer

	rate, reducedRate int64 // in bytes per second; Run changes them only between jobs

	// Only Run uses these fields.
	pass            *pass  // nil if no partition is being compacted
	buffer          []byte // holds the input of a job
	jobs            uint64 // number of jobs so far
	lastJob         map[turn]uint64
	jobStartedAt    time.Time
	yieldingSince   time.Time // zero unless the merger is yielding to uploads
	clockCheckedAt  time.Time // when CheckClock last succeeded
	turnDelays      *delays[turn]
	objectDelays    *delays[string]
	partitionDelays *delays[uint64]
	heldLogged      bool
	writes          []*backgroundWrite // oldest first
	shards          []*Shard           // the last survey or refresh
	surveyed        map[uint32]bool    // the shards that this node led at the last full survey
	nextSurveyAt    time.Time
	refreshTime     time.Duration // how long the last refresh took

	mu       sync.Mutex
	failures map[uint32]Failure // the last failure in each shard
}

// New returns a Merger. Run starts it.
func New(cfg Config) *Merger {
	return &Merger{
		cfg: cfg, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)).With("logger", "merge"),
		metrics: newMetrics(cfg.Registerer, cfg.MetricsTopics, cfg.LedShards), lastJob: make(map[turn]uint64),
		turnDelays: newDelays[turn](time.Second, 30*time.Second),
		// An object waits longer than a turn, so that the next turn works around it instead of failing again.
		objectDelays:    newDelays[string](time.Minute, 10*time.Minute),
		partitionDelays: newDelays[uint64](time.Second, 10*time.Minute),
		failures:        make(map[uint32]Failure),
	}
}

// Failures returns the last failure in each shard that this node leads, if there was one since it became the leader.
func (m *Merger) Failures() map[uint32]Failure {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.failures)
}

// Run executes jobs until ctx is done, and then returns nil.
func (m *Merger) Run(ctx context.Context) error {
	defer m.endPass()
	defer m.awaitWrites(ctx, 0)
	for {
		m.awaitWrites(ctx, len(m.writes))
		view := m.cfg.Metadata.View()
		m.reportHeld(view)
		shards := m.plan(view)
		nextPlanAt, idle := time.Now().Add(busySurveyPauses*m.refreshTime), idleAfter(m.refreshTime)
		switch {
		case m.runNext(ctx, view, shards):
		case len(m.writes) > 0:
			select {
			case <-m.writes[0].done: // Its partitions may have more work.
			case <-time.After(pause.Aligned(idle)):
			}
		default:
			m.buffer = nil
			nextPlanAt = time.Now().Add(pause.Aligned(idle))
		}
		if pause.For(ctx, time.Until(nextPlanAt)) != nil {
			return nil
		}
	}
}

// idleAfter returns how long an idle merger waits after a plan that took the given time.
func idleAfter(took time.Duration) time.Duration {
	return max(idleInterval, min(idleSurveyPauses*took, maxIdleInterval))
}

// surveyInterval returns the time between two full surveys that take the given time.
func surveyInterval(took time.Duration) time.Duration {
	return max(idleAfter(took), minSurveyPauses*took)
}

// plan returns what is due in the shards that this node leads. It refreshes its last result, unless the time for a full
// survey has come or the node leads other shards now.
func (m *Merger) plan(view *fsm.View) []*Shard {
	start, led := time.Now(), m.ledShards()
	scope := m.scope(led)
	if start.Before(m.nextSurveyAt) && maps.Equal(led, m.surveyed) {
		m.shards = m.cfg.Policy.refresh(m.shards, view, clustertime.At(start), scope)
		m.refreshTime = time.Since(start)
	} else {
		m.shards, m.surveyed = m.cfg.Policy.Survey(view, clustertime.At(start), scope), led
		took := time.Since(start)
		m.nextSurveyAt = start.Add(surveyInterval(took) - surveySlack)
		m.refreshTime = min(m.refreshTime, took) // One slow refresh must not lengthen the pauses permanently.
	}
	m.metrics.setSurvey(m.shards)
	m.setRates(m.shards)
	return m.shards
}

// ledShards returns the shards that this node leads, and forgets what it knew about the others.
func (m *Merger) ledShards() map[uint32]bool {
	led := make(map[uint32]bool)
	for _, number := range m.cfg.LedShards() {
		led[number] = true
	}
	if m.pass != nil && !led[m.pass.shard] {
		m.endPass()
	}
	m.mu.Lock()
	maps.DeleteFunc(m.failures, func(number uint32, _ Failure) bool { return !led[number] })
	m.mu.Unlock()
	return led
}

// scope selects the given shards, without the work that is in flight or has failed recently.
func (m *Merger) scope(led map[uint32]bool) Scope {
	m.objectDelays.prune()
	m.partitionDelays.prune()

	compacting, writing := m.pass.partitions(), m.writingPartitions()
	return Scope{
		Shard:         func(number uint32) bool { return led[number] },
		SkipObject:    m.objectDelays.active,
		SkipPartition: func(id uint64) bool { return compacting[id] || m.partitionDelays.active(id) },
		Failing:       m.partitionDelays.has,
		Writing:       func(id uint64) bool { return writing[id] },
	}
}

// runNext executes one job, and reports whether there was one. Overdue objects come first. All other work takes turns,
// so that neither a shard nor a reason starves.
func (m *Merger) runNext(ctx context.Context, view *fsm.View, shards []*Shard) bool {
	if m.cfg.BytesPerSecond == 0 || view.FeatureLevel() < fsm.FeatureLevelMerges || m.yields() {
		return false
	}
	byNumber := make(map[uint32]*Shard)
	var turns []turn
	for _, s := range shards {
		byNumber[s.Number] = s
		for _, reason := range Reasons {
			if s.Due[reason].Items > 0 && (reason != Compact || m.pass == nil || m.pass.shard != s.Number) {
				turns = append(turns, turn{s.Number, reason})
			}
		}
	}
	if m.pass != nil {
		turns = append(turns, turn{m.pass.shard, Compact})
	}
	rank := func(t turn) int {
		if t.reason == Deadline && len(byNumber[t.shard].overdue) > 0 {
			return 0
		}
		return 1 // Removing expired records can take hours, so it takes turns too.
	}
	slices.SortStableFunc(turns, func(a, b turn) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(m.lastJob[a], m.lastJob[b]))
	})
	for _, t := range turns {
		if m.turnDelays.active(t) {
			continue
		}
		m.jobStartedAt = time.Now()
		ran, err := m.runJob(ctx, view, byNumber[t.shard], t.reason)
		switch {
		case !ran:
			continue
		case err == nil:
			m.turnDelays.reset(t)
		case errors.Is(err, errNoReadableRun):
			m.turnDelays.reset(t) // The objects have their own delays, so the rest of the shard waits only briefly.
			m.turnDelays.fail(t)
		case ctx.Err() == nil:
			m.turnDelays.fail(t)
			m.report(ctx, t, err)
		}
		m.jobs++
		m.lastJob[t] = m.jobs
		return true
	}
	return false
}

// yields reports whether the next job must wait for uploads.
func (m *Merger) yields() bool {
	switch {
	case !m.cfg.MustYield(), !m.yieldingSince.IsZero() && time.Since(m.yieldingSince) >= maxYield:
		m.yieldingSince = time.Time{}
		return false
	case m.yieldingSince.IsZero():
		m.yieldingSince = time.Now()
	}
	return true
}

func (m *Merger) runJob(ctx context.Context, view *fsm.View, s *Shard, reason Reason) (ran bool, err error) {
	if reason != Compact {
		job := s.Job(reason)
		if job == nil {
			return false, nil
		}
		return true, m.copyRuns(ctx, view, job)
	}
	if err := m.checkClock(ctx); err != nil {
		m.endPass() // It may have selected its records by the wrong time.
		return true, err
	}
	if m.pass == nil {
		due := s.dueCompactions()
		if len(due) == 0 {
			return false, nil
		}
		if err := m.startPass(s.Number, due); err != nil {
			return true, err
		}
	} else if ran, err := m.overtake(ctx, s); ran || s != nil && s.Number != m.pass.shard {
		return ran, err
	}
	return true, m.continuePass(ctx)
}

// failRun handles the error of a run. Later jobs leave out its object for a while, and continue with the others.
func (m *Merger) failRun(ctx context.Context, job *Job, run *Run, err error) {
	// A pass cannot leave out an object. A copy can, but it would take long to find each of many unavailable objects.
	if job.Reason == Compact || object.MayRetry(err) {
		m.partitionDelays.failFor(run.ID, failedJobPauses*time.Since(m.jobStartedAt))
	}
	if source, ok := errors.AsType[*sourceError](err); ok {
		m.failObject(ctx, job, source)
	} else if ctx.Err() == nil {
		m.report(ctx, turn{job.Shard, job.Reason}, err)
	}
}

// failObjects handles all objects that a job could not load, including those that follow another such object in a run.
func (m *Merger) failObjects(ctx context.Context, job *Job, in *input) {
	for name, err := range in.failed {
		m.failObject(ctx, job, &sourceError{name, err})
	}
}

func (m *Merger) failObject(ctx context.Context, job *Job, source *sourceError) {
	if m.objectDelays.active(source.object) {
		return // An earlier run has reported the object.
	}
	m.objectDelays.fail(source.object)
	barrierCtx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	if m.cfg.Metadata.Barrier(barrierCtx) == nil && !m.cfg.Metadata.View().ObjectListed(source.object) {
		return // The object was released and deleted after the job was planned.
	}
	m.report(ctx, turn{job.Shard, job.Reason}, source)
	if !errors.Is(source, object.ErrDenied) && !object.MayRetry(source) {
		m.cfg.OnCorrupt(source.object)
	}
}

func (m *Merger) report(ctx context.Context, t turn, err error) {
	m.metrics.errors.WithLabelValues(t.reason.String()).Inc()
	m.log.WarnContext(ctx, "failed to rewrite segments; retrying later", "shard", t.shard, "reason", t.reason.String(), "error", err)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failures[t.shard] = Failure{time.Now(), t.reason, err}
}
