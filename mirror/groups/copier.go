package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source"
)

const (
	// roundInterval is how often a Copier reads the offsets.
	roundInterval = 5 * time.Second
	// slowRound is how long a round waits for its targets before the status says so.
	slowRound = 15 * time.Second
	// discoveryTimeout limits how long rounds wait for a partition that the mirror has not created. It may never be able to.
	discoveryTimeout = 90 * time.Second
	// watchAfterPromotion is how long a finished mirror without copies keeps looking for groups that are active on both sides.
	watchAfterPromotion = 24 * time.Hour
)

// Config configures a Copier. All fields are required.
type Config struct {
	Metadata Metadata
	// Propose applies a metadata command.
	Propose func(context.Context, *metav1.Command) (*metav1.Result, error)
	Router  *routing.Router
	Pool    *source.Pool
	Logger  *slog.Logger
}

// Copier copies the offsets of one mirror's groups. It is safe for concurrent use, and so are two copiers of one mirror.
type Copier struct {
	cfg    Config
	mirror *fsm.Mirror
	status atomic.Pointer[Status]

	// The other fields belong to Run. pending is the round that waits for its targets. A newer round does not replace it,
	// because under constant lag none would ever finish.
	pending *round
	// latest is the last round that could list the groups here.
	latest *round
	// storeErr is the outcome of the last round that has finished.
	storeErr error
	// missingSince holds when each partition that does not exist here was first seen with records.
	missingSince map[source.TopicPartition]time.Time
}

// NewCopier returns a Copier. It starts no goroutines.
func NewCopier(cfg Config, m *fsm.Mirror) *Copier {
	c := &Copier{cfg: cfg, mirror: m, latest: &round{}}
	c.status.Store(&Status{})
	return c
}

// Status returns the result of the latest round. The caller must not modify it.
func (c *Copier) Status() Status { return *c.status.Load() }

// current returns the mirror, unless it has been deleted or selects no groups.
func (c *Copier) current(view *fsm.View) (*fsm.Mirror, bool) {
	m, ok := view.Mirror(c.mirror.Name)
	return m, ok && m.ID == c.mirror.ID && len(m.Spec.GetGroups()) > 0
}

// Run copies offsets until ctx is done.
func (c *Copier) Run(ctx context.Context) {
	for ctx.Err() == nil {
		m, ok := c.current(c.cfg.Metadata.View())
		if !ok {
			<-ctx.Done()
			return
		}
		interval, cancel := context.WithTimeout(ctx, roundInterval)
		readErr := c.read(ctx, m)
		c.publish(ctx, m, readErr)
		if r := c.pending; r != nil {
			switch tm, err := awaitTargets(interval, c.cfg.Metadata, m, r.topics, r.targets); {
			case err == nil:
				c.pending = nil
				_, c.storeErr = r.store(ctx, c.cfg, m, tm)
				c.publish(ctx, m, readErr)
			case errors.Is(err, errStopped): // The output for its offsets may never arrive, for example after a forced promotion.
				c.pending = nil
			default:
				r.behind = err
			}
		}
		<-interval.Done()
		cancel()
	}
}

// read starts a round. While an earlier one is pending, the new one only updates the status.
func (c *Copier) read(ctx context.Context, m *fsm.Mirror) error {
	view := c.cfg.Metadata.View()
	r, err := startRound(ctx, view, c.cfg.Router, m)
	if err != nil {
		return err
	}
	previous := c.latest
	if c.latest = r; !r.needsSource(view, m) {
		c.pending, c.storeErr = nil, nil
		return nil
	}
	if !m.Finished {
		r.groups, r.topics = previous.groups, previous.topics // The status keeps them if the source fails.
	}
	if err := c.readSource(ctx, r, m); err != nil {
		return err
	}
	c.limitDiscovery(r, m)
	if c.pending == nil || !c.pending.reachable(r) {
		c.pending = r
	}
	return nil
}

func (c *Copier) readSource(ctx context.Context, r *round, m *fsm.Mirror) error {
	client, err := c.cfg.Pool.Get(m)
	if err != nil {
		return err
	}
	if err := r.readSource(ctx, client, m); err != nil || len(r.groups) == 0 {
		return err
	}
	// With a stale view, the round would not wait for a topic that has been resumed.
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if err := c.cfg.Metadata.Barrier(ctx); err != nil {
		return err
	}
	view := c.cfg.Metadata.View()
	if now, ok := c.current(view); !ok || now.Paused || now.GroupsReleased {
		r.groups = nil // They must not be stored without targets, even if the mirror is resumed.
		return nil
	}
	return r.readTargets(ctx, client, newTopicMap(view, m, r.topics))
}

// needsSource reports whether a mirror still has a reason to read the groups of its source.
func (r *round) needsSource(view *fsm.View, m *fsm.Mirror) bool {
	if m.Paused || m.GroupsReleased {
		return false
	}
	for _, g := range r.local {
		if g.IsCopy() {
			return true
		}
	}
	for t := range view.MirrorTopics(m.Name) {
		if time.Since(time.UnixMilli(t.Mirror.GetPhaseMs())) < watchAfterPromotion {
			return true
		}
	}
	return !m.Finished
}

// limitDiscovery removes the targets whose partitions have been missing here for discoveryTimeout.
func (c *Copier) limitDiscovery(r *round, m *fsm.Mirror) {
	tm, missing := newTopicMap(c.cfg.Metadata.View(), m, r.topics), make(map[source.TopicPartition]time.Time)
	r.targets = slices.DeleteFunc(r.targets, func(t target) bool {
		if _, _, ok := tm.partition(t.TopicPartition); ok {
			return false
		}
		missing[t.TopicPartition] = cmp.Or(c.missingSince[t.TopicPartition], r.started)
		return time.Since(missing[t.TopicPartition]) > discoveryTimeout
	})
	c.missingSince = missing
}

func (c *Copier) publish(ctx context.Context, m *fsm.Mirror, readErr error) {
	if ctx.Err() != nil {
		return
	}
	var s Status
	if r := c.pending; r != nil && r.behind != nil && time.Since(r.started) >= slowRound {
		s.notify("", fmt.Sprintf("the offsets that were read %s ago wait for records: %s", time.Since(r.started).Round(time.Second), r.behind))
	}
	c.latest.describe(&s, c.cfg.Metadata.View(), m)
	if err := cmp.Or(readErr, c.storeErr, s.Conflict); err != nil && !m.Finished { // The source of a finished mirror may be shut down.
		s.fail(err)
		if c.Status().Err == nil {
			c.cfg.Logger.Warn("failed to copy the offsets of consumer groups; retrying", "mirror", m.Name, "error", err)
		}
	}
	c.status.Store(&s)
}

// Final runs a round for a promotion, after which the source may be shut down. It waits for topics that are not
// being promoted only if the offsets cannot be left to later rounds.
func (c *Copier) Final(ctx context.Context) error {
	view := c.cfg.Metadata.View()
	m, ok := c.current(view)
	if !ok || m.GroupsReleased {
		return nil
	}
	r, err := startRound(ctx, view, c.cfg.Router, m)
	if err != nil {
		return err
	}
	if err := c.readSource(ctx, r, m); err != nil {
		return err
	}
	var status Status
	if r.describe(&status, c.cfg.Metadata.View(), m); status.Conflict != nil {
		return status.Conflict // A finished mirror would never copy the group.
	}
	tm, behind := newTopicMap(c.cfg.Metadata.View(), m, r.topics), false
	r.targets = slices.DeleteFunc(r.targets, func(t target) bool {
		_, end, exists := tm.partition(t.TopicPartition)
		topic, _ := tm.copyOf(t.Topic)
		behind = behind || exists && end < t.offset && !topic.Promoting()
		return !exists
	})
	if behind && r.canDefer(m, tm) {
		return nil
	}
	if tm, err = awaitTargets(ctx, c.cfg.Metadata, m, r.topics, r.targets); err != nil {
		return err
	}
	superseded, err := r.store(ctx, c.cfg, m, tm)
	return cmp.Or(err, superseded)
}

// canDefer reports whether the source must stay after a promotion, and every group that reads a promoting topic has been
// copied before. The deletion of its last topic can finish the mirror at any time, and it then ignores all other groups.
func (r *round) canDefer(m *fsm.Mirror, tm topicMap) bool {
	for name, g := range r.groups {
		if here := r.here(name); here.IsCopy() || here.Mirror(tm.view) == nil {
			continue
		}
		for tp := range g.offsets {
			if t, ok := tm.copyOf(tp.Topic); ok && t.Promoting() {
				return false
			}
		}
	}
	for t := range tm.view.MirrorTopics(m.Name) {
		if t.Mirrored() && !t.Promoting() {
			return true
		}
	}
	return false
}
