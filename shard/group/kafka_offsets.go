package group

import (
	"cmp"
	"context"
	"errors"
	"time"
	"unicode/utf16"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// ErrMemberOfNoGroup means that a member committed to a group that does not exist. It has the same reason as
// ErrUnknownMember, but maps to different Kafka error codes.
var ErrMemberOfNoGroup = reason.Sentinel(reason.UnknownMember, "the member's group does not exist")

// MetadataFits reports whether a Kafka client's offset metadata is within the limit at the given feature level. From
// fsm.FeatureLevelKafkaRules, the limit counts UTF-16 code units, as in Kafka. Below that level, it counts bytes.
func MetadataFits(metadata string, level uint32) bool {
	if len(metadata) <= MaxCommitMetadata {
		return true
	}
	units := 0
	for _, r := range metadata {
		units += utf16.RuneLen(r)
	}
	return units <= MaxCommitMetadata && level >= fsm.FeatureLevelKafkaRules
}

// CommitKafka atomically stores the offsets of a Kafka client. For a member of the consumer protocol, by.Generation is
// the member epoch. The caller must ensure that each offset's metadata is valid UTF-8 and passes MetadataFits.
func (c *Coordinator) CommitKafka(ctx context.Context, name string, by classic.MemberRef, offsets []Offset) error {
	return c.commitKafka(ctx, name, by, offsets, nil)
}

func (c *Coordinator) commitKafka(ctx context.Context, name string, by classic.MemberRef, offsets []Offset, save *Save) (err error) {
	defer func() { c.logLimit(name, err) }()
	if err := c.checkKafkaWrite(name); err != nil {
		return err
	}
	if err := c.Admit(ctx, name); err != nil {
		return err
	}
	committer, err := c.committer(name, by)
	if err != nil {
		return err
	}
	if by.Generation >= 0 && !c.sessions.admitCommit(memberKey{name, by.MemberID}, by.Forwarded, time.Now()) {
		return ErrStaleCommit
	}
	// If the member's next commit is forwarded too, it follows the cancellation of this one, unless the connection broke.
	if by.Forwarded && ctx.Err() != nil {
		return ctx.Err()
	}
	if !c.kafkaRulesEnabled() {
		return c.commitLegacy(ctx, name, committer, offsets)
	}
	if err := c.checkNameBudget(name, offsets); err != nil {
		return err
	}
	commit := &Commit{Committer: committer, Offsets: offsets, LimitGrowthOnly: c.limitsGrowthOnly()}
	_, err = c.propose(ctx, Command{Group: name, Commit: commit, Save: save})
	if errors.Is(err, ErrNotEmpty) && by.MemberID != "" && by.Generation >= 0 {
		// The classic member's group was converted while the commit was in flight, so the registry must validate it.
		commit.Committer = Committer{MemberID: by.MemberID, Epoch: by.Generation}
		_, err = c.propose(ctx, Command{Group: name, Commit: commit, Save: save})
	}
	return err
}

// committer returns the member that the registry must validate when it applies a commit. The result is the zero
// Committer in a classic group, because only this coordinator knows the current generation. It is also zero for a
// non-member that commits to an empty group.
func (c *Coordinator) committer(name string, by classic.MemberRef) (committer Committer, err error) {
	err = c.byProtocol(name, func() error { return c.classic.CheckCommit(name, by) }, func() error {
		_, err := c.findConsumer(name, by.MemberID, nil)
		if err == nil {
			committer = Committer{MemberID: by.MemberID, Epoch: by.Generation}
		}
		return err
	})
	if err != nil && reason.Of(err).Reason == reason.UnknownMember && by.Generation >= 0 && c.kafkaRulesEnabled() {
		moved := c.readGroup(name, func(r *Registry) {
			if !r.Has(name) {
				err = ErrMemberOfNoGroup
			}
		})
		err = cmp.Or(moved, err)
	}
	return committer, err
}

// commitLegacy commits using only the entry kinds that exist below fsm.FeatureLevelKafkaRules. They store neither a
// leader epoch nor a retention time, and require a member to own the partitions. A negative offset deletes the stored
// offset.
func (c *Coordinator) commitLegacy(ctx context.Context, name string, by Committer, offsets []Offset) error {
	commit := Commit{Group: name, Committer: by}
	var negative []uint64
	for _, o := range offsets {
		if o.Offset < 0 {
			negative = append(negative, o.PartitionID)
		} else {
			commit.Offsets = append(commit.Offsets, o)
		}
	}
	if by.MemberID != "" {
		if m, err := c.findConsumer(name, by.MemberID, nil); err != nil {
			return err
		} else if m.Epoch != by.Epoch {
			return ErrFencedEpoch
		}
	}
	if len(commit.Offsets) > 0 {
		if err := c.commit(ctx, commit); err != nil {
			return err
		}
	}
	return c.DeleteOffsets(ctx, name, negative)
}

// FetchKafka returns all committed offsets of a group, including negative ones. A member of the consumer protocol must
// pass its current epoch. Other clients pass an empty member id or a negative epoch.
//
// unstable has the partitions whose offsets an undecided transaction may still change. Both results come from the same
// state, so that a marker cannot arrive between them.
func (c *Coordinator) FetchKafka(name string, by Committer) (offsets []Offset, unstable map[uint64]bool, err error) {
	if err := c.log.Ready(); err != nil {
		return nil, nil, err
	}
	moved := c.readGroup(name, func(r *Registry) {
		if g := r.groups[name]; g != nil && by.MemberID != "" && by.Epoch >= 0 && g.membership.epoch > 0 && g.classic == nil {
			if m := g.membership.members[by.MemberID]; m == nil {
				err = ErrUnknownMember
			} else if m.epoch != by.Epoch {
				err = m.errStale()
			}
		}
		if err == nil {
			offsets, unstable = r.Offsets(name, nil), r.Unstable(name)
		}
	})
	return offsets, unstable, cmp.Or(moved, err)
}

// Subscriptions returns a function that reports whether any current member of a group subscribes to a topic. It returns
// ErrNoGroup if the group does not exist, and ErrNotEmpty if its members are not consumers.
func (c *Coordinator) Subscriptions(ctx context.Context, name string) (subscribes func(topic string) bool, err error) {
	live, err := c.classic.Describe(name)
	if err != nil {
		return nil, err
	}
	if len(live.Members) > 0 { // the live members may be newer than the stored generation
		if !live.HasConsumers() {
			return nil, ErrNotEmpty
		}
		return (&State{Classic: &live.State}).subscribes(), nil
	}
	found, err := c.Groups(ctx, []string{name})
	if err != nil {
		return nil, err
	}
	if len(found) > 0 {
		return found[0].subscribes(), nil
	}
	var pending bool
	c.log.Read(func(r *Registry) { pending = len(r.Unstable(name)) > 0 })
	if !pending || !c.discardsPending() {
		return nil, ErrNoGroup
	}
	return func(string) bool { return false }, nil
}

// DeleteOffsets deletes committed and pending offsets of a group.
func (c *Coordinator) DeleteOffsets(ctx context.Context, name string, ids []uint64) error {
	if err := c.ready(name); err != nil || len(ids) == 0 {
		return err
	}
	if c.view().FeatureLevel() < fsm.FeatureLevelClassicGroups {
		return ErrFeatureLevel
	}
	_, err := c.propose(ctx, Command{Group: name, DeleteOffsets: ids, DiscardPending: c.discardsPending(), Save: c.newSave()})
	return err
}
