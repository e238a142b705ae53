package fsm

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func addShardCommand(number uint32) *metav1.Command {
	return &metav1.Command{Command: &metav1.Command_AddShard{AddShard: &metav1.AddShard{Shard: number}}}
}

func finishMoveCommand(id, fromTerm, toTerm uint64) *metav1.Command {
	return &metav1.Command{Command: &metav1.Command_FinishMove{FinishMove: &metav1.FinishMove{Move: id, FromTerm: fromTerm, ToTerm: toTerm, TimeMs: 9}}}
}

// movable returns two shards and the topic "t", whose partition ids 1 and 3 are in shard 1, and 2 and 4 in shard 0.
func movable(t *testing.T) *machine {
	t.Helper()
	return newMachine(t, initCluster(2), setLevel(FeatureLevelMoves), createTopic(1, "t", 4, nil))
}

func (m *machine) requireRejected(cmd *metav1.Command, why reason.Reason, message string) {
	m.tb.Helper()
	r := m.apply(cmd).GetRejection()
	require.Equal(m.tb, why, reason.Reason(r.GetReason()))
	require.Contains(m.tb, r.GetMessage(), message)
}

func (m *machine) shardOf(id uint64) uint32 {
	m.tb.Helper()
	p, ok := m.state.View().Partition(id)
	require.True(m.tb, ok)
	return p.Shard
}

func TestGroupsStayWhenAShardIsAdded(t *testing.T) {
	m := newMachine(t, initCluster(6))
	m.requireRejected(addShardCommand(6), reason.FeatureLevelTooLow, "feature level 12")
	before := m.state.View()
	m.mustApply(setLevel(FeatureLevelMoves))
	m.mustApply(addShardCommand(6))
	m.mustApply(addShardCommand(6))
	m.mustApply(ShardStateCommand(6, ShardActive, 0))
	require.EqualValues(t, 7, m.state.View().NumShards())
	for i := range 500 {
		name := fmt.Sprint("group-", i)
		for _, view := range []*View{before, m.state.View()} {
			got, _ := view.GroupShard(name)
			require.Equal(t, SlotOf(name)%6, got)
		}
	}
}

func TestNewTopicsStartAtTheEmptiestActiveShard(t *testing.T) {
	m := movable(t)
	m.mustApply(addShardCommand(2))
	m.mustApply(createTopic(2, "while-starting", 2, nil))
	require.Zero(t, m.state.View().ShardPartitions(2))
	m.mustApply(ShardStateCommand(2, ShardActive, 0))
	m.mustApply(createTopic(3, "u", 4, nil))
	require.Equal(t, []uint32{2, 1, 0, 2}, []uint32{m.shardOf(7), m.shardOf(8), m.shardOf(9), m.shardOf(10)})
}

func TestOnlyOneCommandClosesAMove(t *testing.T) {
	m := movable(t)
	start := StartMoveCommand(Move{From: 1, To: 0, Partitions: []uint64{1}, Slots: []uint32{1}}, rand.Uint64())
	require.EqualValues(t, 1, m.apply(start).GetMove())
	m.mustApply(CancelMoveCommand(1, "too slow", 5))
	m.requireRejected(finishMoveCommand(1, 1, 1), reason.CannotMove, "was canceled: too slow")
	require.EqualValues(t, 1, m.shardOf(1))
	require.EqualValues(t, 1, m.apply(start).GetMove(), "a retry must not open another move")
	require.Empty(t, m.state.View().OpenMoves())

	m.mustApply(StartMoveCommand(Move{From: 1, To: 0, Partitions: []uint64{1}, Slots: []uint32{1}}, rand.Uint64()))
	require.False(t, m.state.View().MoveClosed(2))
	require.False(t, m.state.View().MoveClosed(3))
	m.mustApply(finishMoveCommand(2, 1, 1))
	m.mustApply(finishMoveCommand(2, 1, 1))
	m.requireRejected(CancelMoveCommand(2, "too slow", 5), reason.CannotMove, "has already finished")
	require.True(t, m.state.View().MoveClosed(2))
	require.EqualValues(t, 0, m.shardOf(1))
	require.Contains(t, m.state.View().SlotsOf(0), uint32(1))
	require.Equal(t, []metav1.SegmentOutcome{metav1.SegmentOutcome_SEGMENT_OUTCOME_NO_PARTITION}, m.apply(commit("late", 1, segment(1, 0, 5))).GetSegments())
}

func TestInvalidMovesAreRejected(t *testing.T) {
	m := movable(t)
	m.mustApply(addShardCommand(2))
	m.mustApply(addShardCommand(3))
	m.mustApply(ShardStateCommand(3, ShardDraining, 0))
	m.mustApply(StartMoveCommand(Move{From: 1, To: 0, Partitions: []uint64{3}, Slots: []uint32{3}}, rand.Uint64()))
	for message, mv := range map[string]Move{
		"shard 9 does not exist":        {From: 1, To: 9, Partitions: []uint64{1}},
		"shard 2 is still starting":     {From: 1, To: 2, Partitions: []uint64{1}},
		"shard 3 is draining":           {From: 1, To: 3, Partitions: []uint64{1}},
		"must differ":                   {From: 1, To: 1, Partitions: []uint64{1}},
		"needs a slot or a partition":   {From: 1, To: 0},
		"partition id 9 does not exist": {From: 1, To: 0, Partitions: []uint64{9}},
		"is in shard 0, not in shard 1": {From: 1, To: 0, Partitions: []uint64{1, 2}},
		"of topic t is already moving":  {From: 1, To: 0, Partitions: []uint64{1, 3}},
		"slot 3 is already moving":      {From: 1, To: 0, Slots: []uint32{3}},
		"slot 64 is not in shard 1":     {From: 1, To: 0, Slots: []uint32{64}},
	} {
		require.Contains(t, m.apply(StartMoveCommand(mv, rand.Uint64())).GetRejection().GetMessage(), message)
	}
}

func TestDeletingATopicEndsItsMoves(t *testing.T) {
	m := movable(t)
	m.mustApply(createTopic(2, "u", 2, nil))
	m.mustApply(StartMoveCommand(Move{From: 1, To: 0, Partitions: []uint64{1}}, rand.Uint64()))
	m.mustApply(StartMoveCommand(Move{From: 1, To: 0, Partitions: []uint64{3, 5}}, rand.Uint64()))
	m.mustApply(deleteTopic(1, "t"))
	m.requireRejected(finishMoveCommand(1, 1, 1), reason.CannotMove, "the topic was deleted")
	require.Len(t, m.state.View().OpenMoves(), 1)
	m.mustApply(finishMoveCommand(2, 1, 1))
	require.Equal(t, 2, m.state.View().ShardPartitions(0))
}

// The terms of two shards are unrelated, and a client remembers the epoch of a topic name even after a deletion.
func TestLeaderEpochRisesWithMovesAndRetirement(t *testing.T) {
	m := movable(t)
	epoch := func(term uint64) int32 {
		id, _ := m.state.View().PartitionID("t", 0)
		p, _ := m.state.View().Partition(id)
		return m.state.View().LeaderEpoch(p, term)
	}
	stale := epoch(5000 + 100) // a node that has not seen the move may report later terms of the source
	m.mustApply(addShardCommand(2))
	m.mustApply(ShardStateCommand(2, ShardActive, 0))
	m.mustApply(StartMoveCommand(Move{From: 1, To: 2, Partitions: []uint64{1}}, rand.Uint64()))
	m.mustApply(finishMoveCommand(1, 5000, 2))
	require.Greater(t, epoch(2), stale)

	last := epoch(7000)
	m.mustApply(deleteTopic(1, "t"))
	m.mustApply(createTopic(2, "t", 1, nil))
	require.Equal(t, last, epoch(7000))
	m.mustApply(ShardStateCommand(2, ShardDraining, 0))
	m.requireRejected(ShardStateCommand(2, ShardRetired, 0), reason.CannotMove, "no longer starting")
	m.requireRejected(ShardStateCommand(2, ShardRetired, 7000), reason.CannotMove, "still has 1 partitions")
	m.mustApply(deleteTopic(2, "t"))
	m.mustApply(ShardStateCommand(2, ShardRetired, 7000))
	m.mustApply(createTopic(3, "t", 1, nil))
	require.Greater(t, epoch(1), last)
}

func TestRetiredShardStaysRetired(t *testing.T) {
	m := movable(t)
	m.mustApply(deleteTopic(1, "t"))
	m.mustApply(addShardCommand(2))
	m.mustApply(purgeTopic(1, 0))
	m.mustApply(purgeTopic(1, 1))
	require.Equal(t, []uint32{2}, m.state.View().DeletedTopics()[0].PendingShards)
	m.mustApply(ShardStateCommand(2, ShardDraining, 0))
	m.mustApply(ShardStateCommand(2, ShardRetired, 1))
	require.Empty(t, m.state.View().DeletedTopics())
	m.requireRejected(ShardStateCommand(2, ShardActive, 0), reason.ShardNotFound, "shard 2")
	m.requireRejected(createShard(2, "n1/r"), reason.ShardNotFound, "shard 2")
	m.mustApply(ShardStateCommand(1, ShardDraining, 0))
	m.requireRejected(ShardStateCommand(1, ShardRetired, 1), reason.CannotMove, "32 slots")
	m.requireRejected(ShardStateCommand(0, ShardDraining, 0), reason.CannotMove, "only active shard")
	require.Equal(t, []uint32{0, 1}, m.state.View().ShardNumbers())
}

func drawMoveCommand(t *rapid.T, v *View) *metav1.Command {
	shard := func() uint32 { return rapid.Uint32Range(0, v.NumShards()).Draw(t, "shard") }
	move := func() uint64 { return v.LastMoveID() - rapid.Uint64Range(0, 2).Draw(t, "move") }
	topic := rapid.ByteRange(1, 4).Draw(t, "topic")
	switch rapid.IntRange(0, 9).Draw(t, "kind") {
	case 0:
		return addShardCommand(shard())
	case 1, 2:
		return ShardStateCommand(shard(), ShardState(rapid.Int32Range(1, 4).Draw(t, "state")), 7)
	case 3:
		return createTopic(topic, fmt.Sprint("t", topic%2), 3, nil)
	case 4:
		return deleteTopic(topic, fmt.Sprint("t", topic%2))
	case 5, 6:
		mv := Move{From: shard(), To: shard()}
		if rapid.Bool().Draw(t, "slots") {
			mv.Slots = v.SlotsOf(mv.From)
		}
		for id := range v.nextPartition {
			if p, ok := v.Partition(id); ok && p.Shard == mv.From && rapid.Bool().Draw(t, "moves") {
				mv.Partitions = append(mv.Partitions, id)
			}
		}
		return StartMoveCommand(mv, rand.Uint64())
	case 7:
		return CancelMoveCommand(move(), "canceled", 3)
	default:
		return finishMoveCommand(move(), 9, 2)
	}
}

// After every command of a random history, the invariants hold, earlier views are unchanged, and a state that was
// restored from a snapshot stays identical to the original.
func TestMoveProperties(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		original, restored := movable(t).state, movable(t).state
		restoreAt := rapid.Uint64Range(0, 40).Draw(rt, "restore")
		first := original.View()
		firstBytes := snapshotOf(rt, first)
		for i := range uint64(50) {
			cmd := drawMoveCommand(rt, original.View())
			for _, s := range []*State{original, restored} {
				_, err := s.Apply(10+i, cmd)
				require.NoError(rt, err)
				require.NoError(rt, s.View().Check(), "%v", cmd)
			}
			if i == restoreAt {
				require.NoError(rt, restored.Restore(bytes.NewReader(snapshotOf(rt, original.View()))))
			}
		}
		require.Equal(rt, snapshotOf(rt, original.View()), snapshotOf(rt, restored.View()))
		require.Equal(rt, firstBytes, snapshotOf(rt, first))
	})
}
