package fsm

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// newLostMovingCluster returns a cluster of three shards that allows moves.
func newLostMovingCluster(t *testing.T) *lostCluster {
	t.Helper()
	p := newLostCluster(t)
	p.mustApply(setLevel(FeatureLevelMoves))
	return p
}

func (p *lostCluster) grow(state ShardState) uint32 {
	p.tb.Helper()
	number := p.state.View().NumShards()
	p.mustApply(&metav1.Command{Command: &metav1.Command_AddShard{AddShard: &metav1.AddShard{Shard: number}}})
	if state != ShardStarting {
		p.mustApply(ShardStateCommand(number, state, 0))
	}
	return number
}

func (p *lostCluster) move(mv Move) {
	p.tb.Helper()
	p.mustApply(StartMoveCommand(mv, rand.Uint64()))
	p.mustApply(&metav1.Command{Command: &metav1.Command_FinishMove{FinishMove: &metav1.FinishMove{Move: p.state.View().LastMoveID(), FromTerm: 9, ToTerm: 2}}})
}

func (p *lostCluster) movePartition(topic string, number int, to uint32) {
	p.tb.Helper()
	part := partitionOf(p.tb, p.state.View(), topic, number)
	p.move(Move{From: part.Shard, To: to, Partitions: []uint64{part.ID}})
}

func TestRecoverKeepsTheLayoutOfTheBackup(t *testing.T) {
	p := newLostMovingCluster(t)
	added, starting := p.grow(ShardActive), p.grow(ShardStarting)
	p.mustApply(ShardStateCommand(1, ShardDraining, 0))
	p.move(Move{From: 1, To: added, Slots: p.state.View().SlotsOf(1)})
	p.mustApply(ShardStateCommand(1, ShardRetired, 7))
	p.create("orders", 1)
	orders := partitionOf(t, p.state.View(), "orders", 0)
	p.mustApply(ShardStateCommand(0, ShardDraining, 0))
	p.mustApply(StartMoveCommand(Move{From: 0, To: 2, Slots: []uint32{0}}, rand.Uint64()))
	p.mustApply(&metav1.Command{Command: &metav1.Command_PinPartitions{PinPartitions: &metav1.PinPartitions{PartitionIds: []uint64{orders.ID}, Pinned: true}}})
	base := *p.state.View()
	base.scaling = Scaling{AutoShards: true, ShardTarget: 3, Balance: BalanceOn, ShrinkTo: "n1"}

	v, _ := p.runRecovery(&base)
	require.Equal(t, []uint32{2, added, starting}, v.ShardsIn(ShardActive))
	require.Equal(t, []uint32{0}, v.ShardsIn(ShardDraining))
	require.Equal(t, []uint32{1}, v.ShardsIn(ShardRetired))
	require.Equal(t, base.layout.slots, v.layout.slots)
	require.Empty(t, v.OpenMoves())
	require.Greater(t, v.LastMoveID(), base.LastMoveID()+1000)
	require.Equal(t, Scaling{AutoShards: true, ShardTarget: 3, Balance: BalanceOn}, v.Scaling())
	require.True(t, partitionOf(t, v, "orders", 0).Pinned)
	require.Equal(t, ShardStarting, base.ShardState(starting), "the backup must not be modified")
}

func TestRecoverFindsUploadsOfShardsThatTheBackupLacks(t *testing.T) {
	p := newLostMovingCluster(t)
	p.create("orders", 1)
	p.upload("C/00/1/a.seg", "orders", 0, 0, 10)
	base := p.state.View()
	added := p.grow(ShardActive)
	p.put("C/00/1/b.seg", "orders", 0, 10, 14) // The move overtook this upload, so the destination repeats it.
	p.movePartition("orders", 0, added)
	p.upload("C/00/3/c.seg", "orders", 0, 10, 20)
	p.create("late", 4)
	for number := range 4 {
		p.upload("C/00/3/late"+string(rune('a'+number))+".seg", "late", number, 0, 5)
	}
	lost := p.state.View()

	v, report := p.runRecovery(base)
	require.Empty(t, report.Skipped)
	require.Equal(t, int64(40), report.Records())
	orders := partitionOf(t, v, "orders", 0)
	require.Equal(t, []string{"C/00/1/a.seg", "C/00/3/c.seg"}, objectsOf(orders.Segments))
	require.Greater(t, v.LeaderEpoch(orders, 1), lost.LeaderEpoch(partitionOf(t, lost, "orders", 0), 2))
}

func TestRecoverPlacesNothingOnARetiredShard(t *testing.T) {
	p := newLostMovingCluster(t)
	p.mustApply(ShardStateCommand(1, ShardDraining, 0))
	p.move(Move{From: 1, To: 0, Slots: p.state.View().SlotsOf(1)})
	p.mustApply(ShardStateCommand(1, ShardRetired, 7))
	base := p.state.View()
	p.create("late", 6)
	p.put("C/00/1/a.seg", "late", 5, 0, 5)
	p.objects[0].Footer.Shard = 1

	v, report := p.runRecovery(base)
	require.Equal(t, int64(5), report.Records())
	require.Zero(t, v.ShardPartitions(1))
}

func TestRecoverKeepsTheEpochsOfDeletedTopics(t *testing.T) {
	p := newLostMovingCluster(t)
	p.create("orders", 1)
	p.movePartition("orders", 0, (partitionOf(t, p.state.View(), "orders", 0).Shard+1)%3)
	moved := partitionOf(t, p.state.View(), "orders", 0)
	p.delete("orders")

	v, _ := p.runRecovery(p.state.View())
	require.Equal(t, []home{{moved.Shard, moved.epochOffset + recoveryEpochGap}}, v.placements.shards("orders"))
}
