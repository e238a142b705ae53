package simulation

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streamhouse/streamhouse/integration/simulation/disk"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// The scripts in this file use the members and the checks of a protocol run, without its seats and its faults.

// protocolScript drives the members of the mixed group. The run reports the errors of its steps.
type protocolScript struct {
	*protocolRun
}

type scriptedMember struct {
	groupMember

	claim *claim
}

// runProtocolScript runs a script, which must close its members. The group must convert once in each direction.
func runProtocolScript(t *testing.T, script func(context.Context, protocolScript)) {
	t.Helper()
	t.Parallel()
	runAndCheck(t, func(dir string, trace *Trace) *Result {
		var plan ProtocolPlan
		plan.Seed, plan.Shards, plan.PurgeWithin, plan.UploadInterval, plan.TruncateLogs = 1, 2, time.Second, time.Second, true
		x := newProtocolRun(plan, trace)
		result := x.execute(dir, func(ctx context.Context) error { script(ctx, protocolScript{x}); return nil })
		if c := result.Coverage; c[upgrades] != 1 || c[downgrades] != 1 {
			result.Err = errors.Join(result.Err, fmt.Errorf("unexpected events: %s", minProtocolCoverage.format(c)))
		}
		return result
	})
}

func (s protocolScript) must(err error) {
	if err != nil {
		s.report(err)
	}
}

// member returns a member that has not joined yet.
func (s protocolScript) member(kind memberKind, instanceID string) scriptedMember {
	m, c, err := s.newMember(kind, instanceID, s.rand(uint64(s.members.Load())))
	s.must(err)
	return scriptedMember{m, c}
}

// pollDuring lets members poll until f returns.
func (s protocolScript) pollDuring(ctx context.Context, f func() error, members ...scriptedMember) {
	var done atomic.Bool
	var polls clientGroup
	for _, m := range members {
		polls.run(m.claim.name, func() (err error) {
			for err == nil && !done.Load() {
				err = errors.Join(m.poll(ctx), pause.For(ctx, memberPoll))
			}
			return err
		})
	}
	s.must(f())
	done.Store(true)
	s.must(polls.await())
}

// settle lets members poll until they share all partitions.
func (s protocolScript) settle(ctx context.Context, members ...scriptedMember) {
	s.seated = make([]atomic.Pointer[claim], len(members))
	for i, m := range members {
		s.seated[i].Store(m.claim)
	}
	s.pollDuring(ctx, func() error { return s.awaitSettled(ctx) }, members...)
}

// whileBusy lets other members poll for a second, in which one member only sends heartbeats.
func (s protocolScript) whileBusy(ctx context.Context, busy scriptedMember, others ...scriptedMember) {
	s.pollDuring(ctx, func() error { return busy.stall(ctx, time.Second, true) }, others...)
}

// startRevoking lets a cooperative member poll until it has received an assignment without some of its partitions.
func (s protocolScript) startRevoking(ctx context.Context, m scriptedMember, others ...scriptedMember) {
	member := m.groupMember.(*kafkaGroupMember)
	s.pollDuring(ctx, func() error {
		err := awaitCondition(ctx, "a rebalance", func() bool { return member.Heartbeat(ctx) == nil && member.Rebalancing() })
		if err = errors.Join(err, m.poll(ctx)); err == nil && (!member.Rebalancing() || len(m.claim.held()) != sharedPartitions) {
			return fmt.Errorf("%s owns %v; expected it to own all partitions, and to have some to revoke", m.claim.name, m.claim.held())
		}
		return err
	}, others...)
}

// finish lets the visitor leave and the classic members take over, and then closes these too.
func (s protocolScript) finish(ctx context.Context, visitor scriptedMember, classic ...scriptedMember) {
	s.settle(ctx, append(classic, visitor)...)
	visitor.close(ctx)
	s.settle(ctx, classic...)
	for _, m := range classic {
		m.close(ctx)
	}
}

// The member that converts a group gets no partition before its classic owner has rejoined.
func TestConversionKeepsThePartitionsOfClassicMembers(t *testing.T) {
	runProtocolScript(t, func(ctx context.Context, s protocolScript) {
		classic, visitor := s.member(eagerMember, ""), s.member(nativeMember, "")
		s.settle(ctx, classic)
		s.whileBusy(ctx, classic, visitor)
		s.finish(ctx, visitor, classic)
	})
}

// Between the two rounds of a cooperative rebalance, a member still owns partitions that are in no assignment.
func TestConversionKeepsPartitionsThatAreBeingRevoked(t *testing.T) {
	runProtocolScript(t, func(ctx context.Context, s protocolScript) {
		first, second, visitor := s.member(cooperativeMember, ""), s.member(cooperativeMember, ""), s.member(consumerMember, "")
		s.settle(ctx, first)
		s.startRevoking(ctx, first, second)
		s.whileBusy(ctx, first, second, visitor)
		s.finish(ctx, visitor, first, second)
	})
}

// In a converted group, a cooperative member releases a partition only with a join that no longer lists it.
func TestJoinReleasesNoPartitionThatItReportsAsOwned(t *testing.T) {
	runProtocolScript(t, func(ctx context.Context, s protocolScript) {
		classic, visitor := s.member(cooperativeMember, ""), s.member(consumerMember, "")
		s.settle(ctx, classic)
		s.startRevoking(ctx, classic, visitor)
		s.whileBusy(ctx, classic, visitor)
		s.finish(ctx, visitor, classic)
	})
}

// The classic members take over from a member whose session has expired, and its late commit is rejected.
func TestExpiryReturnsAGroupToTheClassicProtocol(t *testing.T) {
	runProtocolScript(t, func(ctx context.Context, s protocolScript) {
		classic, visitor := s.member(cooperativeMember, ""), s.member(consumerMember, "")
		s.settle(ctx, classic)
		s.settle(ctx, classic, visitor)
		lastCommit := visitor.crash()
		s.settle(ctx, classic)
		lastCommit(ctx)
		classic.close(ctx)
	})
}

// A mixed group continues on another shard, and after a power cut of all nodes.
func TestMixedGroupSurvivesAMoveAndAPowerCut(t *testing.T) {
	runProtocolScript(t, func(ctx context.Context, s protocolScript) {
		classic, visitor := s.member(cooperativeMember, "instance"), s.member(consumerMember, "")
		s.settle(ctx, classic)
		s.settle(ctx, classic, visitor)
		s.pollDuring(ctx, func() error {
			id := s.startMove(ctx)
			err := awaitCondition(ctx, "the move", func() bool { return id != 0 && s.c.Metadata().MoveClosed(id) })
			return errors.Join(err, newNemesis(s.sim).crashAll(disk.LoseAll), s.awaitRecovery(ctx))
		}, classic, visitor)
		s.finish(ctx, visitor, classic)
	})
}
