package node

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/cluster/bootstrap"
)

func TestWipedNodeJoinsAlthoughItsClockIsBehind(t *testing.T) {
	t.Parallel()
	nodes := startThreeNodes(t, t.TempDir())
	nodes[0].waitHealed()
	nodes[0].stop()

	cfg := nodes[0].cfg
	cfg.Join = []string{nodes[1].cfg.GossipAddr}
	require.NoError(t, os.RemoveAll(cfg.DataDir))
	require.NoError(t, os.Mkdir(cfg.DataDir, 0o700))
	identity, err := json.Marshal(bootstrap.Identity{
		Version: 1, NodeID: cfg.NodeID, ClusterName: cfg.ClusterName, Incarnation: ulid.MustNew(1, nil).String(),
	})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(cfg.DataDir, "node.json"), identity, 0o600))

	var first *Node
	require.ErrorIs(t, startNode(t, cfg, func(n *Node) { first = n }).waitExit(), ErrRejoin)
	startNode(t, first.Successor().cfg).waitReady()
	nodes[1].waitHealed()
}
