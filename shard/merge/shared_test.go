package merge

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// moveToNewShard adds shard 1, moves a partition there, and returns the merger of that shard's leader.
func (f *fixture) moveToNewShard(id uint64) *Merger {
	f.t.Helper()
	f.propose(&metav1.Command{Command: &metav1.Command_AddShard{AddShard: &metav1.AddShard{Shard: 1}}})
	f.propose(fsm.ShardStateCommand(1, fsm.ShardActive, 0))
	f.propose(fsm.StartMoveCommand(fsm.Move{To: 1, Partitions: []uint64{id}}, rand.Uint64()))
	f.propose(&metav1.Command{Command: &metav1.Command_FinishMove{FinishMove: &metav1.FinishMove{Move: 1, TimeMs: time.Now().UnixMilli()}}})
	m := f.newMerger(defaultPolicy)
	m.cfg.LedShards = func() []uint32 { return []uint32{1} }
	return m
}

func TestObjectSharedByShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixtureAtLevel(t, defaultPolicy, fsm.FeatureLevelMoves)
		ids := f.createTopic("t", 3)
		name := f.upload(batches{ids[0]: sized(10, 1000), ids[1]: sized(30, 1000), ids[2]: sized(1, 10)})
		before := f.survey()
		other := f.moveToNewShard(ids[1])

		f.advance(2 * defaultPolicy.PurgeWithin)
		require.False(t, f.step(f.merger) || f.step(other), "a move alone must not cause a copy")
		shards := defaultPolicy.Survey(f.meta.View(), time.Now(), Scope{})
		require.Equal(t, 1, shards[0].Objects+shards[1].Objects)
		require.Zero(t, shards[0].DeadBytes+shards[1].DeadBytes)
		require.InDelta(t, before.LiveBytes, shards[0].LiveBytes+shards[1].LiveBytes, 1)
		require.Greater(t, shards[1].LiveBytes, 2*shards[0].LiveBytes)

		f.trim(ids[2], 1)
		f.advance(defaultPolicy.PurgeWithin)
		require.True(t, f.step(other), "both shards must leave an object with deleted records")
		require.False(t, f.step(other))
		f.drain()
		require.False(t, f.meta.View().ObjectListed(name))
		require.Len(t, f.stored(ids[0]), 10)
		require.Len(t, f.stored(ids[1]), 30)
	})
}

func TestCompactionContinuesOnNewShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixtureAtLevel(t, defaultPolicy, fsm.FeatureLevelMoves)
		id := f.createTopic("t", 1, "cleanup.policy", "compact", "max.compaction.lag.ms", "60000")[0]
		f.upload(batches{id: keyed("a=1", "a=2", "b=1")})
		f.advance(time.Hour)
		require.NoError(t, f.merger.startPass(0, f.merger.survey(f.meta.View())[0].dueCompactions()))
		require.Len(t, f.merger.pass.queue, 1)

		other := f.moveToNewShard(id)
		f.drain()
		require.Zero(t, f.bucket.puts, "the former shard must stop")
		require.True(t, f.step(other))
		require.Equal(t, []string{"1:a=2", "2:b=1"}, f.contents(id))
	})
}
