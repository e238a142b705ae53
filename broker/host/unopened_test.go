package host

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/cluster/metadata"
)

func TestReplicaProblemNamesTheShardsAndTheFile(t *testing.T) {
	h := New(Config{NodeID: "n1", Metadata: brokertest.NewMetadata(t), Dir: t.TempDir()})
	require.Empty(t, h.ReplicaProblem())
	for number := range uint32(2) { // Unlike a missing permission, a file in place of a directory also stops root.
		require.NoError(t, os.WriteFile(h.shardDir(number), nil, 0o600))
	}
	h.reconcile(t.Context())
	require.Contains(t, h.ReplicaProblem(), "shards 0-1; in shard 0: stat "+h.shardDir(0))

	h.noteUnopened(map[uint32]error{0: metadata.ErrNoLeader})
	require.Empty(t, h.ReplicaProblem())
}
