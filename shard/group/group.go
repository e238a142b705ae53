package group

import (
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// maxMembers limits the members of one group.
const maxMembers = 1000

// Group is one consumer group's membership. The zero value is an empty group. It is not safe for concurrent use.
type Group struct {
	epoch       int32
	topics      map[string][]uint64 // partition ids of the topics that members subscribe to, as of the last heartbeat
	members     map[string]*member
	owners      map[uint64]string // maps each partition to the member that is assigned it or is still revoking it
	reconciling bool              // some member has not reached its target for this epoch yet
	// topicBytes is the sum of Spec.TopicBytes over all members.
	topicBytes int
}

// member is the replicated state of one group member.
type member struct {
	spec            Spec
	sequence        int64 // sequence of the latest heartbeat that changed the state
	commitSequence  int64 // sequence of the latest stored commit, or 0 if none had one
	epoch           int32 // the group epoch that the member has reached
	previousEpoch   int32 // the member's previous epoch, still accepted in case a response was lost
	leftTemporarily bool  // set for a static member that has left temporarily
	assigned        []uint64
	revoking        []uint64 // partitions that must be released before any new partition is assigned
	target          []uint64
	// assignmentEpochs holds the epoch in which a Kafka member received each partition in assigned and revoking. It is nil
	// for other members.
	assignmentEpochs map[uint64]int32
}

// Spec is a member's description of itself.
type Spec struct {
	// MemberID is a unique id that the client generates.
	MemberID string
	// InstanceID makes the member static if it is not empty. A static member can leave and rejoin without a rebalance.
	InstanceID string
	// ClientID and ClientHost are shown to operators.
	ClientID, ClientHost string
	// Topics lists the subscribed topics, sorted.
	Topics []string
	// SessionTimeoutMs is how long the member may go without sending a heartbeat.
	SessionTimeoutMs int32
	// RebalanceTimeoutMs is how long the member may take to release revoked partitions.
	RebalanceTimeoutMs int32

	// Kafka is set if the member is a Kafka client and the cluster is at fsm.FeatureLevelKafkaRules or above. The
	// fields below are set only if Kafka is set.
	Kafka bool
	// Pattern is a regular expression for topic names. If it is set, Topics contains the matching topics and the topics
	// in Names.
	Pattern string
	// Names are the topics that a member with a Pattern subscribes to by name, sorted.
	Names []string
	// Assignor is the member's preferred assignor, or empty.
	Assignor string
	// Rack is informational. As in Kafka, the assignors ignore it.
	Rack string
	// Protocols is set if the member uses the classic protocol, and lists its assignors in order of preference.
	Protocols []classic.Protocol
}

// IsClassic reports whether the member uses the classic protocol.
func (s Spec) IsClassic() bool { return len(s.Protocols) > 0 }

func (s Spec) equal(o Spec) bool {
	return slices.Equal(s.Topics, o.Topics) && s.MemberID == o.MemberID && s.InstanceID == o.InstanceID && s.ClientID == o.ClientID &&
		s.ClientHost == o.ClientHost && s.SessionTimeoutMs == o.SessionTimeoutMs && s.RebalanceTimeoutMs == o.RebalanceTimeoutMs &&
		s.Kafka == o.Kafka && s.Pattern == o.Pattern && slices.Equal(s.Names, o.Names) && s.Assignor == o.Assignor && s.Rack == o.Rack &&
		slices.EqualFunc(s.Protocols, o.Protocols, classic.Protocol.Equal)
}

// SubscribedNames returns the topics that the member subscribes to by name.
func (s Spec) SubscribedNames() []string {
	switch {
	case s.Pattern != "":
		return s.Names
	case slices.Equal(s.Topics, []string{NoTopic}):
		return nil
	default:
		return s.Topics
	}
}

// Heartbeat is the periodic request with which a member joins a group, stays in it and reports the partitions that it
// owns.
type Heartbeat struct {
	Spec Spec
	// Sequence increases with every heartbeat of a member. The coordinator uses it to detect delayed heartbeats, whose
	// lists of owned partitions are out of date.
	Sequence int64
	// Epoch is the member's epoch, or 0 to join.
	Epoch int32
	// Owned lists the partitions that the member is still consuming.
	Owned []uint64
	// Topics maps each existing topic in Spec.Topics and Group.Topics to its partition ids, in the order of their
	// numbers. After a recovery from the object store, that need not be the order of the ids.
	Topics map[string][]uint64
}

// Result is the outcome of a heartbeat or another command.
type Result struct {
	// Epoch is the member's new epoch.
	Epoch int32
	// Assigned lists the partitions that the member may consume, sorted by id. It must release all others.
	Assigned []uint64
	// Waiting is set while the member still has to gain or release partitions. It should send its next heartbeat soon.
	Waiting bool
	// Completed is set if this command completed the rebalance: every member has reached its target.
	Completed bool
	// rebalance is set if the command started a new epoch. The coordinator logs the rebalance and clears this field
	// before it returns the result.
	rebalance *rebalance
	// convertedTo is set if the command changed the protocol of a group with members. It is cleared like rebalance.
	convertedTo Protocol
}

// Epoch returns the group's epoch, which increases whenever members, subscriptions or partitions change.
func (g *Group) Epoch() int32 { return g.epoch }

// Empty reports whether the group has no members.
func (g *Group) Empty() bool { return len(g.members) == 0 }

// Topics returns the sorted names of the topics that members subscribe to.
func (g *Group) Topics() []string {
	names := make(map[string]bool)
	for _, m := range g.members {
		for _, t := range m.spec.Topics {
			names[t] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// Heartbeat adds a member or moves an existing member toward its target assignment. It is idempotent. If it returns
// an error, nothing has changed.
func (g *Group) Heartbeat(h Heartbeat) (Result, error) {
	m, err := g.find(h)
	if err != nil {
		return Result{}, err
	}
	if m != nil && h.Sequence == m.sequence {
		return m.result(), nil
	}
	if err := g.admitClassic(h.Spec); err != nil {
		return Result{}, err
	}
	isNew := false
	if m == nil {
		if m, isNew, err = g.join(h); err != nil {
			return Result{}, err
		}
	}
	resubscribed := !slices.Equal(m.spec.Topics, h.Spec.Topics)
	assignor := g.assignor()
	g.topicBytes += h.Spec.TopicBytes() - m.spec.TopicBytes()
	m.spec, m.sequence, m.leftTemporarily = h.Spec, h.Sequence, false
	if topics := g.subscribedTopics(h.Topics); isNew || resubscribed || assignor != g.assignor() || !equalTopics(g.topics, topics) {
		g.topics = topics
		g.retarget()
	}
	if h.Epoch == 0 {
		h.Owned = nil
	}
	g.reconcile(m, h.Owned)
	m.updateAssignmentEpochs()
	result := m.result()
	result.Completed = g.tryComplete()
	return result, nil
}

// CheckUnchanged reports whether h would leave the group unchanged and, if so, returns the result of h.
func (g *Group) CheckUnchanged(h Heartbeat) (result Result, ok bool) {
	m := g.members[h.Spec.MemberID]
	if m == nil || m.leftTemporarily || h.Epoch == 0 || h.Epoch != m.epoch || h.Sequence < m.sequence || !m.spec.equal(h.Spec) ||
		!equalTopics(g.topics, g.subscribedTopics(h.Topics)) {
		return Result{}, false
	}
	// A member that has missed a response learns of new partitions from this one. The log must then have the sequence,
	// because a delayed copy of h would otherwise release them. Kafka's heartbeats never have the same sequence twice.
	if !h.Spec.Kafka && len(without(m.assigned, h.Owned)) > 0 {
		return Result{}, false
	}
	if len(m.revoking) > 0 {
		return m.result(), intersects(m.revoking, h.Owned)
	}
	if m.epoch != g.epoch {
		return Result{}, false
	}
	for _, id := range m.target {
		if g.owners[id] == "" {
			return Result{}, false
		}
	}
	return m.result(), true
}

func (m *member) result() Result {
	return Result{
		Epoch: m.epoch, Assigned: slices.Clone(m.assigned), Waiting: len(m.revoking) > 0 || len(m.assigned) != len(m.target),
	}
}

// find validates a heartbeat and returns its member, or nil for a new member.
func (g *Group) find(h Heartbeat) (*member, error) {
	m := g.members[h.Spec.MemberID]
	switch {
	case m == nil && h.Epoch == 0:
		return nil, nil
	case m == nil:
		return nil, ErrUnknownMember
	case m.leftTemporarily && (h.Epoch != 0 || h.Sequence <= m.sequence):
		return nil, ErrUnknownMember // the heartbeat was sent before the member left; only a new join brings the member back
	case m.spec.InstanceID != h.Spec.InstanceID:
		return nil, ErrInstanceInUse
	case h.Sequence < m.sequence:
		return nil, ErrFencedEpoch
	case h.Epoch == 0, h.Epoch == m.epoch, h.Sequence == m.sequence:
		return m, nil
	case h.Epoch == m.previousEpoch && len(without(h.Owned, m.assigned)) == 0: // the response with the new epoch was lost
		return m, nil
	default:
		return nil, ErrFencedEpoch
	}
}

// join adds a member. If a static member with the same instance id has left temporarily, the joining member takes over
// its partitions and isNew is false. The classic protocol has no temporary leave, so the newer member always takes over
// if either of them uses it.
func (g *Group) join(h Heartbeat) (m *member, isNew bool, err error) {
	if old := g.instance(h.Spec.InstanceID); old != nil {
		if !old.leftTemporarily && !old.spec.IsClassic() && !h.Spec.IsClassic() {
			return nil, false, ErrInstanceInUse
		}
		delete(g.members, old.spec.MemberID)
		g.members[h.Spec.MemberID] = old
		old.commitSequence = 0 // the new client starts its own commit sequence
		for _, id := range old.assigned {
			g.owners[id] = h.Spec.MemberID
		}
		return old, false, nil
	}
	if len(g.members) >= maxMembers {
		return nil, false, ErrFull
	}
	m = &member{spec: h.Spec}
	g.topicBytes += h.Spec.TopicBytes()
	if g.members == nil {
		g.members, g.owners = make(map[string]*member), make(map[uint64]string)
	}
	g.members[h.Spec.MemberID] = m
	return m, true, nil
}

// instance returns the member with the given instance id, or nil.
func (g *Group) instance(id string) *member {
	if id == "" {
		return nil
	}
	for _, m := range g.members {
		if m.spec.InstanceID == id {
			return m
		}
	}
	return nil
}

// Leave removes a member and releases its partitions. If temporary is set, a static member instead keeps its partitions
// until its session expires. Leave can fail with ErrUnknownMember or ErrFencedEpoch.
//
// epoch is the member's epoch. It is 0 if the member does not know its epoch because the response to its join was lost.
// It is negative if the coordinator removes the member after a session timeout or rebalance timeout.
func (g *Group) Leave(memberID string, epoch int32, temporary bool) (completed bool, err error) {
	m := g.members[memberID]
	if m == nil {
		return false, ErrUnknownMember
	}
	if epoch > 0 && epoch != m.epoch && epoch != m.previousEpoch {
		return false, ErrFencedEpoch
	}
	if temporary && m.spec.InstanceID != "" {
		g.release(m.revoking)
		m.leftTemporarily, m.revoking = true, nil
		m.updateAssignmentEpochs()
		return g.tryComplete(), nil
	}
	g.release(m.assigned)
	g.release(m.revoking)
	delete(g.members, memberID)
	g.topicBytes -= m.spec.TopicBytes()
	g.topics = g.subscribedTopics(g.topics)
	g.retarget()
	return g.tryComplete(), nil
}

// CheckOwner returns nil if a member may commit an offset for a partition: epoch must be the member's current epoch,
// and the member must own or still be revoking the partition. Otherwise CheckOwner returns ErrUnknownMember,
// ErrFencedEpoch or ErrNotOwned.
func (g *Group) CheckOwner(memberID string, epoch int32, partitionID uint64) error {
	m := g.members[memberID]
	switch {
	case m == nil || m.leftTemporarily:
		return ErrUnknownMember
	case epoch != m.epoch:
		return ErrFencedEpoch
	case g.owners[partitionID] != memberID:
		return ErrNotOwned
	default:
		return nil
	}
}

// IsDuplicateCommit reports whether a member's commit is already stored. A duplicate must change nothing, even if the
// member's epoch has changed since. A commit with sequence 0 is never a duplicate. The error is ErrUnknownMember, or
// ErrStaleCommit if a newer commit is already stored.
func (g *Group) IsDuplicateCommit(memberID string, sequence int64) (bool, error) {
	m := g.members[memberID]
	switch {
	case m == nil || m.leftTemporarily:
		return false, ErrUnknownMember
	case sequence == 0:
		return false, nil
	case sequence < m.commitSequence:
		return false, ErrStaleCommit
	default:
		return sequence == m.commitSequence, nil
	}
}

// RecordCommit records the sequence of a member's stored commit. A sequence of 0 is ignored.
func (g *Group) RecordCommit(memberID string, sequence int64) {
	if m := g.members[memberID]; m != nil {
		m.commitSequence = max(m.commitSequence, sequence)
	}
}

// retarget starts a new epoch and computes its target assignment. Deleted partitions are not part of any target.
func (g *Group) retarget() {
	g.epoch++
	g.reconciling = len(g.members) > 0
	consumers := make([]consumer, 0, len(g.members))
	for id, m := range g.members {
		c := consumer{id: id, instanceID: m.spec.InstanceID, topics: make(map[string]bool, len(m.spec.Topics)), partitions: slices.Clone(m.target)}
		for _, t := range m.spec.Topics {
			c.topics[t] = true
		}
		consumers = append(consumers, c)
	}
	assignPartitions := assign
	if g.assignor() == RangeAssignor {
		assignPartitions = assignRanges
	}
	target := assignPartitions(g.topics, consumers)
	for id, m := range g.members {
		m.target = target[id]
	}
}

// reconcile moves a member toward its target. The member must first release its revoked partitions. It then receives
// the partitions of its target that have no owner.
func (g *Group) reconcile(m *member, owned []uint64) {
	if intersects(m.revoking, owned) {
		return
	}
	g.release(m.revoking)
	m.revoking = without(m.assigned, m.target)
	m.assigned = without(m.assigned, m.revoking)
	if intersects(m.revoking, owned) {
		return
	}
	g.release(m.revoking)
	m.revoking = nil
	if m.epoch != g.epoch {
		m.previousEpoch, m.epoch = m.epoch, g.epoch
	}
	for _, id := range m.target {
		if g.owners[id] == "" {
			g.owners[id] = m.spec.MemberID
			m.assigned = append(m.assigned, id)
		}
	}
	slices.Sort(m.assigned)
}

func (g *Group) release(ids []uint64) {
	for _, id := range ids {
		delete(g.owners, id)
	}
}

// tryComplete ends the rebalance if every member has reached its target, and reports whether this call ended it.
func (g *Group) tryComplete() bool {
	if !g.reconciling {
		return false
	}
	for _, m := range g.members {
		if m.epoch != g.epoch || len(m.assigned) != len(m.target) {
			return false
		}
	}
	g.reconciling = false
	return true
}

// subscribedTopics returns the subset of topics that at least one member subscribes to.
func (g *Group) subscribedTopics(topics map[string][]uint64) map[string][]uint64 {
	out := make(map[string][]uint64, len(topics))
	for _, m := range g.members {
		for _, t := range m.spec.Topics {
			if ids, ok := topics[t]; ok {
				out[t] = ids
			}
		}
	}
	return out
}

func equalTopics(a, b map[string][]uint64) bool { return maps.EqualFunc(a, b, slices.Equal[[]uint64]) }

// intersects reports whether the sorted list a contains any element of b.
func intersects(a, b []uint64) bool {
	for _, id := range b {
		if _, ok := slices.BinarySearch(a, id); ok {
			return true
		}
	}
	return false
}

// without returns a new slice with the elements of a that are not in the sorted list b.
func without(a, b []uint64) []uint64 {
	var out []uint64
	for _, id := range a {
		if _, ok := slices.BinarySearch(b, id); !ok {
			out = append(out, id)
		}
	}
	return out
}
