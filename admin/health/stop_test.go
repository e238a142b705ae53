package health_test

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/admin/health"
	"github.com/streamhouse/streamhouse/client"
)

// awaitStop runs AwaitStop for a node with a timeout of one minute.
func awaitStop(ctx context.Context, node string, status func() client.Cluster) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return health.AwaitStop(ctx, func(ctx context.Context) (client.Cluster, error) {
		c := status()
		c.AskedNode = node
		return c, ctx.Err()
	}, func(string) {})
}

func TestAwaitStop(t *testing.T) {
	noLeaders := func(c *client.Cluster) { c.MetadataLeader, c.Shards[0].Leader, c.Shards[1].Leader = "", "", "" }
	unlisted := func(c *client.Cluster) { c.Nodes, c.Outdated = c.Nodes[1:], true }
	decommissioning := func(c *client.Cluster) { c.Nodes[0].State, c.Outdated = client.NodeDecommissioning, true }
	for name, tc := range map[string]struct {
		cluster             client.Cluster
		wantReason, wantErr string
	}{
		"healthy":                           {cluster: cluster(), wantReason: "no Raft group needs it"},
		"the node itself is lagging":        {cluster: cluster(withApplied(1, 0, 5)), wantReason: "no Raft group needs it"},
		"shards are starting":               {cluster: cluster(withStartingShards), wantReason: "no Raft group needs it"},
		"one node":                          {cluster: cluster(keepNodes(1)), wantReason: "fewer than 3 nodes"},
		"two nodes":                         {cluster: cluster(keepNodes(2)), wantReason: "fewer than 3 nodes"},
		"removed":                           {cluster: cluster(unlisted, withRole(0, 0, "wished"), withRole(1, 0, "wished")), wantReason: "not a member"},
		"stale metadata":                    {cluster: cluster(unlisted), wantErr: "lost contact with the metadata group"},
		"removed while partitioned":         {cluster: cluster(decommissioning, withRole(0, 0, "wished"), withRole(1, 0, "wished")), wantReason: "not a member"},
		"decommissioning but still a voter": {cluster: cluster(decommissioning, withRole(0, 0, "wished")), wantErr: "lost contact with the metadata group"},
		"not bootstrapped":                  {cluster: client.Cluster{Standing: client.Standing{Founding: &client.Founding{}}}, wantReason: "not joined a cluster yet"},
		"all other nodes are down":          {cluster: cluster(nodeDown(1), nodeDown(2), noLeaders), wantReason: "cannot reach any other node"},
		"another node is lagging":           {cluster: cluster(withApplied(1, 2, 5)), wantErr: ": shard 1 would lose quorum"},
		"another node is down":              {cluster: cluster(nodeDown(2)), wantErr: "the metadata group and shards 0"},
		"in an election":                    {cluster: cluster(nodeDown(2), noLeaders), wantErr: "the metadata group and shards 0"},
		"the node itself is sick":           {cluster: cluster(withFrozenDisk(0), func(c *client.Cluster) { c.Outdated = true }), wantReason: "no Raft group needs it"},
		"another node is sick":              {cluster: cluster(withFrozenDisk(2)), wantErr: "the metadata group and shards 0"},
		"sick while another node is down":   {cluster: cluster(withFrozenDisk(0), nodeDown(2)), wantErr: "the metadata group and shards 0"},
		"just started":                      {wantErr: "lost contact with the metadata group"},
		"outdated":                          {cluster: cluster(func(c *client.Cluster) { c.Outdated = true }), wantErr: "lost contact with the metadata group"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				gotReason, err := awaitStop(t.Context(), "n1", func() client.Cluster { return tc.cluster })
				if tc.wantErr != "" {
					require.ErrorContains(t, err, tc.wantErr)
					return
				}
				require.NoError(t, err)
				require.Contains(t, gotReason, tc.wantReason)
			})
		})
	}
}

func TestAwaitStopFailsOnUnresponsiveNode(t *testing.T) {
	_, err := health.AwaitStop(t.Context(), func(context.Context) (client.Cluster, error) { return client.Cluster{}, io.EOF }, nil)
	require.ErrorIs(t, err, io.EOF)
}

// Under load, no follower ever reaches the latest commit index. AwaitStop must still succeed.
func TestAwaitStopUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		index := uint64(10)
		_, err := awaitStop(t.Context(), "n1", func() client.Cluster {
			index += 10
			return cluster(withApplied(0, 1, index-1), withApplied(0, 2, index-1), func(c *client.Cluster) { c.Shards[0].CommitIndex = index })
		})
		require.NoError(t, err)
	})
}

// If two nodes check at about the same time, only one may stop, even though its shutdown takes a while to become
// visible.
func TestAwaitStopWithConcurrentNodes(t *testing.T) {
	const step = 700 * time.Millisecond
	for n := range time.Duration(25 * 25) {
		startDelays := []time.Duration{n / 25 * step, n % 25 * step}
		synctest.Test(t, func(t *testing.T) {
			var stopped [2]atomic.Bool
			var wg sync.WaitGroup
			for i, node := range []string{"n1", "n2"} {
				wg.Go(func() {
					<-time.After(startDelays[i])
					_, err := awaitStop(t.Context(), node, func() client.Cluster {
						if stopped[1-i].Load() {
							return cluster(nodeDown(1 - i))
						}
						return cluster()
					})
					<-time.After(1900 * time.Millisecond)
					stopped[i].Store(err == nil)
				})
			}
			wg.Wait()
			require.NotEqual(t, stopped[0].Load(), stopped[1].Load(), "the checks start after %v", startDelays)
		})
	}
}
