package group

import (
	"fmt"
	"maps"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group/classic"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// These limits apply to the totals across all groups of a shard.
const (
	// maxOffsets limits the committed offsets, maxGroups the groups (including empty ones), maxShardMembers the
	// members, and maxTopicBytes the total size of the members' subscriptions.
	maxOffsets      = 1_000_000
	maxGroups       = 100_000
	maxShardMembers = 10_000
	maxTopicBytes   = 64 << 20
)

// Each of these errors means that the shard has reached a limit. Nothing has changed.
var (
	// ErrTooManyOffsets reports the limit on committed offsets.
	ErrTooManyOffsets = reason.Sentinel(reason.CoordinatorFull, fmt.Sprintf("the group's shard has reached the limit of %d committed offsets", maxOffsets))
	// ErrTooManyGroups reports the limit on groups, including empty ones.
	ErrTooManyGroups = reason.Sentinel(reason.CoordinatorFull, fmt.Sprintf("the group's shard has reached the limit of %d groups", maxGroups))
	// ErrTooManyMembers reports the limit on the members of all groups.
	ErrTooManyMembers = reason.Sentinel(reason.CoordinatorFull, fmt.Sprintf("the group's shard has reached the limit of %d members across all groups", maxShardMembers))
	// ErrTooManyTopics reports the limit on the total size of all subscriptions.
	ErrTooManyTopics = reason.Sentinel(reason.CoordinatorFull, fmt.Sprintf("the group's shard has reached the limit of %d bytes of subscribed topic names across all groups", maxTopicBytes))
)

// Registry is the replicated state of the groups that a shard coordinates: their members and committed offsets. The
// state depends only on the applied commands. It is not safe for concurrent use.
type Registry struct {
	// Slots says which groups the shard holds. The shard must not apply commands to the others.
	Slots slots.Source

	groups  map[string]*groupEntry
	offsets int  // total across all groups
	size    Size // total across all groups
	// pending holds the offsets of undecided transactions by group, with one element for each request in log order. The
	// group need not exist.
	pending        map[string][]PendingCommit
	pendingOffsets int // total across all groups
	// saved holds the offsets from before the recent changes, by group. The group need not exist.
	saved      map[string]changeList
	savedBytes int // total across all groups
	// restoring is the group whose topics and members Restore is reading.
	restoring *metav1.ShardGroup
	// conversions counts the groups that have changed their protocol. It is not part of a snapshot, and only tells the
	// coordinator when to check for such groups.
	conversions uint64
}

var _ hosted.Stepper = (*Registry)(nil)

// groupEntry is the state of one group. Its members are all in membership, where the coordinator assigns their
// partitions, or all in classic. Both protocols share the offsets.
type groupEntry struct {
	membership Group
	classic    *classic.State // nil unless the most recent members used the classic protocol
	offsets    map[uint64]committedOffset
	// changedMs is when the last member left or the last offset was committed.
	changedMs int64
	// kafkaExpiry is set while only Kafka clients use the group; see expiry.go. emptiedMs is when the last member left,
	// or 0 if kafkaExpiry is not set.
	kafkaExpiry bool
	emptiedMs   int64
	mirror      MirrorState
	// resetMs is when the offsets were first reset since members last committed, or 0. Older offsets are the members'.
	resetMs int64
	// conversions counts how often the group has changed its protocol while it had members.
	conversions uint64
}

type committedOffset struct {
	offset   int64
	metadata string
	timeMs   int64
	// These fields have the same meaning as in Offset.
	expiresMs   int64
	leaderEpoch int32
	kafka       bool
}

func (c committedOffset) export(id uint64) Offset {
	return Offset{PartitionID: id, Offset: c.offset, Metadata: c.metadata, Kafka: c.kafka, LeaderEpoch: c.leaderEpoch, ExpiresMs: c.expiresMs}
}

// NewRegistry returns a registry without groups.
func NewRegistry() *Registry {
	return &Registry{groups: make(map[string]*groupEntry), pending: make(map[string][]PendingCommit), saved: make(map[string]changeList)}
}

// empty reports whether the group has no members.
func (g *groupEntry) empty() bool { return g.membership.Empty() && !g.isClassic() }

// isClassic reports whether the group has members in the classic protocol.
func (g *groupEntry) isClassic() bool { return g.classic != nil && len(g.classic.Members) > 0 }

// hadMembers reports whether the group has or has had members.
func (g *groupEntry) hadMembers() bool { return g.membership.epoch > 0 || g.classic != nil }

// state returns the group's membership.
func (g *groupEntry) state() State {
	s := g.membership.State()
	s.Classic = g.classic
	return s
}

// getOrCreate returns the named group, creating it if needed.
func (r *Registry) getOrCreate(name string, timeMs int64) *groupEntry {
	g := r.groups[name]
	if g == nil {
		g = &groupEntry{offsets: make(map[uint64]committedOffset), changedMs: timeMs}
		r.groups[name] = g
	}
	return g
}

// deleteIfUnused deletes a group that has neither members nor offsets. Under Kafka's expiry rule, such a group is kept
// until it expires.
func (r *Registry) deleteIfUnused(name string, g *groupEntry) {
	if g.empty() && len(g.offsets) == 0 && !g.kafkaExpiry {
		delete(r.groups, name)
	}
}

// Has reports whether the named group exists.
func (r *Registry) Has(name string) bool { return r.groups[name] != nil }

// HadMembers reports whether the named group has or has had members.
func (r *Registry) HadMembers(name string) bool {
	g := r.groups[name]
	return g != nil && g.hadMembers()
}

// Apply applies a command with the given timestamp. An error means that the command was rejected and nothing has
// changed. A command with Commit or Copy set must be passed to the method of that name instead.
func (r *Registry) Apply(timeMs int64, c Command) (Result, error) {
	// A deletion has better errors for a group that is missing, as in its retry, and for one with members.
	if g := r.groups[c.Group]; c.Delete == nil || g != nil && g.empty() {
		if err := r.checkRevision(c.Group, c.Revision); err != nil {
			return Result{}, err
		}
	}
	switch {
	case c.Conversion != nil:
		return r.convertToConsumer(timeMs, c.Group, c.Conversion, *c.Heartbeat)
	case c.Heartbeat != nil:
		return r.heartbeat(timeMs, c.Group, *c.Heartbeat)
	case c.Leave != nil:
		return r.leave(timeMs, c.Group, *c.Leave)
	case c.Classic != nil:
		return r.setClassic(timeMs, c)
	case c.Expire != nil:
		r.expire(c.Group, c.Expire, c.Save)
		return Result{}, nil
	case c.Undo != nil:
		return Result{}, r.undo(timeMs, c.Group, c.Undo, c.Save)
	case c.DeleteOffsets != nil:
		if len(c.DeleteOffsets) > 0 {
			r.saveExisting(c.Group, ActionDeleteOffsets, c.DeleteOffsets, c.Save)
		}
		r.deleteOffsets(c.Group, c.DeleteOffsets)
		if c.DiscardPending {
			r.discardPending(c.Group, c.DeleteOffsets)
		}
		return Result{}, nil
	case c.DiscardPending:
		return Result{}, r.deleteWithPending(c.Group, c.Save)
	default:
		if g := r.groups[c.Group]; g != nil && g.empty() && g.changedMs <= c.Delete.UnchangedSinceMs {
			r.saveExisting(c.Group, ActionDeleteGroup, nil, c.Save)
		}
		return Result{}, r.delete(c.Group, c.Delete.UnchangedSinceMs)
	}
}

func (r *Registry) heartbeat(timeMs int64, name string, h Heartbeat) (Result, error) {
	if err := r.checkGrowth(name, h); err != nil {
		return Result{}, err
	}
	g := r.getOrCreate(name, timeMs)
	before := g.membership.Size()
	epoch, cause, overdue := g.membership.epoch, g.membership.causeOf(h), g.membership.onlyClassic()
	result, err := g.membership.Heartbeat(h)
	if err == nil {
		g.noteHeartbeat(timeMs)
		result.rebalance = g.membership.rebalanceSince(epoch, h.Spec, cause)
		result.convertedTo = r.convertToClassic(timeMs, g, overdue)
	}
	r.updateSize(before, g)
	r.deleteIfUnused(name, g)
	return result, err
}

// noteHeartbeat updates a group whose membership has accepted a heartbeat.
func (g *groupEntry) noteHeartbeat(timeMs int64) {
	g.noteUsed(timeMs)
	g.classic = nil // the group no longer uses the classic protocol
	g.setKafkaExpiry(g.membership.onlyKafka(), timeMs)
}

// checkGrowth rejects a heartbeat that would exceed a limit of the shard.
func (r *Registry) checkGrowth(name string, h Heartbeat) error {
	g := r.groups[name]
	if g == nil {
		if h.Epoch != 0 {
			return ErrUnknownMember
		}
		if len(r.groups) >= maxGroups {
			return ErrTooManyGroups
		}
		g = &groupEntry{}
	}
	// A classic member cannot start a mixed group. The classic coordinator may already have other members, so the join
	// must start over there.
	if g.isClassic() || h.Spec.IsClassic() && g.membership.Empty() {
		return ErrClassic
	}
	return r.checkSize(g.membership.Growth(h))
}

// checkSize returns an error if the members would exceed a limit of the shard after growing by the given size.
func (r *Registry) checkSize(growth Size) error {
	after := r.size.Add(growth)
	switch {
	case growth.Members > 0 && after.Members > maxShardMembers:
		return ErrTooManyMembers
	case growth.TopicBytes > 0 && after.TopicBytes > maxTopicBytes:
		return ErrTooManyTopics
	default:
		return nil
	}
}

// updateSize adds the change in a group's size to the registry's total.
func (r *Registry) updateSize(before Size, g *groupEntry) {
	r.size = r.size.Add(g.membership.Size().Sub(before))
}

func (r *Registry) leave(timeMs int64, name string, l Leave) (Result, error) {
	g := r.groups[name]
	if g == nil {
		return Result{}, ErrUnknownMember
	}
	before := g.membership.Size()
	epoch := g.membership.epoch
	var spec Spec
	if m := g.membership.members[l.MemberID]; m != nil {
		spec = m.spec
	}
	completed, err := g.membership.Leave(l.MemberID, l.Epoch, l.Temporary)
	result := Result{Completed: completed, rebalance: g.membership.rebalanceSince(epoch, spec, causeLeft)}
	result.convertedTo = r.convertToClassic(timeMs, g, true)
	r.updateSize(before, g)
	if err == nil && g.empty() {
		g.changedMs = timeMs
		g.noteEmptied(timeMs)
		r.deleteIfUnused(name, g)
	}
	return result, err
}

// deleteOffsets deletes committed offsets of a group.
func (r *Registry) deleteOffsets(name string, ids []uint64) {
	g := r.groups[name]
	if g == nil {
		return
	}
	for _, id := range ids {
		if _, had := g.offsets[id]; had {
			delete(g.offsets, id)
			r.offsets--
		}
	}
	r.deleteIfUnused(name, g)
}

// setClassic stores a generation of a classic group. The generation may have no members.
func (r *Registry) setClassic(timeMs int64, c Command) (Result, error) {
	name, s := c.Group, c.Classic
	g := r.groups[name]
	switch {
	case g == nil && len(r.groups) >= maxGroups:
		return Result{}, ErrTooManyGroups
	case g != nil && !g.membership.Empty():
		return Result{}, classic.ErrConverted
	case !r.isCurrent(c):
		return Result{}, classic.ErrRebalancing // The consumer protocol or another shard may have moved partitions.
	}
	g = r.getOrCreate(name, timeMs)
	g.noteUsed(timeMs)
	completed := len(s.Members) > 0 && (g.classic == nil || g.classic.Generation != s.Generation)
	g.classic, g.changedMs = s, timeMs
	g.setKafkaExpiry(c.KafkaExpiry, timeMs)
	if g.empty() {
		g.noteEmptied(timeMs)
	}
	r.deleteIfUnused(name, g)
	return Result{Completed: completed}, nil
}

func (r *Registry) delete(name string, unchangedSinceMs int64) error {
	g := r.groups[name]
	switch {
	case g == nil:
		return ErrNoGroup
	case !g.empty():
		return ErrNotEmpty
	case unchangedSinceMs != 0 && g.changedMs > unchangedSinceMs:
		return nil // the group has been used since it was selected for deletion
	}
	r.offsets -= len(g.offsets)
	delete(r.groups, name)
	return nil
}

// Commit atomically stores a group's offsets. A duplicate commit changes nothing and succeeds. dropped reports whether
// the topic of a partition was deleted.
func (r *Registry) Commit(timeMs int64, c *Commit, dropped func(partitionID uint64) bool) error {
	var existing map[uint64]committedOffset
	g := r.groups[c.Group]
	if g != nil {
		existing = g.offsets
	}
	if duplicate, err := g.checkCommit(c); duplicate || err != nil {
		return err
	}
	if err := r.checkRevision(c.Group, c.revision); err != nil {
		return err
	}
	added := 0
	for _, o := range c.Offsets {
		if dropped(o.PartitionID) {
			return fmt.Errorf("partition id %d: %w", o.PartitionID, ErrPartitionDeleted)
		}
		if _, had := existing[o.PartitionID]; !had {
			added++
		}
	}
	switch {
	case r.offsets+added > maxOffsets && (added > 0 || !c.LimitGrowthOnly):
		return ErrTooManyOffsets
	case g == nil && len(r.groups) >= maxGroups:
		return ErrTooManyGroups
	}
	if c.save != nil {
		r.save(c.Group, ActionReset, partitionIDs(c.Offsets), c.save)
	}
	r.store(timeMs, c, r.pending[c.Group])
	return nil
}

// store stores the offsets of a valid commit. They replace the offsets in the older pending commits, so that the marker
// of an earlier transaction cannot undo a later commit.
func (r *Registry) store(timeMs int64, c *Commit, older []PendingCommit) {
	if len(older) > 0 {
		r.removePending(older, partitionsOf(c.Offsets))
	}
	g := r.getOrCreate(c.Group, timeMs)
	g.noteUsed(timeMs)
	g.setKafkaExpiry(c.Kafka && g.acceptsKafkaExpiry(), g.changedMs)
	g.changedMs = timeMs
	g.noteCommit(timeMs, c.save != nil)
	before := len(g.offsets)
	for _, o := range c.Offsets {
		g.offsets[o.PartitionID] = committedOffset{
			offset: o.Offset, metadata: o.Metadata, timeMs: timeMs, kafka: o.Kafka, leaderEpoch: o.LeaderEpoch, expiresMs: o.ExpiresMs,
		}
	}
	r.offsets += len(g.offsets) - before
	g.membership.RecordCommit(c.Committer.MemberID, c.Committer.Sequence)
}

// checkCommit validates the committer, and reports whether the commit is a duplicate. If a group has members, only they
// may commit. A member may commit only offsets of partitions that it owns, and only if no newer commit from it is
// stored. Kafka commits follow the rule of checkKafkaCommit instead. g is nil for a group that does not exist.
func (g *groupEntry) checkCommit(c *Commit) (duplicate bool, err error) {
	if c.Committer.MemberID == "" {
		if g != nil && !g.membership.Empty() {
			return false, ErrNotEmpty
		}
		return false, nil
	}
	if g == nil {
		return false, ErrUnknownMember
	}
	if c.Kafka && g.classic.HasAdopted(c.Committer.MemberID, c.Committer.Epoch) {
		return false, nil // the group was converted while the commit was in flight
	}
	if c.Kafka {
		return false, g.membership.checkKafkaCommit(c.Committer, c.Offsets)
	}
	if duplicate, err := g.membership.IsDuplicateCommit(c.Committer.MemberID, c.Committer.Sequence); duplicate || err != nil {
		return duplicate, err
	}
	for _, o := range c.Offsets {
		if err := g.membership.CheckOwner(c.Committer.MemberID, c.Committer.Epoch, o.PartitionID); err != nil {
			return false, err
		}
	}
	return false, nil
}

// Drop implements hosted.Machine. It deletes the committed, pending and saved offsets of the partitions.
func (r *Registry) Drop(deleted map[uint64]bool) {
	r.dropSaved(deleted)
	for _, commits := range r.pending {
		r.removePending(commits, deleted)
	}
	for name, g := range r.groups {
		for id := range g.offsets {
			if deleted[id] {
				delete(g.offsets, id)
				r.offsets--
			}
		}
		r.deleteIfUnused(name, g)
	}
}

// Names returns the sorted names of all groups.
func (r *Registry) Names() []string { return slices.Sorted(maps.Keys(r.groups)) }

// Offsets returns a group's offsets for the given partitions. If ids is empty, it returns all offsets, sorted by
// partition id.
func (r *Registry) Offsets(name string, ids []uint64) []Offset {
	g := r.groups[name]
	if g == nil {
		return nil
	}
	if len(ids) == 0 {
		ids = slices.Sorted(maps.Keys(g.offsets))
	}
	var out []Offset
	for _, id := range ids {
		if o, ok := g.offsets[id]; ok {
			out = append(out, o.export(id))
		}
	}
	return out
}

// progress returns the positions of all groups, in no particular order. It omits the offsets that unused returns for a
// group, by partition id.
func (r *Registry) progress(unused func(*groupEntry) map[uint64]bool) []Progress {
	all := make([]Progress, 0, r.offsets)
	for name, g := range r.groups {
		omitted := unused(g)
		for id, o := range g.offsets {
			if o.offset >= 0 && !omitted[id] { // a negative offset is not a position
				all = append(all, Progress{Group: name, PartitionID: id, Committed: o.offset})
			}
		}
		for id := range g.membership.owners {
			if o, committed := g.offsets[id]; !committed || o.offset < 0 {
				all = append(all, Progress{Group: name, PartitionID: id, Committed: -1})
			}
		}
	}
	return all
}
