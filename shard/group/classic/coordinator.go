package classic

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/internal/iomutex"
)

// MemberRef identifies the member that sends a request.
type MemberRef struct {
	MemberID, InstanceID string
	Generation           int32
	// ProtocolType and Protocol are checked by Sync. If they are not nil, they must match the group's.
	ProtocolType, Protocol *string
	// Reason is the client's reason for leaving. It is only logged.
	Reason string
	// Forwarded is set for a commit that the group's previous coordinator has forwarded.
	Forwarded bool
}

// Join is a request to join a group.
type Join struct {
	Group, MemberID, InstanceID, ClientID, ClientHost string
	SessionTimeoutMs, RebalanceTimeoutMs              int32
	ProtocolType                                      string
	Protocols                                         []Protocol
	// RequireMemberID means that a new member is first given an id, and must then rejoin with it (KIP-394).
	RequireMemberID bool
	// SupportsSkipAssignment means that the client understands JoinResult.SkipAssignment.
	SupportsSkipAssignment bool
	// Reason is the client's reason for joining. It is only logged.
	Reason string
}

// JoinResult describes a new generation to one member.
type JoinResult struct {
	MemberID               string
	Generation             int32
	ProtocolType, Protocol string
	Leader                 string
	// Members lists all members, and is set only for the group leader. The group leader computes the assignment unless
	// SkipAssignment is set.
	Members        []Member
	SkipAssignment bool
	Err            error
}

// SyncResult is a member's part of the assignment.
type SyncResult struct {
	ProtocolType, Protocol string
	Assignment             []byte
	Err                    error
}

// Tenure identifies a period in which nothing but this coordinator has changed a group's members. The in-memory state
// of an earlier period is stale.
type Tenure struct {
	// Move changes whenever the group may have been in another shard.
	Move uint64
	// Epoch or Conversions changes whenever the group has had members of the consumer protocol. Neither suffices alone: a
	// member that joins an empty group converts nothing, and a static member changes its protocol without a new epoch.
	// Both start over if the group is deleted.
	Epoch       int32
	Conversions uint64
}

// Store persists completed generations. It must be safe for concurrent use.
type Store interface {
	// Ready returns nil if this replica leads its shard.
	Ready() error
	// Tenure returns an error unless the shard holds a group, and ErrConverted while it uses the consumer protocol.
	Tenure(group string) (Tenure, error)
	// SaveClassic stores a generation of a group. It returns an error that wraps ErrRebalancing if the tenure has ended.
	SaveClassic(ctx context.Context, group string, s *State, tenure Tenure) error
	// LoadClassic returns the latest generation of a group, or nil if there is none.
	LoadClassic(group string) *State
	// ClassicGroups returns the names of the groups that have members.
	ClassicGroups() []string
	// PartitionCount returns the total number of partitions in those of the topics that exist.
	PartitionCount(topics []string) int
}

// Coordinator coordinates classic groups while its replica leads the shard. It is safe for concurrent use.
type Coordinator struct {
	// OnRebalance is called with the coordinator's lock held whenever a rebalance starts. It may be nil, and must be set
	// before the coordinator is used.
	OnRebalance func(group string, s RebalanceStart)
	// InitialDelay is how long the first member of an empty group waits for more members, so that members that start
	// together cause only one rebalance. It must not change once the coordinator is used.
	InitialDelay time.Duration

	store Store
	log   *slog.Logger

	mu     iomutex.Mutex         // held while Store.Ready waits for the lease
	groups map[string]*liveGroup // guarded by mu
}

// NewCoordinator returns a coordinator without groups.
func NewCoordinator(s Store, log *slog.Logger) *Coordinator {
	return &Coordinator{InitialDelay: DefaultInitialDelay, store: s, log: log, mu: iomutex.New(), groups: make(map[string]*liveGroup)}
}

// Start loads the latest stored generation of each group. Call it when this replica becomes the leader.
func (c *Coordinator) Start() {
	c.Stop()
	c.Refresh()
}

// Stop fails all waiting requests and drops the groups. Call it when this replica loses leadership.
func (c *Coordinator) Stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, g := range c.groups {
		c.dropLocked(name, g, ErrNotCoordinator)
	}
}

// Refresh acts like Stop for the groups that have left the shard or the classic protocol, and like Start for those that
// have arrived.
func (c *Coordinator) Refresh() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, g := range c.groups {
		if err := c.checkTenure(name, g.tenure); err != nil {
			c.dropLocked(name, g, err)
		}
	}
	for _, name := range c.store.ClassicGroups() {
		_, _ = c.groupLocked(name) // fails for a group that is leaving
	}
}

// dropLocked discards a group. Its waiting members rejoin here if the cause is a conversion, and otherwise look up
// their coordinator again.
func (c *Coordinator) dropLocked(name string, g *liveGroup, cause error) {
	err := ErrNotCoordinator
	if errors.Is(cause, ErrConverted) {
		err = ErrRebalancing
	}
	for _, m := range g.members {
		m.fail(err)
	}
	delete(c.groups, name)
}

// checkTenure returns an error if a group's tenure has ended.
func (c *Coordinator) checkTenure(name string, tenure Tenure) error {
	now, err := c.store.Tenure(name)
	if err == nil && now != tenure {
		return ErrNotCoordinator
	}
	return err
}

// groupLocked returns the in-memory state of a group, and loads it if necessary. It fails unless the shard holds the
// group.
func (c *Coordinator) groupLocked(name string) (*liveGroup, error) {
	tenure, err := c.store.Tenure(name)
	if g := c.groups[name]; g != nil {
		if err == nil && g.tenure == tenure {
			return g, nil
		}
		c.dropLocked(name, g, err)
	}
	if err != nil {
		return nil, err
	}
	stored := c.store.LoadClassic(name)
	if err := c.checkTenure(name, tenure); err != nil {
		return nil, err // the group may have looked empty because it has just left
	}
	g := newLiveGroup(stored, time.Now(), c.log.With("group", name))
	g.initialDelay = c.InitialDelay
	if g.tenure = tenure; c.OnRebalance != nil {
		g.onRebalance = func(s RebalanceStart) { c.OnRebalance(name, s) }
	}
	g.resumeAdopted(time.Now())
	c.groups[name] = g
	return g, nil
}

// serveLocked is like groupLocked, but also fails unless this replica leads the shard.
func (c *Coordinator) serveLocked(name string) (*liveGroup, error) {
	if err := c.store.Ready(); err != nil {
		return nil, err
	}
	return c.groupLocked(name)
}

// Join adds a member to a group and waits until all members have joined. If it returns ErrMemberIDRequired, the result
// contains the new member id.
func (c *Coordinator) Join(ctx context.Context, r *Join) (JoinResult, error) {
	c.mu.Lock()
	g, err := c.serveLocked(r.Group)
	if err != nil {
		c.mu.Unlock()
		return JoinResult{}, err
	}
	wait, result, err := g.join(r, time.Now())
	c.mu.Unlock()
	if err == nil && result != nil {
		err = c.save(ctx, r.Group, g) // a static member may have rejoined with a new member id
	}
	if result != nil {
		return *result, err
	}
	if err != nil {
		return JoinResult{}, err
	}
	select {
	case res := <-wait:
		return res, res.Err
	case <-ctx.Done():
		c.abandon(r.Group, wait)
		return JoinResult{}, ctx.Err()
	}
}

// abandon discards a JoinGroup request whose client has disconnected. The member no longer counts as waiting, so its
// session can expire.
func (c *Coordinator) abandon(name string, wait chan JoinResult) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if g := c.groups[name]; g != nil {
		for _, m := range g.members {
			if m.joinWaiter == wait {
				m.joinWaiter = nil
			}
		}
	}
}

// Sync waits until the group leader has sent the assignment, and returns the member's part of it. The assignments
// argument is used only if the member is the group leader.
func (c *Coordinator) Sync(ctx context.Context, name string, by MemberRef, assignments map[string][]byte) (SyncResult, error) {
	c.mu.Lock()
	g, err := c.serveLocked(name)
	if err != nil {
		c.mu.Unlock()
		return SyncResult{}, err
	}
	m, err := g.check(by)
	// An adopted member may have joined before the conversion. It was then told its own preference as the protocol, and
	// still gets its assignment, so that all members enter the next rebalance from the same generation.
	adopted, protocol := m != nil && m.Epoch != 0, g.Protocol
	if adopted && by.Protocol != nil {
		protocol = *by.Protocol
	}
	switch {
	case err != nil:
	case by.ProtocolType != nil && *by.ProtocolType != g.ProtocolType, by.Protocol != nil && *by.Protocol != protocol:
		err = ErrInconsistentProtocol
	case g.phase == preparing && !adopted:
		err = ErrRebalancing
	}
	if err != nil {
		c.mu.Unlock()
		return SyncResult{}, err
	}
	m.lastSeen = time.Now()
	if g.phase == stable || adopted {
		defer c.mu.Unlock()
		return SyncResult{ProtocolType: g.ProtocolType, Protocol: protocol, Assignment: m.Assignment}, nil
	}
	m.respondSync(SyncResult{Err: ErrRebalancing}) // fail any earlier, abandoned request
	m.syncWaiter = make(chan SyncResult, 1)
	wait := m.syncWaiter
	if m.ID == g.Leader && !g.assigning {
		g.assigning = true
		state := g.state()
		c.mu.Unlock()
		c.assign(ctx, name, g, state, assignments)
	} else {
		c.mu.Unlock()
	}
	select {
	case res := <-wait:
		return res, res.Err
	case <-ctx.Done():
		return SyncResult{}, ctx.Err()
	}
}

// Heartbeat extends a member's session. ErrRebalancing tells the member to rejoin.
func (c *Coordinator) Heartbeat(name string, by MemberRef) error {
	return c.withGroup(name, func(g *liveGroup) error {
		return g.touch(by, preparing, time.Now())
	})
}

// CheckCommit returns nil if a commit may be stored. While the group has no members, a commit without a generation is
// accepted regardless of its member id.
func (c *Coordinator) CheckCommit(name string, by MemberRef) error {
	return c.withGroup(name, func(g *liveGroup) error {
		if by.Generation < 0 && len(g.members) == 0 {
			return nil
		}
		return g.touch(by, completing, time.Now())
	})
}

// Leave removes a member, by its id or its instance id.
func (c *Coordinator) Leave(ctx context.Context, name string, by MemberRef) error {
	var group *liveGroup
	err := c.withGroup(name, func(g *liveGroup) error {
		group = g
		now := time.Now()
		if _, pending := g.pending[by.MemberID]; pending {
			delete(g.pending, by.MemberID)
			g.tryComplete(now)
			return nil
		}
		m := g.find(by.MemberID)
		if holder := g.instance(by.InstanceID); by.InstanceID != "" {
			if holder != nil && by.MemberID != "" && holder.ID != by.MemberID {
				return ErrFencedInstance
			}
			m = holder
		}
		if m == nil {
			return ErrUnknownMember
		}
		g.remove(now, func(other *member) string {
			if other != m {
				return ""
			}
			return LeaveCause(by)
		})
		return nil
	})
	if err != nil {
		return err
	}
	return c.save(ctx, name, group)
}

func (c *Coordinator) withGroup(name string, f func(*liveGroup) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	g, err := c.serveLocked(name)
	if err != nil {
		return err
	}
	return f(g)
}

// ExpireSessions removes a group's members whose sessions have expired, without waiting for the next Tick. It persists
// the group if it is then empty.
func (c *Coordinator) ExpireSessions(ctx context.Context, name string) error {
	var emptied *liveGroup
	err := c.withGroup(name, func(g *liveGroup) error {
		if g.tick(time.Now()); g.idle() {
			emptied = g
		}
		return nil
	})
	if emptied == nil {
		return ignoreConverted(err)
	}
	return c.save(ctx, name, emptied)
}

// Description is the current state of a group, which may be newer than its latest completed generation.
type Description struct {
	State
	Phase string
}

// Describe returns the current state of a classic group. Any other group has no members.
func (c *Coordinator) Describe(name string) (Description, error) {
	var out Description
	err := c.withGroup(name, func(g *liveGroup) error {
		out = Description{*g.state(), g.phase.String()}
		return nil
	})
	return out, ignoreConverted(err)
}

func ignoreConverted(err error) error {
	if errors.Is(err, ErrConverted) {
		return nil
	}
	return err
}

// Rebalancing reports whether the members are joining or waiting for their assignments.
func (d *Description) Rebalancing() bool {
	return d.Phase == preparing.String() || d.Phase == completing.String()
}

// Rebalancing returns the groups that are rebalancing, without their members. The store has at most the previous
// generation of each of these groups.
func (c *Coordinator) Rebalancing() map[string]Description {
	c.mu.Lock()
	defer c.mu.Unlock()
	found := make(map[string]Description)
	for name, g := range c.groups {
		if g.phase == preparing || g.phase == completing {
			found[name] = Description{State{Generation: g.Generation, ProtocolType: g.ProtocolType}, g.phase.String()}
		}
	}
	return found
}

// maxConcurrentSaves is how many groups Tick persists concurrently. The next check for expired sessions waits until all
// saves have finished.
const maxConcurrentSaves = 100

// Tick removes members whose sessions have expired, ends phases that have timed out, and persists groups that have
// become empty.
func (c *Coordinator) Tick(ctx context.Context) {
	now := time.Now()
	idle := make(map[string]*liveGroup)
	c.mu.Lock()
	for name, g := range c.groups {
		g.checkCoverage(now, c.store.PartitionCount)
		if g.tick(now); !g.idle() {
			continue
		}
		if err := c.checkTenure(name, g.tenure); err != nil {
			c.dropLocked(name, g, err) // it could never be saved
		} else {
			idle[name] = g
		}
	}
	c.mu.Unlock()
	var eg errgroup.Group
	eg.SetLimit(maxConcurrentSaves)
	for name, g := range idle {
		eg.Go(func() error {
			if c.save(ctx, name, g) != nil {
				return nil // the next tick retries
			}
			c.mu.Lock()
			defer c.mu.Unlock()
			if g.idle() && g.unsaved == nil && c.groups[name] == g {
				delete(c.groups, name)
			}
			return nil
		})
	}
	_ = eg.Wait() // the goroutines return no errors
}
