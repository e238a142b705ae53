package mirror

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/mirror/acls"
	"github.com/streamhouse/streamhouse/mirror/groups"
	"github.com/streamhouse/streamhouse/mirror/schemaimport"
	"github.com/streamhouse/streamhouse/mirror/source"
)

const (
	// syncInterval separates two copies of topics, configs and ACLs.
	syncInterval = 30 * time.Second
	// retryInterval is the wait after a round that was skipped, has failed, or has a finding that the next must confirm.
	retryInterval = 5 * time.Second
	// roundTimeout limits one round of any task. The first import of a large registry continues in the next round.
	roundTimeout = 10 * time.Minute
)

// part is a kind of state that is copied in rounds.
type part struct{ name, noun string }

var (
	partTopics  = part{"topics", "topics"}
	partACLs    = part{"acls", "ACLs"}
	partSchemas = part{"schemas", "schemas"}
	parts       = []part{partTopics, partACLs, partSchemas}
)

// report is the outcome of a part's last round.
type report struct {
	count   int
	notices source.Notices
	err     error
}

// supervisor does the metadata leader's work for one mirror. Each task has its own goroutine, so that a slow one delays
// no other.
type supervisor struct {
	*Controller
	name, id string
	log      *slog.Logger
	stop     context.CancelFunc
	stopped  <-chan struct{}
	offsets  *groups.Copier
	schemas  *schemaimport.Mirror
	// schemaRequests passes the requests for an import to copySchemas. Each is a buffered channel for the outcome.
	schemaRequests chan chan<- error
	// promoteTurn is held while an attempt commits, so that each knows whether it finishes the mirror.
	promoteTurn chan struct{}

	suspects map[[16]byte]bool // the topics that looked orphaned in the last round; owned by discover
	savedMs  int64             // when progress was last saved; owned by poll

	mu sync.Mutex
	observations
}

func newSupervisor(c *Controller, m *fsm.Mirror) *supervisor {
	return &supervisor{
		Controller: c, name: m.Name, id: m.ID, log: c.log.With("mirror", m.Name),
		offsets: groups.NewCopier(c.groupsConfig(), m),
		schemas: schemaimport.NewMirror(c.cfg.Sources.Dialer(), c.cfg.Registry, m), schemaRequests: make(chan chan<- error),
		promoteTurn: make(chan struct{}, 1),
		observations: observations{
			startedMs: clustertime.Now().UnixMilli(), deleteRetentionMs: make(map[string]int64),
			trackers: make(map[[16]byte]*tracker), strays: make(map[[16]byte]int64),
			obstacles: make(map[int64]error), reports: make(map[part]report),
		},
	}
}

// run returns once ctx is done and all tasks have stopped.
func (s *supervisor) run(ctx context.Context) {
	for s.meta.Barrier(ctx) != nil { // A new leader may not have applied all entries yet.
		if pause.For(ctx, pollInterval) != nil {
			return
		}
	}
	var wg sync.WaitGroup
	for _, t := range []task{s.poll, s.discover, s.watchStrays, s.copyACLs} {
		wg.Go(func() { s.repeat(ctx, t) })
	}
	wg.Go(func() { s.copySchemas(ctx) })
	wg.Go(func() { s.offsets.Run(ctx) })
	s.drivePromotions(ctx)
	wg.Wait()
}

// task runs one round for all topics of the mirror, and returns the time until the next one.
type task func(ctx context.Context, all selection) time.Duration

func (s *supervisor) repeat(ctx context.Context, t task) {
	for {
		all, exists := s.current()
		if !exists {
			return
		}
		round, cancel := context.WithTimeout(ctx, roundTimeout)
		wait := t(round, all)
		cancel()
		if ctx.Err() != nil || pause.For(ctx, pause.Aligned(wait)) != nil {
			return
		}
	}
}

// current returns the mirror with all of its topics, unless it was deleted.
func (s *supervisor) current() (all selection, exists bool) {
	view := s.meta.View()
	if m, ok := view.Mirror(s.name); ok && m.ID == s.id {
		return selectAll(view, m), true
	}
	return selection{}, false
}

// isActive reports whether a mirror is expected to copy, and so needs its source.
func isActive(m *fsm.Mirror) bool { return !m.Paused && !m.Finished }

// setReport stores the outcome of a round, and logs only the first of consecutive failures.
func (s *supervisor) setReport(ctx context.Context, p part, r report) {
	if errors.Is(ctx.Err(), context.Canceled) {
		return
	}
	s.mu.Lock()
	wasFailing := s.reports[p].err != nil
	s.reports[p] = r
	s.mu.Unlock()
	if r.err != nil && !wasFailing {
		s.log.Warn("failed to copy a part of the source's state; retrying", "part", p.name, "error", r.err)
	}
}

func (s *supervisor) copyACLs(ctx context.Context, all selection) time.Duration {
	if !isActive(all.mirror) || !all.mirror.Spec.GetAcls() {
		return retryInterval
	}
	var res acls.Result
	client, err := s.cfg.Sources.Get(all.mirror)
	if err == nil {
		res, err = s.syncACLs(ctx, client, all.mirror)
	}
	s.setReport(ctx, partACLs, report{res.ACLs, res.Notices, err})
	return syncInterval
}

func (c *Controller) syncACLs(ctx context.Context, client *source.Client, m *fsm.Mirror) (acls.Result, error) {
	return acls.Sync(ctx, client, struct {
		locate.Metadata
		metadata.Proposer
	}{c.meta, c.cfg.Commands}, m)
}
