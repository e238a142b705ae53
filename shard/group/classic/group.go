package classic

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
)

// phase is the progress of a rebalance.
type phase int

const (
	empty      phase = iota // no members
	preparing               // waiting for the members to join
	completing              // waiting for the group leader's assignment
	stable
)

// String returns Kafka's name for the phase.
func (p phase) String() string {
	return [...]string{"Empty", "PreparingRebalance", "CompletingRebalance", "Stable"}[p]
}

const (
	// DefaultInitialDelay is the default of Coordinator.InitialDelay.
	DefaultInitialDelay = 500 * time.Millisecond
	// maxBytes limits the total size of one group's subscriptions and assignments.
	maxBytes = 1 << 20
	// maxMembers limits the members of one group.
	maxMembers = 1000
	// maxPending limits the member ids that were issued but have not been used to join yet.
	maxPending = 10 * maxMembers
	// maxIDPrefixBytes limits the part of a member id that is copied from the client id. The client id alone can reach
	// the protocol's string limit.
	maxIDPrefixBytes = 1024
)

// liveGroup is the coordinator's in-memory state of a group. Its methods are called with the coordinator's lock held.
type liveGroup struct {
	State

	log     *slog.Logger // includes the group name
	tenure  Tenure
	phase   phase
	members []*member            // in join order
	pending map[string]time.Time // issued member ids that have not joined yet, with their expiry times
	// deadline is when the current phase times out. While a previously empty group waits for its first members, each
	// join extends the deadline, up to maxDeadline.
	deadline, maxDeadline time.Time
	assigning             bool // the group leader's assignment is being persisted

	// unsaved is the latest completed generation if it is not persisted yet. saveSem is a semaphore that is held during
	// a write.
	unsaved *State
	saveSem chan struct{}

	adopted *coverage // set while the group has the assignment that Adopt gave it

	onRebalance  func(RebalanceStart) // may be nil
	initialDelay time.Duration        // see Coordinator.InitialDelay
}

// member is the coordinator's in-memory state of a member.
type member struct {
	Member

	lastSeen   time.Time
	admitted   bool            // the member has been part of a generation
	joinWaiter chan JoinResult // receives the result of a waiting JoinGroup; nil if there is none
	syncWaiter chan SyncResult // receives the result of a waiting SyncGroup; nil if there is none
}

func newLiveGroup(s *State, now time.Time, log *slog.Logger) *liveGroup {
	g := &liveGroup{log: log, pending: make(map[string]time.Time), saveSem: make(chan struct{}, 1)}
	if s == nil {
		return g
	}
	g.State = *s
	for _, m := range s.Members {
		g.members = append(g.members, &member{Member: m, lastSeen: now, admitted: true})
		g.phase = stable
	}
	return g
}

// state returns the generation to persist. It keeps only the selected protocol, because members resend their other
// protocols when they rejoin.
func (g *liveGroup) state() *State {
	s := g.State
	s.Members = make([]Member, len(g.members))
	for i, m := range g.members {
		s.Members[i] = m.Member
		s.Members[i].Protocols = slices.DeleteFunc(slices.Clone(m.Protocols), func(p Protocol) bool { return p.Name != g.Protocol })
	}
	return &s
}

// idle reports whether the group has neither members nor pending member ids.
func (g *liveGroup) idle() bool { return g.phase == empty && len(g.pending) == 0 }

// awaitsAssignment reports whether the group is waiting for the assignment of generation s.
func (g *liveGroup) awaitsAssignment(s *State) bool {
	return g.phase == completing && g.Generation == s.Generation
}

func (g *liveGroup) find(id string) *member {
	i := slices.IndexFunc(g.members, func(m *member) bool { return m.ID == id })
	if i < 0 {
		return nil
	}
	return g.members[i]
}

func (g *liveGroup) instance(id string) *member {
	i := slices.IndexFunc(g.members, func(m *member) bool { return id != "" && m.InstanceID == id })
	if i < 0 {
		return nil
	}
	return g.members[i]
}

// check validates the member id, instance id and generation of a request, and returns the member.
func (g *liveGroup) check(by MemberRef) (*member, error) {
	m := g.find(by.MemberID)
	if holder := g.instance(by.InstanceID); holder != nil && holder.ID != by.MemberID {
		return nil, ErrFencedInstance
	}
	switch {
	case m == nil || by.InstanceID != "" && m.InstanceID != by.InstanceID:
		return nil, ErrUnknownMember
	case m.Epoch != 0 && by.Generation > m.Epoch:
		return nil, ErrRebalancing // the member joined a generation that the conversion to the consumer protocol interrupted
	case m.joinWaiter == nil && by.Generation != g.generationOf(m):
		return nil, ErrIllegalGeneration
	default:
		return m, nil
	}
}

// generationOf returns the generation that a member states in its requests.
func (g *liveGroup) generationOf(m *member) int32 { return cmp.Or(m.Epoch, g.Generation) }

// touch validates a request and extends its member's session. It returns ErrRebalancing if the group is in
// rejectedPhase.
func (g *liveGroup) touch(by MemberRef, rejectedPhase phase, now time.Time) error {
	m, err := g.check(by)
	if err != nil {
		return err
	}
	m.lastSeen = now
	if g.phase == rejectedPhase {
		return ErrRebalancing
	}
	return nil
}

// commonProtocols returns the set of protocols that all members support. If except is not nil, that member is ignored.
func (g *liveGroup) commonProtocols(except *member) map[string]bool {
	counts := make(map[string]int)
	n := 0
	for _, m := range g.members {
		if m == except {
			continue
		}
		for _, p := range m.Protocols {
			if counts[p.Name] == n { // all earlier members support the protocol, and this member has not listed it before
				counts[p.Name]++
			}
		}
		n++
	}
	shared := make(map[string]bool)
	for name, count := range counts {
		shared[name] = count == n
	}
	return shared
}

// accepts reports whether a joining member's protocols are compatible with those of the other members.
func (g *liveGroup) accepts(r *Join) bool {
	if len(r.Protocols) == 0 || r.ProtocolType == "" {
		return false
	}
	old := g.find(r.MemberID)
	if old == nil {
		old = g.instance(r.InstanceID)
	}
	if len(g.members) == 0 || len(g.members) == 1 && old != nil {
		return true
	}
	shared := g.commonProtocols(old)
	return r.ProtocolType == g.ProtocolType && slices.ContainsFunc(r.Protocols, func(p Protocol) bool { return shared[p.Name] })
}

// NewID returns a new member id that starts with the instance id or the client id.
func (r *Join) NewID() string {
	name := r.InstanceID
	if name == "" {
		name = r.ClientID
	}
	return strings.ToValidUTF8(name[:min(len(name), maxIDPrefixBytes)], "") + "-" + uuid.NewString()
}

// join adds or updates a member. It returns either the result or a channel that will receive the result.
func (g *liveGroup) join(r *Join, now time.Time) (wait chan JoinResult, result *JoinResult, err error) {
	if !g.accepts(r) {
		return nil, nil, ErrInconsistentProtocol
	}
	if ProtocolBytes(r.Protocols) > maxBytes {
		return nil, nil, ErrTooLarge
	}
	m := g.find(r.MemberID)
	holder := g.instance(r.InstanceID)
	_, pending := g.pending[r.MemberID]
	switch {
	case holder != nil && r.MemberID == "":
		return g.replaceStatic(holder, r, now)
	case holder != nil && holder != m:
		return nil, nil, ErrFencedInstance
	case m != nil:
	case r.MemberID != "" && !pending:
		return nil, nil, ErrUnknownMember
	case len(g.members) >= maxMembers || !pending && len(g.pending) >= maxPending:
		return nil, nil, ErrFull
	case r.MemberID == "" && r.InstanceID == "" && r.RequireMemberID:
		id := r.NewID()
		g.pending[id] = now.Add(time.Duration(r.SessionTimeoutMs) * time.Millisecond)
		return nil, &JoinResult{MemberID: id, Generation: -1}, ErrMemberIDRequired
	default:
		m = &member{Member: Member{ID: r.MemberID, InstanceID: r.InstanceID}}
		if m.ID == "" {
			m.ID = r.NewID()
		}
		delete(g.pending, m.ID)
		g.members = append(g.members, m)
		g.updateMember(m, r, now)
		return g.awaitRebalance(m, now, WithReason("the member joined", r.Reason)), nil, nil
	}
	changed := !slices.EqualFunc(m.Protocols, r.Protocols, Protocol.Equal)
	if !changed && (g.phase == completing || g.phase == stable && m.ID != g.Leader) {
		m.lastSeen = now
		return nil, g.joinResult(m), nil // the member's previous response was lost
	}
	topics := g.Topics(&m.Member)
	g.updateMember(m, r, now)
	cause := rejoinCause(changed, len(topics) > 0 && slices.Equal(topics, g.Topics(&m.Member)))
	return g.awaitRebalance(m, now, WithReason(cause, r.Reason)), nil, nil
}

// replaceStatic lets a restarted static member take over from its previous incarnation. There is no rebalance if the
// group is stable and the member's topics and the group's protocol are unchanged. The rest of the subscription is not
// compared, because it also lists the partitions that the client owns.
func (g *liveGroup) replaceStatic(m *member, r *Join, now time.Time) (wait chan JoinResult, result *JoinResult, err error) {
	m.fail(ErrFencedInstance)
	previousID := m.ID
	m.ID = r.NewID()
	wasLeader := g.Leader == previousID
	if wasLeader {
		g.Leader = m.ID
	}
	topics := g.Topics(&m.Member)
	g.updateMember(m, r, now)
	if g.phase != stable || g.selectProtocol() != g.Protocol || !slices.Equal(topics, g.Topics(&m.Member)) {
		return g.awaitRebalance(m, now, WithReason("the static member restarted", r.Reason)), nil, nil
	}
	result = g.joinResult(m)
	if wasLeader && !r.SupportsSkipAssignment { // older clients would compute an assignment if they saw themselves as the leader
		result.Leader, result.Members = previousID, nil
	}
	result.SkipAssignment = wasLeader && r.SupportsSkipAssignment
	g.unsaved = g.state()
	return nil, result, nil
}

// updateMember copies the fields of a join request to the member.
func (g *liveGroup) updateMember(m *member, r *Join, now time.Time) {
	m.ClientID, m.ClientHost, m.Protocols, m.lastSeen = r.ClientID, r.ClientHost, r.Protocols, now
	m.SessionTimeoutMs, m.RebalanceTimeoutMs = r.SessionTimeoutMs, r.RebalanceTimeoutMs
	if len(g.members) == 1 {
		g.ProtocolType = r.ProtocolType
	}
}

// awaitRebalance registers a member as waiting for the rebalance to complete, and starts a rebalance if needed.
func (g *liveGroup) awaitRebalance(m *member, now time.Time, cause string) chan JoinResult {
	if m.joinWaiter != nil {
		m.joinWaiter <- JoinResult{Err: ErrRebalancing} // fail an earlier, abandoned request
	}
	m.joinWaiter = make(chan JoinResult, 1)
	wait := m.joinWaiter
	if g.phase != preparing {
		g.prepare(now, m, cause)
	} else if !g.maxDeadline.IsZero() {
		g.deadline = earlier(now.Add(g.initialDelay), g.maxDeadline)
	}
	g.tryComplete(now)
	return wait
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

func (g *liveGroup) rebalanceTimeout() time.Duration {
	var longest int32
	for _, m := range g.members {
		longest = max(longest, m.RebalanceTimeoutMs)
	}
	return time.Duration(longest) * time.Millisecond
}

// prepare starts a rebalance. by is the member that caused it.
func (g *liveGroup) prepare(now time.Time, by *member, cause string) {
	g.logMember(RebalanceMessage, by, cause)
	if g.onRebalance != nil {
		g.onRebalance(RebalanceStart{Generation: g.Generation + 1, Members: len(g.members), By: by.Member, Cause: cause})
	}
	for _, m := range g.members {
		m.respondSync(SyncResult{Err: ErrRebalancing})
	}
	g.adopted = nil
	g.assigning = false // an assignment that is still being written is for an older generation
	g.maxDeadline, g.deadline = time.Time{}, now.Add(g.rebalanceTimeout())
	if g.phase == empty && g.initialDelay > 0 {
		g.maxDeadline, g.deadline = g.deadline, earlier(now.Add(g.initialDelay), g.deadline)
	}
	g.phase = preparing
}

// tryComplete completes the join phase if all members have joined.
func (g *liveGroup) tryComplete(now time.Time) {
	missing := slices.ContainsFunc(g.members, func(m *member) bool { return m.joinWaiter == nil })
	if g.phase == preparing && g.maxDeadline.IsZero() && !missing && len(g.pending) == 0 {
		g.complete(now)
	}
}

// complete starts a new generation with the members that have joined. As long as any member has joined, static members
// that have not joined are kept, because they may be restarting.
func (g *liveGroup) complete(now time.Time) {
	joined := func(m *member) bool { return m.joinWaiter != nil }
	anyJoined := slices.ContainsFunc(g.members, joined)
	g.members = slices.DeleteFunc(g.members, func(m *member) bool {
		late := m.joinWaiter == nil && (m.InstanceID == "" || !anyJoined)
		if late {
			g.logMember(removalMessage, m, "the member did not rejoin within the rebalance timeout")
		}
		return late
	})
	g.Generation++
	g.maxDeadline = time.Time{}
	if len(g.members) == 0 {
		g.phase, g.Protocol, g.Leader = empty, "", ""
		g.unsaved = g.state()
		return
	}
	if leader := g.find(g.Leader); leader == nil || leader.joinWaiter == nil {
		g.Leader = g.members[slices.IndexFunc(g.members, joined)].ID
	}
	g.Protocol = g.selectProtocol()
	g.phase, g.deadline = completing, now.Add(g.rebalanceTimeout())
	for _, m := range g.members {
		m.Assignment, m.Epoch, m.admitted = nil, 0, true
		if m.joinWaiter != nil {
			m.lastSeen = now
			m.joinWaiter <- *g.joinResult(m)
			m.joinWaiter = nil
		}
	}
}

// selectProtocol returns the protocol that most members prefer among those that all members support.
func (g *liveGroup) selectProtocol() string {
	shared, votes := g.commonProtocols(nil), make(map[string]int)
	best := ""
	for _, m := range g.members {
		i := slices.IndexFunc(m.Protocols, func(p Protocol) bool { return shared[p.Name] })
		if i < 0 {
			continue
		}
		name := m.Protocols[i].Name
		if votes[name]++; best == "" || votes[name] > votes[best] {
			best = name
		}
	}
	return best
}

// joinResult describes the generation to a member. The group leader also gets the list of members.
func (g *liveGroup) joinResult(m *member) *JoinResult {
	res := &JoinResult{MemberID: m.ID, Generation: g.Generation, ProtocolType: g.ProtocolType, Protocol: g.Protocol, Leader: g.Leader}
	if m.ID != g.Leader {
		return res
	}
	for _, other := range g.members {
		res.Members = append(res.Members, other.Member)
	}
	return res
}

// remove removes each member for which cause returns a non-empty string, and starts a rebalance unless one is in
// progress.
func (g *liveGroup) remove(now time.Time, cause func(*member) string) {
	var removed []*member
	g.members = slices.DeleteFunc(g.members, func(m *member) bool {
		shouldRemove := cause(m) != ""
		if shouldRemove {
			removed = append(removed, m)
		}
		return shouldRemove
	})
	if len(removed) == 0 {
		return
	}
	for _, m := range removed {
		if g.phase == stable || g.phase == completing {
			g.prepare(now, m, cause(m))
		} else {
			g.logMember(removalMessage, m, cause(m))
		}
		m.fail(ErrUnknownMember)
	}
	if len(g.members) == 0 && len(g.pending) == 0 {
		g.complete(now)
	}
	g.tryComplete(now)
}

// tick expires pending member ids, sessions and phases.
func (g *liveGroup) tick(now time.Time) {
	for id, until := range g.pending {
		if now.After(until) {
			delete(g.pending, id)
		}
	}
	g.remove(now, func(m *member) string {
		timeout := time.Duration(m.SessionTimeoutMs) * time.Millisecond
		if m.joinWaiter != nil || m.syncWaiter != nil || now.Sub(m.lastSeen) <= timeout {
			return ""
		}
		return fmt.Sprintf("the member sent no heartbeat within its session timeout of %s", timeout)
	})
	timedOut := now.After(g.deadline)
	switch {
	case g.phase == preparing && timedOut:
		g.complete(now)
	case g.phase == completing && timedOut && !g.assigning:
		g.prepare(now, g.find(g.Leader), "the leader sent no assignment within the rebalance timeout")
	default:
		g.tryComplete(now)
	}
}

// fail fails the member's waiting requests with err.
func (m *member) fail(err error) {
	if m.joinWaiter != nil {
		m.joinWaiter <- JoinResult{Err: err}
		m.joinWaiter = nil
	}
	m.respondSync(SyncResult{Err: err})
}

func (m *member) respondSync(r SyncResult) {
	if m.syncWaiter != nil {
		m.syncWaiter <- r
		m.syncWaiter = nil
	}
}
