package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/mirror/source"
)

const (
	// roundInterval is how often a Copier reads the offsets.
	roundInterval = 5 * time.Second
	// slowRound is how long a round waits for its targets before the status says so.
	slowRound = 15 * time.Second
	// wayOut tells an operator how to get offsets without a topic.
	wayOut = "to continue without its records, promote that topic with --force, delete it, or exclude it from the mirror"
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
	status atomic.Pointer[published]

	// The other fields belong to Run. pending is the round that waits for its targets. A newer round does not replace it,
	// because under constant lag none would ever finish.
	pending *round
	// latest is the last round that could list the groups here.
	latest *round
	// storeErr is the outcome of the last round that has finished, and trimErr that of the last update of the trim limits.
	storeErr, trimErr error
	// held says which topic has kept the last round from finishing, if only an operator can change that.
	held error
	// ranAt holds the start of the last round that saw members at the source, for the groups not stored after that round.
	ranAt map[string]time.Time
}

// published is a status, and the spec with which its groups were read.
type published struct {
	Status
	spec *metav1.MirrorSpec
}

// covers reports whether the groups have been read with the selection of a spec.
func (p *published) covers(spec *metav1.MirrorSpec) bool {
	return p.spec != nil && slices.Equal(p.spec.GetGroups(), spec.GetGroups()) &&
		slices.Equal(p.spec.GetExcludeGroups(), spec.GetExcludeGroups())
}

// NewCopier returns a Copier. It starts no goroutines.
func NewCopier(cfg Config, m *fsm.Mirror) *Copier {
	c := &Copier{cfg: cfg, mirror: m, latest: &round{}, ranAt: make(map[string]time.Time)}
	c.status.Store(&published{})
	return c
}

// Status returns the result of the latest round. The caller must not modify it.
func (c *Copier) Status() Status {
	p := c.status.Load()
	s := p.Status
	view := c.cfg.Metadata.View()
	if m, ok := c.current(view); ok && view.CopiesGroups(m) && !m.Finished && !m.GroupsReleased && s.Err == nil && !p.covers(m.Spec) {
		s.Notices = slices.Clip(s.Notices)
		s.miss("", "the state of the source's groups is unknown, because they have not been read yet, or the mirror is paused")
	}
	return s
}

// current returns the mirror, unless it has been deleted.
func (c *Copier) current(view *fsm.View) (*fsm.Mirror, bool) {
	m, ok := view.Mirror(c.mirror.Name)
	return m, ok && m.ID == c.mirror.ID
}

// Run copies offsets until ctx is done.
func (c *Copier) Run(ctx context.Context) {
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() { c.watchPartitions(ctx) })
	for ctx.Err() == nil {
		m, ok := c.current(c.cfg.Metadata.View())
		if !ok {
			<-ctx.Done()
			return
		}
		interval, cancel := context.WithTimeout(ctx, roundInterval)
		c.step(ctx, interval, m)
		<-interval.Done()
		cancel()
	}
}

// step starts a round, and waits for the pending one until interval is done.
func (c *Copier) step(ctx, interval context.Context, m *fsm.Mirror) {
	before := c.latest
	err := c.read(ctx, m)
	unreachable := err != nil && (c.latest == before || !c.latest.fresh)
	// Without lag, the round finishes now, and no group needs placeholders.
	now, cancel := context.WithCancel(ctx)
	cancel()
	if stored := c.finish(ctx, now, m); stored != c.latest && c.latest != before && c.latest.fresh {
		err = cmp.Or(err, c.latest.place(ctx, c.cfg, m, c.pending))
	}
	c.publish(ctx, m, err)
	c.finish(ctx, interval, m)
	c.publish(ctx, m, err)
	if !unreachable {
		c.trimErr = c.limitTrims(ctx, m)
	}
}

// finish stores the pending round and returns it, unless it is incomplete when wait is done.
func (c *Copier) finish(ctx, wait context.Context, m *fsm.Mirror) *round {
	r := c.pending
	if r == nil {
		return nil
	}
	switch tm, err := r.await(ctx, wait, c.cfg, m); {
	case err == nil:
		c.pending, c.held = nil, nil
		if _, c.storeErr = r.store(ctx, c.cfg, m, tm, c.latest); c.storeErr == nil {
			maps.DeleteFunc(c.ranAt, func(_ string, at time.Time) bool { return at.Before(r.started) })
		}
		return r
	case errors.Is(err, errStopped): // The output for its offsets may never arrive, for example after a forced promotion.
		c.pending, c.held = nil, nil
		now, _ := c.current(tm.view)
		if t, _ := tm.firstBehind(r.targets); tm.awaited(t.Topic) && now != nil && !now.Paused {
			c.held = heldError(err)
		}
	default:
		r.behind, c.held = err, nil
	}
	return nil
}

func heldError(cause error) error {
	return fmt.Errorf("all offsets are held back, because output may be missing: %w; %s", cause, wayOut)
}

// read starts a round. While an earlier one is pending, the new one only updates the status and the placeholders.
func (c *Copier) read(ctx context.Context, m *fsm.Mirror) error {
	if c.pending != nil && !proto.Equal(c.pending.spec, m.Spec) { // It may not wait for all topics that are selected now.
		c.pending = nil
	}
	view := c.cfg.Metadata.View()
	if !view.CopiesGroups(m) {
		c.latest, c.storeErr, c.held = &round{}, nil, nil
		return nil
	}
	r, err := startRound(ctx, view, c.cfg.Router, m)
	if err != nil {
		return err
	}
	previous := c.latest
	if c.latest = r; !r.needsSource(view, m) {
		c.pending, c.storeErr, c.held = nil, nil, nil
		return nil
	}
	if !m.Finished {
		r.groups, r.topics = previous.groups, previous.topics // The status keeps them if the source fails.
	}
	if err := c.readSource(ctx, r, m); err != nil {
		return err
	}
	for name, g := range r.groups {
		if g.members > 0 {
			c.ranAt[name] = r.started
		}
		_, g.ran = c.ranAt[name]
	}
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
	if err := r.readSource(ctx, c.cfg.Metadata.View(), client, m); err != nil || len(r.groups) == 0 {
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
	if r.idle = !r.copiesAny(view, m); r.idle {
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
		if clustertime.Since(time.UnixMilli(t.Mirror.GetPhaseMs())) < watchAfterPromotion {
			return true
		}
	}
	return !m.Finished
}

func (c *Copier) publish(ctx context.Context, m *fsm.Mirror, readErr error) {
	if ctx.Err() != nil {
		return
	}
	var s Status
	view := c.cfg.Metadata.View()
	if r := c.pending; r != nil && r.behind != nil && time.Since(r.started) >= slowRound {
		notice := fmt.Sprintf("the offsets that were read %s ago wait for records: %s", time.Since(r.started).Round(time.Second), r.behind)
		tm := newTopicMap(view, m, r.topics)
		if t, behind := tm.firstBehind(r.targets); behind && tm.expected(t.Topic) {
			notice += "; to continue without that topic, exclude it from the mirror"
		}
		s.notify("", notice)
	}
	if c.trimErr != nil {
		s.notify("", "records that the source has deleted are kept until it is known that no group needs them: "+c.trimErr.Error())
	}
	c.latest.describe(&s, view, m)
	if err := cmp.Or(readErr, c.storeErr, s.Conflict, c.held); err != nil && !m.Finished { // The source of a finished mirror may be shut down.
		s.fail(err)
		if c.Status().Err == nil {
			c.cfg.Logger.Warn("failed to copy the offsets of consumer groups; retrying", "mirror", m.Name, "error", err)
		}
	}
	p := &published{Status: s}
	if c.latest.fresh {
		p.spec = c.latest.spec
	}
	c.status.Store(p)
}

// Final runs a round for a promotion, after which the source may be shut down. It waits for topics that are not
// being promoted only if the offsets cannot be left to later rounds.
func (c *Copier) Final(ctx context.Context) error {
	view := c.cfg.Metadata.View()
	m, ok := c.current(view)
	if !ok || m.GroupsReleased || !view.CopiesGroups(m) {
		return nil
	}
	r, err := startRound(ctx, view, c.cfg.Router, m)
	if err != nil {
		return err
	}
	for t := range view.MirrorTopics(m.Name) {
		r.acceptsIncomplete = r.acceptsIncomplete || t.Mirror.GetAcceptIncomplete()
	}
	if err := c.readSource(ctx, r, m); err != nil {
		return err
	}
	var status Status
	if r.describe(&status, c.cfg.Metadata.View(), m); status.Conflict != nil {
		return status.Conflict // A finished mirror would never copy the group.
	}
	tm := newTopicMap(c.cfg.Metadata.View(), m, r.topics)
	if _, behind := tm.firstBehind(r.targets); behind && r.canDefer(m, tm) {
		return nil
	}
	if tm, err = r.await(ctx, ctx, c.cfg, m); errors.Is(err, errStopped) {
		return fmt.Errorf("%w, or promote with --accept-incomplete", heldError(err))
	} else if err != nil {
		return err
	}
	superseded, err := r.store(ctx, c.cfg, m, tm, nil)
	return cmp.Or(err, superseded)
}

// canDefer reports whether the source must stay after a promotion, and every group that reads a promoting topic has been
// copied before. The deletion of its last topic can finish the mirror at any time, and it then ignores all other groups.
func (r *round) canDefer(m *fsm.Mirror, tm topicMap) bool {
	for name, g := range r.groups {
		if here := r.here(name); here.IsCopy() && !tm.pending(g, here) || here.MirrorFor(tm.view, m) == nil {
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
