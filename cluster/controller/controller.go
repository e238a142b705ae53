package controller

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// followerTick is how often a node checks whether it has become the metadata leader.
	followerTick = 250 * time.Millisecond
	// workTick is the interval between passes while a change is in progress.
	workTick = 250 * time.Millisecond
	// idleTick is the interval between passes while the cluster is stable.
	idleTick = 2 * time.Second
	// idlePerGroup lengthens the idle interval in a large cluster, to limit the rate of status requests.
	idlePerGroup = 20 * time.Millisecond
	// minPassInterval is the minimum delay between two passes.
	minPassInterval = 10 * time.Millisecond
	// bootstrapTimeout limits the wait for the nodes of a new cluster, because one may have crashed before it
	// registered.
	bootstrapTimeout = 5 * time.Second
	// barrierTimeout limits the wait for the latest metadata.
	barrierTimeout = 3 * time.Second
)

// Controller reconciles the cluster while its node leads the metadata group.
type Controller struct {
	cfg           Config
	metrics       *metrics
	observer      *observer
	backoff       backoff
	levelRaises   chan *Propose // carries feature level raises from executeAll to runLevelRaises
	janitor       *janitor
	lastTrimmedID uint64 // id of the last partition that retention trimmed
	lastExpiredID uint64 // id of the last partition in which records expired behind a waiting one
	startedAt     time.Time
	// uploadTimes, tombstoneTimes and deletionTimes belong to the goroutine of retention.
	uploadTimes, tombstoneTimes partitionTimes
	deletionTimes               topicTimes
}

// New returns a controller; Run starts it.
func New(cfg Config) *Controller {
	cfg.setDefaults()
	c := &Controller{cfg: cfg, metrics: newMetrics(cfg.Registerer), backoff: make(backoff), levelRaises: make(chan *Propose), startedAt: time.Now()}
	c.observer = newObserver(&c.cfg)
	c.janitor = newJanitor(&c.cfg, c.metrics)
	registerOverdueDeletion(cfg.Registerer, c.janitor.overdueSeconds)
	return c
}

// OldestOverdueMarkMs returns when the oldest object was marked that the janitor should have deleted and has not. It
// returns 0 if there is none, or if this node does not lead the metadata group.
func (c *Controller) OldestOverdueMarkMs() int64 {
	dueMs := c.janitor.oldestDueMs.Load()
	if dueMs == 0 || !c.cfg.Metadata.IsLeader() {
		return 0
	}
	return dueMs - c.cfg.ObjectGrace.Milliseconds()
}

// Run reconciles until ctx is done, then waits for its goroutines and returns nil.
func (c *Controller) Run(ctx context.Context) error {
	if err := c.cfg.Validate(); err != nil {
		return err
	}
	eg, ctx := errgroup.WithContext(ctx)
	eg.Go(func() error { c.reconcile(ctx); return nil })
	eg.Go(func() error { c.runLevelRaises(ctx); return nil })
	eg.Go(func() error {
		c.runWhileLeader(ctx, retentionInterval(c.cfg.ObjectGrace), c.applyRetention)
		return nil
	})
	eg.Go(func() error { c.runWhileLeader(ctx, janitorInterval(c.cfg.ObjectGrace), c.janitor.round); return nil })
	return eg.Wait()
}

// runWhileLeader calls f at an interval, while this node leads the metadata group.
func (c *Controller) runWhileLeader(ctx context.Context, interval time.Duration, f func(context.Context)) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if c.cfg.Metadata.IsLeader() {
			f(ctx)
		}
	}
}

// reconcile observes, plans and executes until ctx is done.
func (c *Controller) reconcile(ctx context.Context) {
	wasLeader := false
	for ctx.Err() == nil {
		gossipChanged := c.cfg.Gossip.Changed()
		isLeader := c.cfg.Metadata.IsLeader()
		if isLeader && !wasLeader {
			c.observer.reset()
		}
		wasLeader = isLeader
		if !isLeader {
			_ = pause.For(ctx, pause.Aligned(followerTick)) // The loop condition checks ctx.
			continue
		}
		view, wait := c.pass(ctx)
		c.waitForChange(ctx, view, gossipChanged, wait)
	}
}

// pass runs one reconciliation pass. It returns the view that the plan was based on, and the delay until the next pass
// if nothing changes.
func (c *Controller) pass(ctx context.Context) (*fsm.View, time.Duration) {
	barrierCtx, cancel := context.WithTimeout(ctx, barrierTimeout)
	err := c.cfg.Metadata.Barrier(barrierCtx)
	cancel()
	if err != nil {
		return c.cfg.Metadata.View(), workTick
	}
	view := c.cfg.Metadata.View()
	o := c.observer.observe(ctx, view)
	if time.Since(c.startedAt) < bootstrapTimeout {
		o.AwaitedNodes = c.cfg.BootstrapNodes
	}
	p := newPlanner(view, o)
	if c.executeAll(ctx, p.plan()) {
		return view, minPassInterval
	}
	if p.inProgress() {
		return view, workTick
	}
	return view, max(idleTick, time.Duration(len(o.Groups))*idlePerGroup)
}

// waitForChange waits up to d for a change in the nodes, the desired replicas, the scaling settings or the gossip
// members. It ignores other metadata changes, such as commits of uploaded segments.
func (c *Controller) waitForChange(ctx context.Context, seenView *fsm.View, gossipChanged <-chan struct{}, d time.Duration) {
	timeout := time.After(minPassInterval + d)
	for {
		// Limit how often a busy metadata group can wake this loop.
		if pause.For(ctx, minPassInterval) != nil {
			return
		}
		changed := c.cfg.Metadata.Watch()
		if view := c.cfg.Metadata.View(); !view.SamePlacement(seenView) || view.Scaling() != seenView.Scaling() {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-timeout:
			return
		case <-gossipChanged:
			return
		case <-changed:
		}
	}
}
