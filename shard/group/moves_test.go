package group

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group/classic"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// setCustody changes the custody of the slot of "g".
func (f *kafkaFixture) setCustody(move uint64, phase slots.Phase) {
	f.Read(func(r *Registry) {
		var table slots.Table
		table[fsm.SlotOf("g")] = slots.Custody{Move: move, Phase: phase}
		r.Slots = slots.Source{State: &table}
	})
}

func TestRegistryHandsOverSlots(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	ids, part := f.createTopic("t", 2), hosted.NewPart(nil, []uint32{fsm.SlotOf("g")})
	require.NoError(t, f.CommitOffsets(t.Context(), "other", Committer{}, []Offset{{PartitionID: ids[0]}}))
	others := restoreRegistry(t, f.registry.Items(nil))
	both := []Offset{{PartitionID: ids[0], Offset: 4}, {PartitionID: ids[1], Offset: 5}}
	require.NoError(t, f.commitAs("", -1, both...))
	f.send(ConsumerHeartbeat{MemberID: "a", Names: []string{"t"}})
	require.NoError(t, f.registry.AddPending(1, &PendingCommit{Commit: Commit{Group: "g", Offsets: both}}, nothingDropped))
	whole, items := restoreRegistry(t, f.registry.Items(nil)), f.registry.Items(part)

	f.registry.Release(part)
	require.Equal(t, others, f.registry)
	f.registry.Adopt(restoreRegistry(t, items), part, nothingDropped)
	require.Equal(t, whole, f.registry)

	full := NewRegistry()
	full.offsets = maxOffsets
	full.Adopt(restoreRegistry(t, f.registry.Items(part)), part, func(id uint64) bool { return id == ids[0] })
	require.Len(t, full.Offsets("g", nil), 1, "a limit does not apply, but a deleted topic does")
	require.Equal(t, map[uint64]bool{ids[1]: true}, full.Unstable("g"))
	require.Equal(t, []int{maxOffsets + 1, 1}, []int{full.offsets, full.pendingOffsets})
}

func TestGroupThatIsNotHeldNeverLooksEmpty(t *testing.T) {
	for _, phase := range []slots.Phase{slots.Leaving, slots.Arriving, slots.Gone} {
		f, ctx, errs := newKafkaFixture(t, fsm.FeatureLevel), t.Context(), make(map[string]error)
		f.setCustody(1, phase)
		member := classic.MemberRef{MemberID: "a", Generation: 1}
		_, errs["Offsets"] = f.Offsets(ctx, "g", nil)
		_, _, errs["FetchKafka"] = f.FetchKafka("g", Committer{})
		_, errs["Groups"] = f.Groups(ctx, []string{"other", "g"})
		_, errs["Positions"] = f.Positions("g")
		_, errs["Subscriptions"] = f.Subscriptions(ctx, "g")
		_, errs["ConsumerHeartbeat"] = f.tryHeartbeat(ConsumerHeartbeat{MemberID: "a", Epoch: 1})
		_, errs["PrepareTransactional"] = f.PrepareTransactional("g", member, nil)
		_, errs["Sync"] = f.Classic().Sync(ctx, "g", member, nil)
		errs["Heartbeat"] = f.Classic().Heartbeat("g", member)
		errs["RemoveMember"] = f.RemoveMember(ctx, "g", member)
		errs["CommitKafka"] = f.commitAs("a", 1)
		errs["DeleteOffsets"] = f.DeleteOffsets(ctx, "g", nil)
		for name, err := range errs {
			require.ErrorIs(t, err, slots.ErrMoved, "%s in the phase %s", name, phase)
		}
		_, err := f.Offsets(ctx, "other", nil)
		require.NoError(t, err)
	}
}

func TestListIsIncompleteWhileASlotArrives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newKafkaFixture(t, fsm.FeatureLevel)
		require.NoError(t, f.CommitOffsets(t.Context(), "other", Committer{}, []Offset{{PartitionID: f.createTopic("t", 1)[0]}}))
		for phase, want := range map[slots.Phase]error{slots.Leaving: nil, slots.Arriving: slots.ErrArriving} {
			f.setCustody(1, phase)
			groups, err := f.Groups(t.Context(), nil)
			require.ErrorIs(t, err, want)
			require.Len(t, groups, 1)
		}
	})
}

func TestSessionsStartOverAfterAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 45 * time.Second
		f := newKafkaFixture(t, fsm.FeatureLevel)
		f.createTopic("t", 1)
		f.send(ConsumerHeartbeat{MemberID: "a", Names: []string{"t"}})
		expiredAfter := func(d time.Duration) int {
			<-time.After(d)
			return len(f.sessions.expired(f.members(), time.Now()))
		}
		f.setCustody(1, slots.Leaving)
		require.Zero(t, expiredAfter(2*timeout), "the source must not remove members")
		f.setCustody(2, slots.Held)
		f.followMoves()
		require.Zero(t, expiredAfter(timeout+inheritedGrace))
		require.Equal(t, 1, expiredAfter(time.Millisecond))
	})
}

func TestMoveReleasesWaitingClassicMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, joined := newKafkaFixture(t, fsm.FeatureLevel), make(chan error)
		go func() {
			_, err := f.JoinClassic(t.Context(), &classic.Join{
				Group: "g", SessionTimeoutMs: 10_000, RebalanceTimeoutMs: 60_000, ProtocolType: "connect", Protocols: []classic.Protocol{{Name: "p"}},
			})
			joined <- err
		}()
		synctest.Wait()
		require.Len(t, f.Classic().Rebalancing(), 1)
		f.setCustody(2, slots.Held) // the slot has left and returned
		f.followMoves()
		require.ErrorIs(t, <-joined, classic.ErrNotCoordinator)
		require.Empty(t, f.Classic().Rebalancing())
	})
}
