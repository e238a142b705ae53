package group

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/shard/group/classic"
	"github.com/streamhouse/streamhouse/shard/group/sharemembers"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// removeTimeout limits one attempt to remove a member, so that a stuck removal does not block other removals. It also
// limits one pass of expireGroups.
const removeTimeout = 10 * time.Second

// maxConcurrentRemovals limits how many members or groups are removed concurrently.
const maxConcurrentRemovals = 100

// Log is the part of a shard that the coordinator uses. It must be safe for concurrent use.
type Log interface {
	hosted.Log[*Registry]
	// Propose appends an entry to the log, waits until this replica has applied it, and returns the registry's result.
	// rejected is set if the registry rejected the entry, and err is set if the entry could not be replicated.
	Propose(ctx context.Context, kind Kind, body []byte) (result Result, rejected, err error)
}

// Coordinator runs on a shard's leader and coordinates the consumer groups in the slots of that shard. It is safe
// for concurrent use.
type Coordinator struct {
	log      Log
	view     func() *fsm.View
	sessions *sessions
	classic  *classic.Coordinator
	shares   sharemembers.Table
	// retention is how long an unused offset is kept at least; see expiry.go. Zero keeps it forever.
	retention time.Duration
	// idleCheckedMs is when expireGroups last examined the idle groups too. Only that method uses it.
	idleCheckedMs int64
	// undoWindow is how long replaced offsets are saved. Zero saves none.
	undoWindow time.Duration
	adminRuns  adminRuns
	logger     *slog.Logger
	// limitLoggedMs is the time of the last message from logLimit.
	limitLoggedMs atomic.Int64
	history       rebalanceHistory
	events        *events.Log
	tracker       slots.Tracker
	// source and barrier are the arguments of UseMirrors.
	source    Source
	barrier   func(context.Context) error
	takeovers takeovers
	// converting has a channel for each group that is being converted, which is closed afterwards. conversionsSeen is
	// the last value of Registry.conversions that the classic coordinator has followed.
	converting      sync.Map
	conversionsSeen atomic.Uint64
}

var _ hosted.Leader = (*Coordinator)(nil)

// NewCoordinator returns a coordinator for the groups of a log.
func NewCoordinator(log Log, view func() *fsm.View, retention time.Duration, logger *slog.Logger) *Coordinator {
	c := &Coordinator{log: log, view: view, sessions: newSessions(), retention: retention, logger: logger}
	c.barrier = func(context.Context) error { return nil }
	c.classic = classic.NewCoordinator(classicStore{c}, logger)
	c.classic.OnRebalance = c.recordClassicStart
	return c
}

// SetInitialDelay sets classic.Coordinator.InitialDelay. Call it before the coordinator is used.
func (c *Coordinator) SetInitialDelay(d time.Duration) { c.classic.InitialDelay = d }

// Lead implements hosted.Leader. It starts a new session for every member.
func (c *Coordinator) Lead(ctx context.Context) (run func()) {
	c.tracker.Update(c.slotTable, func(*slots.Set) {}) // all slots are reset below
	c.sessions.reset(c.members(), time.Now().Add(inheritedGrace))
	c.history.reset() // another leader may have rebalanced the groups in the meantime
	c.classic.Start()
	c.shares.Reset(new(slots.All()))
	return func() { c.runSessions(ctx) }
}

// runSessions removes members whose sessions have expired and deletes expired groups, until ctx is done.
func (c *Coordinator) runSessions(ctx context.Context) {
	defer c.classic.Stop()
	defer c.shares.Reset(new(slots.All()))
	var lastExpiry time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause.Aligned(sessionTick)):
		}
		c.followMoves()
		c.followConversions()
		c.expireShareMembers()
		var removals errgroup.Group
		removals.SetLimit(maxConcurrentRemovals)
		for _, m := range c.sessions.expired(c.members(), time.Now()) {
			removals.Go(func() error { c.remove(ctx, m); return nil })
		}
		_ = removals.Wait() // the goroutines return no errors
		c.classic.Tick(ctx)
		if time.Since(lastExpiry) >= min(c.retention/4, maxExpiryInterval) {
			c.expireGroups(ctx, clustertime.Now())
			lastExpiry = time.Now()
		}
	}
}

// RunGroup applies a command to a group. For a heartbeat, it fills in the partitions of the subscribed topics. A
// heartbeat that changes nothing is served without a log entry.
func (c *Coordinator) RunGroup(ctx context.Context, cmd Command) (Result, error) {
	if err := cmd.check(); err != nil {
		return Result{}, err
	}
	if err := c.ready(cmd.Group); err != nil {
		return Result{}, err
	}
	if err := c.checkFeatureLevel(); err != nil {
		return Result{}, err
	}
	if cmd.Copy != nil {
		return Result{}, c.storeCopy(ctx, cmd.Group, cmd.Copy)
	}
	if cmd.Heartbeat == nil {
		cmd.DiscardPending = cmd.Delete != nil && cmd.Delete.UnchangedSinceMs == 0 && c.discardsPending()
		if cmd.Save = nil; cmd.DiscardPending { // a deletion on request, as opposed to an expiry
			cmd.Save = c.newSave()
		}
		return c.propose(ctx, cmd)
	}
	if err := c.Admit(ctx, cmd.Group); err != nil {
		return Result{}, err
	}
	h := *cmd.Heartbeat
	if err := c.sessions.touch(memberKey{cmd.Group, h.Spec.MemberID}, h.Epoch, h.Sequence, time.Now()); err != nil {
		return Result{}, err
	}
	return c.heartbeat(ctx, cmd.Group, h)
}

// checkFeatureLevel returns an error if the cluster may contain nodes that cannot apply group entries.
func (c *Coordinator) checkFeatureLevel() error {
	if level := c.view().FeatureLevel(); level < fsm.FeatureLevelGroups {
		return fmt.Errorf("%w: the cluster is at feature level %d and needs level %d; upgrade or remove the older nodes",
			ErrFeatureLevel, level, fsm.FeatureLevelGroups)
	}
	return nil
}

// heartbeat applies a heartbeat that has already been recorded in the member's session. If the session expires while
// the entry is in flight, the heartbeat is fenced, so that the member does not believe that it still owns its
// partitions.
func (c *Coordinator) heartbeat(ctx context.Context, name string, h Heartbeat) (Result, error) {
	key := memberKey{name, h.Spec.MemberID}
	if result, unchanged := c.checkUnchanged(name, &h); unchanged {
		return result, nil
	}
	if err := c.checkDisplaced(key, h); err != nil {
		return Result{}, err
	}
	result, err := c.proposeHeartbeat(ctx, name, h)
	switch {
	case err == nil && c.sessions.hasEnded(key):
		return Result{}, ErrFencedEpoch
	case errors.Is(err, ErrInstanceInUse):
		return Result{}, c.instanceInUse(key, h.Spec.InstanceID)
	default:
		return result, err
	}
}

// instanceInUse returns an error that identifies the member holding an instance id and reports the time until that
// member's session expires.
func (c *Coordinator) instanceInUse(key memberKey, instanceID string) error {
	var holder Spec
	c.log.Read(func(r *Registry) {
		if g := r.groups[key.group]; g != nil {
			if m := g.membership.instance(instanceID); m != nil {
				holder = m.spec
			}
		}
	})
	if holder.MemberID == "" || holder.MemberID == key.member {
		return ErrInstanceInUse
	}
	remaining := c.sessions.remaining(knownMember{key: memberKey{key.group, holder.MemberID}, spec: holder}, time.Now())
	return &InstanceInUseError{Member: holder, Wait: (remaining + sessionTick).Round(time.Millisecond)}
}

func (c *Coordinator) propose(ctx context.Context, cmd Command) (Result, error) {
	return c.proposeWithCause(ctx, cmd, "")
}

// proposeWithCause appends a command to the log. If the command starts a rebalance, a non-empty cause is logged instead
// of the cause that the registry derives.
func (c *Coordinator) proposeWithCause(ctx context.Context, cmd Command, cause string) (Result, error) {
	body, err := cmd.Encode()
	if err != nil {
		return Result{}, err
	}
	result, rejected, err := c.log.Propose(ctx, KindCommand, body)
	if err != nil {
		return Result{}, err
	}
	c.logRebalance(cmd.Group, result.rebalance, cause)
	if rejected == nil {
		c.recordOutcome(cmd, result, cause)
	}
	if result.convertedTo != "" {
		c.recordConversion(cmd.Group, result.convertedTo)
		c.followConversions()
	}
	result.rebalance, result.convertedTo = nil, ""
	return result, rejected
}

// checkUnchanged fills in h.Topics. It reports whether h would leave the group unchanged and, if so, returns the result
// of h.
func (c *Coordinator) checkUnchanged(name string, h *Heartbeat) (result Result, ok bool) {
	c.log.Read(func(r *Registry) {
		g := r.groups[name]
		topics := h.Spec.Topics
		if g != nil {
			topics = slices.Concat(topics, g.membership.Topics())
		}
		h.Topics = make(map[string][]uint64, len(topics))
		h.addTopics(c.view(), topics)
		if g != nil && r.Slots.Check(name) == nil {
			result, ok = g.membership.CheckUnchanged(*h)
		}
	})
	return result, ok
}

// addTopics adds the partitions of those topics that exist to h.Topics.
func (h *Heartbeat) addTopics(view *fsm.View, topics []string) {
	for _, topic := range topics {
		if t, ok := view.Topic(topic); ok && h.Topics[topic] == nil {
			h.Topics[topic] = slices.Clone(t.PartitionIDs)
		}
	}
}

// members returns the members of all groups that the shard holds in this replica's applied state.
func (c *Coordinator) members() []knownMember {
	var all []knownMember
	c.log.Read(func(r *Registry) {
		for name, g := range r.groups {
			if r.Slots.Check(name) != nil {
				continue
			}
			for id, m := range g.membership.members {
				all = append(all, knownMember{memberKey{name, id}, m.spec, len(m.revoking) > 0 || g.membership.mustRejoin(m)})
			}
		}
	})
	return all
}

// remove removes a member whose session has expired. If that fails, the session stays expired and the next tick
// retries.
func (c *Coordinator) remove(ctx context.Context, m knownMember) {
	attemptCtx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	cause := fmt.Sprintf("the member sent no heartbeat within its session timeout of %s", m.timeout())
	if c.sessions.get(m.key).revokeTimedOut {
		duty := "revoke partitions"
		if m.spec.IsClassic() {
			duty = "rejoin"
		}
		timeout := time.Duration(m.spec.RebalanceTimeoutMs) * time.Millisecond
		cause = fmt.Sprintf("the member did not %s within its rebalance timeout of %s", duty, timeout)
	}
	_, err := c.proposeWithCause(attemptCtx, Command{Group: m.key.group, Leave: &Leave{MemberID: m.key.member, Epoch: -1}}, cause)
	if err != nil && !errors.Is(err, ErrUnknownMember) {
		if ctx.Err() == nil && !isMoved(err) {
			c.logger.Warn("failed to remove a group member whose session expired; retrying", "group", m.key.group, "member", m.key.member, "error", err)
		}
		return
	}
	c.sessions.markRemoved(m.key, time.Now())
}

// CommitOffsets atomically stores a group's offsets. A retry of an already stored commit is recognized by its sequence
// and succeeds. The sequence is ignored while the cluster may contain nodes that do not support commit sequences.
func (c *Coordinator) CommitOffsets(ctx context.Context, name string, by Committer, offsets []Offset) error {
	return c.commitNative(ctx, Commit{Group: name, Committer: by, Offsets: offsets})
}

func (c *Coordinator) commitNative(ctx context.Context, commit Commit) error {
	name, by := commit.Group, commit.Committer
	if err := c.ready(name); err != nil {
		return err // a previous leader's state may include members that have left
	}
	if err := c.Admit(ctx, name); err != nil {
		return err
	}
	if state := (classicStore{c}).LoadClassic(name); by.MemberID == "" && state != nil && len(state.Members) > 0 {
		return ErrNotEmpty
	}
	if by.MemberID != "" {
		if err := c.checkFeatureLevel(); err != nil {
			return err
		}
		if c.view().FeatureLevel() < fsm.FeatureLevelCommitSequence {
			commit.Committer.Sequence = 0
		}
	}
	return c.commit(ctx, commit)
}

// commit appends a commit to the log. The caller must have checked that this replica is ready.
func (c *Coordinator) commit(ctx context.Context, commit Commit) error {
	if err := commit.Check(); err != nil {
		return err
	}
	if commit.save != nil || commit.revision != "" {
		_, err := c.propose(ctx, Command{Group: commit.Group, Commit: &commit, Native: true, Save: commit.save, Revision: commit.revision})
		return err
	}
	kind, body := commit.Encode()
	_, rejected, err := c.log.Propose(ctx, kind, body)
	if err != nil {
		return err
	}
	if errors.Is(rejected, ErrTooManyOffsets) && c.limitsGrowthOnly() { // The compact entry has no field for the exemption.
		_, rejected = c.propose(ctx, Command{Group: commit.Group, Commit: &commit, Native: true})
	}
	return rejected
}

// Offsets returns a group's committed offsets for the given partitions, or for all partitions if ids is empty. It omits
// the negative offsets that Kafka clients may commit.
func (c *Coordinator) Offsets(_ context.Context, name string, ids []uint64) (offsets []Offset, err error) {
	if err := c.log.Ready(); err != nil {
		return nil, err
	}
	err = c.readGroup(name, func(r *Registry) { offsets = r.Offsets(name, ids) })
	return slices.DeleteFunc(offsets, func(o Offset) bool { return o.Offset < 0 }), err
}

// Groups returns the named groups, or all groups sorted by name if names is empty. It omits groups that do not exist,
// and fails if a named group is moving or has moved. If the list of all groups may be incomplete, Groups returns it
// together with slots.ErrArriving.
func (c *Coordinator) Groups(ctx context.Context, names []string) (groups []NamedState, err error) {
	if len(names) == 0 {
		err = slots.AwaitSettled(ctx, c.slotTable)
	}
	if err := c.log.Ready(); err != nil {
		return nil, err
	}
	c.log.Read(func(r *Registry) {
		if slices.ContainsFunc(names, func(name string) bool { return r.Slots.Check(name) != nil }) {
			err = slots.ErrMoved
			return
		}
		if len(names) == 0 {
			names = r.Names()
		}
		for _, name := range names {
			if g := r.groups[name]; g != nil {
				groups = append(groups, NamedState{name, g.state(), r.latestChange(name, clustertime.Now().UnixMilli())})
			}
		}
	})
	return groups, err
}

// Progress returns the position of every group in each partition that has a committed offset or an owner. It omits the
// offsets that have been unused for the retention period, so that an abandoned group does not report lag forever. It
// returns nil unless this replica is the leader.
func (c *Coordinator) Progress() []Progress {
	if c.log.Ready() != nil {
		return nil
	}
	return c.AppliedProgress()
}

// AppliedProgress returns the positions in this replica's applied state. Unlike Progress, it also works on a follower.
func (c *Coordinator) AppliedProgress() (all []Progress) {
	view, nowMs := c.view(), clustertime.Now().UnixMilli()
	c.log.Read(func(r *Registry) {
		all = r.progress(func(g *groupEntry) map[uint64]bool {
			if c.retention <= 0 || g.mirror.IsCopy() {
				return nil
			}
			return g.agedOffsets(view, nowMs, c.retention)
		})
	})
	return all
}

// HadMembers reports whether a group has or has had members.
func (c *Coordinator) HadMembers(name string) (had bool) {
	c.log.Read(func(r *Registry) { had = r.HadMembers(name) })
	return had
}
