package host

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard"
)

// addShard adds a starting shard and returns its number.
func addShard(t *testing.T, meta *brokertest.Metadata) uint32 {
	t.Helper()
	number := meta.View().NumShards()
	meta.MustApply(t, &metav1.Command{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{Level: fsm.FeatureLevel}}})
	meta.MustApply(t, &metav1.Command{Command: &metav1.Command_AddShard{AddShard: &metav1.AddShard{Shard: number}}})
	return number
}

func TestFilesOfRetiredShardsAreDeleted(t *testing.T) {
	meta := brokertest.NewMetadata(t)
	h := New(Config{NodeID: "n1", Metadata: meta, Dir: t.TempDir()})
	plain, cluttered, id := addShard(t, meta), addShard(t, meta), "n1/"+ulid.Make().String()
	unrelated := filepath.Join(h.shardDir(cluttered), "notes")
	for _, dir := range []string{h.dir(plain, id), h.dir(cluttered, id), unrelated} {
		require.NoError(t, os.MkdirAll(dir, 0o750))
	}
	for _, state := range []fsm.ShardState{fsm.ShardDraining, fsm.ShardRetired} {
		require.DirExists(t, h.dir(plain, id))
		meta.MustApply(t, fsm.ShardStateCommand(plain, state, 1))
		meta.MustApply(t, fsm.ShardStateCommand(cluttered, state, 1))
		h.discardRetired(meta.View())
	}
	require.NoDirExists(t, h.shardDir(plain))
	require.NoDirExists(t, h.dir(cluttered, id))
	require.DirExists(t, unrelated)
	require.True(t, h.discarded[cluttered], "unrelated files are no reason to retry")
}

func TestLogLimitsDependOnTheReplicasOfTheNode(t *testing.T) {
	meta := brokertest.NewMetadata(t)
	h := New(Config{NodeID: "n1", Metadata: meta, Settings: shard.Settings{LogMaxBytes: 4800, CheckpointBytes: 1000, LogRetainBytes: 150}})
	for meta.View().NumShards() < 12 {
		addShard(t, meta)
	}
	checkpointBytes, retainBytes := h.logLimits(meta.View())
	require.Equal(t, []int64{100, 100}, []int64{checkpointBytes, retainBytes}, "each of three nodes holds all shards")

	for _, id := range []string{"n4", "n5", "n6"} {
		meta.MustApply(t, &metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{
			NodeId: id, Incarnation: "i", MetadataReplicaId: id + "/m", RaftAddr: id + ":7000", FeatureLevel: fsm.FeatureLevel,
		}}})
	}
	checkpointBytes, retainBytes = h.logLimits(meta.View())
	require.Equal(t, []int64{200, 150}, []int64{checkpointBytes, retainBytes}, "each of six nodes holds half of them")
}
