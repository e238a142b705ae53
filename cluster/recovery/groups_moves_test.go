package recovery

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
)

const (
	held     = metav1.ShardPhase_SHARD_PHASE_UNSPECIFIED
	leaving  = metav1.ShardPhase_SHARD_PHASE_LEAVING
	arriving = metav1.ShardPhase_SHARD_PHASE_ARRIVING
	gone     = metav1.ShardPhase_SHARD_PHASE_GONE
)

// slotState is what a shard has of the group "g", which starts in shard 0. An offset of 0 stands for none.
type slotState struct {
	move   uint64
	phase  metav1.ShardPhase
	offset int64
}

func parseSlotState(_ uint32, data []byte) (items []*metav1.ShardSnapshotItem, err error) {
	var s slotState
	if _, err := fmt.Sscan(string(data), &s.move, &s.phase, &s.offset); err != nil {
		return nil, errors.New("corrupt")
	}
	if s.offset > 0 {
		items = append(items, &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_GroupOffset{GroupOffset: &metav1.ShardGroupOffset{Group: "g", Offset: s.offset}}})
	}
	if s.move > 0 {
		slot := &metav1.ShardSlot{Slot: fsm.SlotOf("g"), Custody: &metav1.ShardCustody{Move: s.move, Phase: s.phase}}
		items = append(items, &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_Slot{Slot: slot}})
	}
	return items, nil
}

// backedUpSlot writes backups of the group "g". They are old enough to be pruned at once.
type backedUpSlot struct {
	*GroupBackups
	t      *testing.T
	bucket *object.Memory
	m      *fakeMetadata
	index  uint64
}

func newBackedUpSlot(t *testing.T) *backedUpSlot {
	t.Helper()
	b := object.NewMemory()
	return &backedUpSlot{GroupBackups: &GroupBackups{Bucket: b, Grace: -1 << 60}, t: t, bucket: b, m: newFakeMetadata(t)}
}

// save writes a backup and prunes the old ones, as a shard does.
func (b *backedUpSlot) save(shard uint32, s slotState) {
	b.t.Helper()
	b.index++
	view := b.m.View()
	require.NoError(b.t, b.Save(b.t.Context(), "C", shard, view.RecoveryID(), b.index, fmt.Append(nil, s.move, int32(s.phase), s.offset)))
	needed, err := b.HasNewest(b.t.Context(), view, shard, []uint32{fsm.SlotOf("g")}, parseSlotState)
	require.NoError(b.t, err)
	if !needed || s.phase == held || s.phase == leaving {
		require.NoError(b.t, b.Prune(b.t.Context(), view, shard, b.index))
	}
}

func (b *backedUpSlot) startEpoch() {
	b.t.Helper()
	b.m.checkpoint(b.bucket)
	require.NoError(b.t, mustPlan(b.t, b.bucket).Execute(b.t.Context(), b.bucket))
	b.m = claimRecovery(b.t, b.bucket, "n1")
}

func (b *backedUpSlot) load(view *fsm.View) int64 {
	b.t.Helper()
	saved, err := b.Load(b.t.Context(), view, []uint32{fsm.SlotOf("g")}, parseSlotState)
	require.NoError(b.t, err)
	if len(saved) == 0 {
		return 0
	}
	return saved[0].Offsets[0].GetGroupOffset().GetOffset()
}

func (b *backedUpSlot) count(shard uint32) int {
	all, err := listBackups(b.t.Context(), b.bucket, groupsPrefix("C", shard))
	require.NoError(b.t, err)
	return len(all)
}

// The slot moves between four shards, of which the metadata knows two. Shards save at any step of a move, and each
// learns of the outcome on its own.
func TestLoadFindsTheNewestOffsetsAtEveryStepOfAMove(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rnd, b := rand.New(rand.NewPCG(seed, 0)), newBackedUpSlot(t)
	b.m.checkpoint(b.bucket)
	recovered := mustPlan(t, b.bucket).View
	var shards [4]slotState
	var owner uint32
	var newest int64
	set := func(shard uint32, s slotState) {
		shards[shard] = s
		for range rnd.IntN(4) {
			saver := rnd.Uint32N(4)
			b.save(saver, shards[saver])
			newest = max(newest, shards[saver].offset)
			require.Equal(t, newest, b.load(recovered))
		}
	}
	for move, offset := uint64(1), int64(0); move <= 40; move++ {
		offset++
		set(owner, slotState{shards[owner].move, held, offset})
		from, to := owner, (owner+1+rnd.Uint32N(3))%4
		set(to, slotState{move, arriving, 0})
		if rnd.IntN(5) == 0 { // canceled before the fence
			set(to, slotState{move, gone, 0})
			continue
		}
		set(from, slotState{move, leaving, offset})
		loser := from
		if owner = to; rnd.IntN(4) == 0 {
			owner, loser = from, to
		}
		if rnd.IntN(2) == 0 {
			set(loser, slotState{move, gone, 0})
		}
		offset++
		set(owner, slotState{move, held, offset})
		set(loser, slotState{move, gone, 0})
	}
	b.save(owner, shards[owner])
	for shard := range uint32(4) {
		b.save(shard, shards[shard])
		require.LessOrEqual(t, b.count(shard), minBackups)
	}
}

func TestBackupsOfAnEarlierEpochAreKeptUntilAllShardsAreRestored(t *testing.T) {
	b := newBackedUpSlot(t)
	b.save(0, slotState{offset: 3})
	b.save(1, slotState{1, held, 9}) // the metadata backup misses this move
	b.startEpoch()
	for range 5 {
		b.save(1, slotState{})
	}
	require.Equal(t, 6, b.count(1))
	b.startEpoch() // shard 0 never had a leader
	require.EqualValues(t, 9, b.load(b.m.View()))
	b.save(0, slotState{offset: 9})
	b.save(1, slotState{})
	require.Equal(t, minBackups, b.count(1))
}

func TestRetiredShardDoesNotBringBackDeletedOffsets(t *testing.T) {
	b := newBackedUpSlot(t)
	b.save(7, slotState{1, held, 9})
	b.startEpoch()
	require.EqualValues(t, 9, b.load(b.m.View()))
	b.save(0, slotState{})
	b.startEpoch()
	require.Zero(t, b.load(b.m.View()))
}

func TestLoadReadsOnlyTheNewestBackupsOfSettledSlots(t *testing.T) {
	b := newBackedUpSlot(t)
	for range minBackups {
		b.save(0, slotState{1, gone, 0})
		b.save(1, slotState{1, held, 9})
	}
	b.startEpoch()
	reads := make(map[string]bool)
	b.bucket.Before = func(_ context.Context, _, name string) error {
		if strings.Contains(name, "/groups/") && strings.HasSuffix(name, metaSuffix) {
			reads[name] = true
		}
		return nil
	}
	require.EqualValues(t, 9, b.load(b.m.View()))
	require.Len(t, reads, 2)
}

func TestBackupsOfARetiredShardAreDeleted(t *testing.T) {
	b := newBackedUpSlot(t)
	b.m.apply(&metav1.Command{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{Level: fsm.FeatureLevelMoves}}})
	b.m.apply(&metav1.Command{Command: &metav1.Command_AddShard{AddShard: &metav1.AddShard{Shard: 2}}})
	b.m.apply(fsm.ShardStateCommand(2, fsm.ShardDraining, 0))
	b.save(2, slotState{2, leaving, 8})
	b.save(0, slotState{2, held, 9})
	require.Equal(t, 1, b.count(2), "the shard is only draining")

	b.m.apply(fsm.ShardStateCommand(2, fsm.ShardRetired, 1))
	b.Grace = time.Hour
	b.save(0, slotState{2, held, 9})
	require.Equal(t, 1, b.count(2), "the backup is recent")
	b.Grace = -time.Hour
	b.save(0, slotState{2, held, 9})
	require.Zero(t, b.count(2))
	b.startEpoch()
	require.EqualValues(t, 9, b.load(b.m.View()))
}
