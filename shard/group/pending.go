package group

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group/classic"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// PendingCommit holds the offsets that a Kafka client commits within a transaction. They take effect when the marker of
// the transaction commits them.
type PendingCommit struct {
	Transaction txn.Ref
	Commit
	// ClassicMember and ClassicGeneration identify the committer if it is a member of a classic group.
	ClassicMember     string
	ClassicGeneration int32
	// SinceMs is the time at which the registry stored the first of the offsets.
	SinceMs int64
}

// Proto converts the commit to its form in the log.
func (p *PendingCommit) Proto() *metav1.GroupPendingCommit {
	return &metav1.GroupPendingCommit{
		Transaction: p.Transaction.Proto(), Group: p.Group, Commit: commitToProto(&p.Commit),
		ClassicMemberId: p.ClassicMember, ClassicGeneration: p.ClassicGeneration, TimeMs: p.SinceMs,
	}
}

// PendingCommitFromProto is the inverse of PendingCommit.Proto.
func PendingCommitFromProto(in *metav1.GroupPendingCommit) PendingCommit {
	return PendingCommit{
		Transaction: txn.RefFromProto(in.GetTransaction()), Commit: *commitFromProto(in.GetGroup(), in.GetCommit()),
		ClassicMember: in.GetClassicMemberId(), ClassicGeneration: in.GetClassicGeneration(), SinceMs: in.GetTimeMs(),
	}
}

// Step returns the step that stores the commit.
func (p *PendingCommit) Step() *metav1.ShardStep { return &metav1.ShardStep{PendingCommit: p.Proto()} }

// DecodeStep implements hosted.Stepper. Only a pending commit is a step. The other changes have entries of their own.
func (r *Registry) DecodeStep(in *metav1.ShardStep) (*hosted.Step, error) {
	if in.GetPendingCommit() == nil {
		return nil, nil
	}
	p := PendingCommitFromProto(in.GetPendingCommit())
	return &hosted.Step{
		Keys: []string{p.Group}, Transaction: p.Transaction.Proto(),
		Apply: func(e hosted.Entry) (any, error) { return nil, r.AddPending(e.TimeMs, &p, e.Dropped) },
	}, nil
}

// PrepareTransactional validates a transactional commit and returns it without its Transaction. Clients before KIP-447
// identify no member, so such a commit is accepted even if the group has members. The requirements on the offsets are
// the same as for CommitKafka. The caller must call Admit first.
func (c *Coordinator) PrepareTransactional(name string, by classic.MemberRef, offsets []Offset) (p PendingCommit, err error) {
	defer func() { c.logLimit(name, err) }()
	if err := c.checkKafkaWrite(name); err != nil {
		return p, err
	}
	p.Commit = Commit{Group: name, Offsets: offsets, Kafka: true, LimitGrowthOnly: c.limitsGrowthOnly()}
	if by.MemberID != "" || by.Generation >= 0 || by.InstanceID != "" {
		// As in Kafka, a member may commit within a transaction while its group waits for the assignment.
		if p.Committer, err = c.committer(name, by); err != nil && !errors.Is(err, classic.ErrRebalancing) {
			return p, c.pendingMemberError(name, err)
		}
		if p.Committer.MemberID == "" && by.Generation >= 0 {
			p.ClassicMember, p.ClassicGeneration = by.MemberID, by.Generation
		}
	}
	return p, c.checkNameBudget(name, offsets)
}

// pendingMemberError adjusts the error for a rejected member. As in Kafka, a group exists once it has pending offsets.
func (c *Coordinator) pendingMemberError(name string, err error) error {
	c.log.Read(func(r *Registry) {
		if errors.Is(err, ErrMemberOfNoGroup) && len(r.pending[name]) > 0 {
			err = ErrUnknownMember
		}
	})
	return err
}

// AddPending stores the offsets of a transaction until its marker arrives. An error means that nothing has changed.
//
// The member is validated here, in log order, because a rebalance may complete after the coordinator has validated it.
// The partition's next owner reads the offsets only after that rebalance is in the log, so it either finds these
// offsets pending and waits, or they are rejected.
func (r *Registry) AddPending(timeMs int64, p *PendingCommit, dropped func(partitionID uint64) bool) error {
	if err := r.groups[p.Group].checkPending(p); err != nil {
		return err
	}
	for _, o := range p.Offsets {
		if dropped(o.PartitionID) {
			return fmt.Errorf("partition id %d: %w", o.PartitionID, ErrPartitionDeleted)
		}
	}
	switch {
	case !r.fitsPending(p):
		return ErrTooManyOffsets
	case !r.Has(p.Group) && len(r.groups)+len(r.pending) >= maxGroups:
		return ErrTooManyGroups
	}
	r.groups[p.Group].noteUsed(timeMs)
	added := PendingCommit{Transaction: p.Transaction, Commit: Commit{Group: p.Group, Offsets: p.Offsets, Kafka: true}, SinceMs: timeMs}
	commits, partitions := r.pending[p.Group], partitionsOf(p.Offsets)
	for i := range commits {
		if commits[i].Transaction == p.Transaction {
			added.SinceMs = commits[i].SinceMs
			r.removePending(commits[i:i+1], partitions)
		}
	}
	r.pending[p.Group] = slices.DeleteFunc(commits, func(c PendingCommit) bool { return c.Transaction == p.Transaction && len(c.Offsets) == 0 })
	r.appendPending(added)
	return nil
}

// checkPending validates the member that commits within a transaction. g is nil for a group that does not exist.
func (g *groupEntry) checkPending(p *PendingCommit) error {
	switch {
	case p.Committer.MemberID != "":
		_, err := g.checkCommit(&p.Commit)
		return err
	case p.ClassicMember == "" || g == nil || g.classic.HasAdopted(p.ClassicMember, p.ClassicGeneration):
		return nil
	case g.membership.classicMember(p.ClassicMember) != nil: // the group was converted while the commit was in flight
		return g.membership.checkKafkaCommit(Committer{MemberID: p.ClassicMember, Epoch: p.ClassicGeneration}, p.Offsets)
	case !g.membership.Empty() || g.generation() > p.ClassicGeneration:
		return classic.ErrIllegalGeneration
	case g.classic != nil && g.generation() == p.ClassicGeneration &&
		!slices.ContainsFunc(g.classic.Members, func(m classic.Member) bool { return m.ID == p.ClassicMember }):
		return ErrUnknownMember // another instance has replaced the static member
	default:
		return nil
	}
}

func (r *Registry) appendPending(p PendingCommit) {
	r.pending[p.Group] = append(r.pending[p.Group], p)
	r.pendingOffsets += len(p.Offsets)
}

// PendingOffsets returns the offsets that a transaction has stored for a group.
func (r *Registry) PendingOffsets(name string, ref txn.Ref) (offsets []Offset) {
	for _, p := range r.pending[name] {
		if p.Transaction == ref {
			offsets = append(offsets, p.Offsets...)
		}
	}
	return offsets
}

// EndPending commits or discards the offsets that a transaction has stored for a group. It does nothing if there are
// none, and it cannot fail, because the transaction is already decided.
func (r *Registry) EndPending(timeMs int64, name string, ref txn.Ref, commit bool) {
	var others []PendingCommit
	for _, p := range r.pending[name] {
		if p.Transaction != ref {
			others = append(others, p)
			continue
		}
		r.pendingOffsets -= len(p.Offsets)
		if commit && len(p.Offsets) > 0 {
			r.store(timeMs, &p.Commit, others)
		}
	}
	if r.pending[name] = others; len(others) == 0 {
		delete(r.pending, name)
	}
}

// deleteWithPending deletes an empty group with its committed and pending offsets. As in Kafka, a group that has only
// pending offsets can be deleted too.
func (r *Registry) deleteWithPending(name string, save *Save) error {
	if g := r.groups[name]; g != nil && g.empty() {
		r.saveExisting(name, ActionDeleteGroup, nil, save)
	}
	unstable := r.Unstable(name)
	if r.Has(name) || len(unstable) == 0 {
		if err := r.delete(name, 0); err != nil {
			return err
		}
	}
	r.removePending(r.pending[name], unstable)
	return nil
}

// discardPending removes partitions from the pending commits of a group.
func (r *Registry) discardPending(name string, ids []uint64) {
	partitions := make(map[uint64]bool, len(ids))
	for _, id := range ids {
		partitions[id] = true
	}
	r.removePending(r.pending[name], partitions)
}

// discardsPending reports whether every replica supports Command.DiscardPending.
func (c *Coordinator) discardsPending() bool {
	return c.view().FeatureLevel() >= fsm.FeatureLevelSafeguards
}

// removePending removes partitions from pending commits.
func (r *Registry) removePending(commits []PendingCommit, partitions map[uint64]bool) {
	for i := range commits {
		rest := withoutPartitions(commits[i].Offsets, partitions)
		r.pendingOffsets -= len(commits[i].Offsets) - len(rest)
		commits[i].Offsets = rest
	}
}

func partitionsOf(offsets []Offset) map[uint64]bool {
	ids := make(map[uint64]bool, len(offsets))
	for _, o := range offsets {
		ids[o.PartitionID] = true
	}
	return ids
}

func withoutPartitions(offsets []Offset, partitions map[uint64]bool) (rest []Offset) {
	for _, o := range offsets {
		if !partitions[o.PartitionID] {
			rest = append(rest, o)
		}
	}
	return rest
}

// Unstable returns the partitions for which a group has pending offsets. It returns nil if there are none.
func (r *Registry) Unstable(name string) (partitions map[uint64]bool) {
	for _, p := range r.pending[name] {
		if partitions == nil {
			partitions = make(map[uint64]bool)
		}
		maps.Copy(partitions, partitionsOf(p.Offsets))
	}
	return partitions
}

// Pending returns the pending commits of all groups, sorted by group and then in log order. A transaction has one for
// each of its requests.
func (r *Registry) Pending() (all []PendingCommit) {
	for _, name := range slices.Sorted(maps.Keys(r.pending)) {
		all = append(all, r.pending[name]...)
	}
	return all
}
