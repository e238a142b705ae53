package integration_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// nodeStatus returns a node's entry in the cluster status, or nil if the node is not a member.
func nodeStatus(st *streamhousev1.GetClusterStatusResponse, id string) *streamhousev1.NodeStatus {
	for _, n := range st.GetNodes() {
		if n.GetNodeId() == id {
			return n
		}
	}
	return nil
}

// retryAdmin runs an administrative request, retrying while there is no leader.
func retryAdmin(t *testing.T, c *harness.Cluster, f func(ctx context.Context, cl *harness.Client) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := harness.Retry(ctx, c.Clients(), f); err != nil {
		t.Fatal(harness.Describe(err))
	}
}

func drain(t *testing.T, c *harness.Cluster, n *harness.Node) {
	t.Helper()
	retryAdmin(t, c, func(ctx context.Context, cl *harness.Client) error {
		_, err := cl.DrainNode(ctx, &streamhousev1.DrainNodeRequest{NodeId: n.ID})
		return err
	})
}

func undrain(t *testing.T, c *harness.Cluster, n *harness.Node) {
	t.Helper()
	retryAdmin(t, c, func(ctx context.Context, cl *harness.Client) error {
		_, err := cl.UndrainNode(ctx, &streamhousev1.UndrainNodeRequest{NodeId: n.ID})
		return err
	})
}

// waitNodeEmpty waits until a node has no replicas and leads no shards.
func waitNodeEmpty(t *testing.T, c *harness.Cluster, n *harness.Node) {
	t.Helper()
	waitStatus(t, c, n.ID+" is empty", func(st *streamhousev1.GetClusterStatusResponse) error {
		if s := nodeStatus(st, n.ID); s.GetReplicas()+s.GetLeaders() > 0 {
			return fmt.Errorf("the node has %d replicas and leads %d shards", s.GetReplicas(), s.GetLeaders())
		}
		return nil
	})
}

// A fourth node joins under load and receives replicas. It is then drained, undrained and decommissioned.
func TestJoinDrainAndDecommission(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(map[string]string{"shards": "4"})})
	c.CreateTopic("orders", 8, nil)
	ledger := harness.NewLedger("orders")
	p := c.StartProducer(ledger, harness.ProducerConfig{Name: "p", Partitions: 8, Interval: 30 * time.Millisecond})
	ledger.WaitAcked(t, 300, syncTimeout)

	n := c.Add()
	n.Start()
	waitStatus(t, c, "the fourth node gets replicas", func(st *streamhousev1.GetClusterStatusResponse) error {
		if s := nodeStatus(st, n.ID); s.GetReplicas() == 0 {
			return fmt.Errorf("the node has no replicas: %v", s)
		}
		return nil
	})
	t.Logf("in sync after %v", c.WaitInSync(syncTimeout))
	ledger.WaitAcked(t, 300, syncTimeout)

	drain(t, c, n)
	waitNodeEmpty(t, c, n)
	harness.Eventually(t, 10*time.Second, "a drained node is not ready", n.CheckNotReady)
	ledger.WaitAcked(t, 300, syncTimeout)

	undrain(t, c, n)
	harness.Eventually(t, 10*time.Second, "the node is ready again", n.CheckReady)

	retryAdmin(t, c, func(ctx context.Context, cl *harness.Client) error {
		_, err := cl.DecommissionNode(ctx, &streamhousev1.DecommissionNodeRequest{NodeId: n.ID})
		return err
	})
	requireClientsLeave(t, c, n)
	waitNodeRemoved(t, c, n)
	n.Start()
	harness.Eventually(t, 30*time.Second, "the removed node cannot rejoin", func(context.Context) error {
		if n.Running() || !strings.Contains(n.Logs(), "was removed from the cluster") {
			return fmt.Errorf("running: %v", n.Running())
		}
		return nil
	})
	ledger.WaitAcked(t, 300, syncTimeout)
	p.Stop(t)
	t.Logf("%d acknowledged, %d retries", ledger.Acked(), p.Retries())
	ledger.Verify(t, c.Nodes[:3]...)

	t.Run("a node cannot be removed if no other node can take its replicas", func(t *testing.T) {
		_, err := c.Nodes[0].DecommissionNode(callContext(t), &streamhousev1.DecommissionNodeRequest{NodeId: "n2"})
		require.True(t, harness.IsCode(err, codes.FailedPrecondition, "CANNOT_PLACE_REPLICAS"), harness.Describe(err))
		_, err = c.Nodes[0].DrainNode(callContext(t), &streamhousev1.DrainNodeRequest{NodeId: "n2"})
		require.True(t, harness.IsCode(err, codes.FailedPrecondition, "CANNOT_PLACE_REPLICAS"), harness.Describe(err))
	})
}

// requireClientsLeave checks that clients that start at a decommissioned node see later changes, although that node keeps
// running with its last metadata.
func requireClientsLeave(t *testing.T, c *harness.Cluster, removed *harness.Node) {
	t.Helper()
	waitStatus(t, c, "the node has lost the metadata group", func(st *streamhousev1.GetClusterStatusResponse) error {
		own, err := removed.ClusterStatus(callContext(t))
		if err == nil && (own.GetMetadataLeader() != "" || nodeStatus(st, removed.ID) != nil) {
			err = errors.New("the node is still a member")
		}
		return err
	})
	newAdmin := func(addrs ...string) *client.Admin {
		cl, err := client.New(client.Config{Addrs: addrs, TLSFiles: client.TLSFiles(c.UserFiles())})
		require.NoError(t, err)
		t.Cleanup(func() { _ = cl.Close() })
		return client.NewAdmin(cl)
	}
	member := newAdmin(c.Nodes[0].GRPCAddr)
	changed, err := member.AlterTopic(t.Context(), "orders", client.TopicChange{Set: map[string]string{"retention.ms": "86400000"}, Confirm: true})
	require.NoError(t, err)
	harness.Eventually(t, syncTimeout, "a partition moves", func(ctx context.Context) error {
		moves, err := member.MovePartitions(ctx, "orders", client.ToShard(changed.Partitions[0].Shard^1), 0)
		if err == nil {
			_, err = member.AwaitMoves(ctx, moves)
		}
		return err
	})

	for name, isCurrent := range map[string]func(context.Context, *client.Admin) (bool, error){
		"DescribeTopic": func(ctx context.Context, a *client.Admin) (bool, error) {
			topic, err := a.DescribeTopic(ctx, "orders")
			return maps.Equal(topic.Config, changed.Config), err
		},
		"ListTopics": func(ctx context.Context, a *client.Admin) (bool, error) {
			topics, err := a.ListTopics(ctx)
			return len(topics) == 1 && maps.Equal(topics[0].Config, changed.Config), err
		},
		"ListMoves": func(ctx context.Context, a *client.Admin) (bool, error) {
			listed, err := a.ListMoves(ctx)
			return slices.ContainsFunc(listed, func(mv client.Move) bool { return mv.Cause == "operator" }), err
		},
		"ClusterStatus": func(ctx context.Context, a *client.Admin) (bool, error) {
			status, err := a.ClusterStatus(ctx)
			return !status.Outdated, err
		},
	} {
		admin := newAdmin(removed.GRPCAddr, c.Nodes[0].GRPCAddr)
		harness.Eventually(t, 30*time.Second, name+" returns current metadata", func(ctx context.Context) error {
			current, err := isCurrent(ctx, admin)
			if err == nil && !current {
				err = errors.New("the response is stale")
			}
			return err
		})
	}
}

// waitNodeRemoved waits until a decommissioned node has left the cluster, and stops its process.
func waitNodeRemoved(t *testing.T, c *harness.Cluster, n *harness.Node) {
	t.Helper()
	waitStatus(t, c, "the node has left the cluster", func(st *streamhousev1.GetClusterStatusResponse) error {
		if s := nodeStatus(st, n.ID); s != nil {
			return fmt.Errorf("the node is still a member: %v", s)
		}
		return nil
	})
	if n.Running() {
		require.NoError(t, n.Process().Terminate(30*time.Second))
	}
}

// A single-node cluster grows to three nodes without a restart of the first node.
func TestGrowFromOneNodeToThree(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Nodes: 1, Flags: fastUploadFlags(nil)})
	n1 := c.Nodes[0]
	pid := n1.Process().PID()
	c.CreateTopic("orders", 4, map[string]string{"retention.ms": "3600000"})
	ledger := harness.NewLedger("orders")
	c.ProduceN(ledger, harness.ProducerConfig{Name: "alone", Partitions: 4}, 30)
	_, err := n1.CommitOffset(callContext(t), &streamhousev1.CommitOffsetRequest{
		Group: "billing", Topic: "orders", Offsets: []*streamhousev1.CommittedOffset{{Partition: 1, Offset: 42, Metadata: "half way"}},
	})
	require.NoError(t, err)
	waitUploaded(t, c, "orders")
	p := c.StartProducer(ledger, harness.ProducerConfig{Name: "growing", Partitions: 4, Interval: 30 * time.Millisecond})

	for range 2 {
		n := c.Add()
		n.Start()
		t.Logf("%d nodes in sync after %v", len(c.Nodes), c.WaitInSync(syncTimeout))
	}
	require.Equal(t, pid, n1.Process().PID())
	require.True(t, n1.Running())
	ledger.WaitAcked(t, 200, syncTimeout)
	p.Stop(t)
	ledger.Verify(t, c.Nodes...)

	// The cluster now survives the loss of the first node.
	n1.Kill()
	addedNodes := c.Nodes[1:]
	retryAdmin(t, c, func(ctx context.Context, cl *harness.Client) error {
		resp, err := cl.GetOffset(ctx, &streamhousev1.GetOffsetRequest{Group: "billing", Topic: "orders"})
		if err != nil {
			return err
		}
		got := resp.GetOffsets()
		if len(got) != 1 || got[0].GetPartition() != 1 || got[0].GetOffset() != 42 || got[0].GetMetadata() != "half way" {
			return fmt.Errorf("the group's offsets are %v", got)
		}
		return nil
	})
	require.Equal(t, map[string]string{"retention.ms": "3600000"}, c.Topic("orders").GetConfig())
	ledger.Verify(t, addedNodes...)
	c.ProduceN(ledger, harness.ProducerConfig{Name: "without n1", Partitions: 4}, 5)
	ledger.Verify(t, addedNodes...)
}

// A dead node's replicas move to a spare node. Without a spare node, they stay where they are.
func TestSpareReplacesDeadNode(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Nodes: 4, Flags: fastUploadFlags(map[string]string{"replace-after": "3s"})})
	c.Start()
	c.WaitInSync(syncTimeout)
	c.CreateTopic("orders", 4, nil)
	ledger := harness.NewLedger("orders")
	p := c.StartProducer(ledger, harness.ProducerConfig{Name: "p", Partitions: 4, Interval: 30 * time.Millisecond})
	ledger.WaitAcked(t, 200, syncTimeout)

	dead := c.Nodes[3]
	dead.Kill()
	waitNodeEmpty(t, c, dead)
	ledger.WaitAcked(t, 200, syncTimeout)

	// The remaining three nodes include no spare, so no replica may be removed.
	c.Nodes[2].Kill()
	harness.Always(t, 8*time.Second, "the replicas stay on the dead node", func(ctx context.Context) error {
		st, err := c.TryStatus(ctx)
		if err != nil {
			return err
		}
		if s := nodeStatus(st, c.Nodes[2].ID); s.GetReplicas() == 0 {
			return errors.New("the replicas were removed")
		}
		return nil
	})
	ledger.WaitAcked(t, 200, syncTimeout)
	c.Nodes[2].Start()
	dead.Start()
	c.WaitInSync(syncTimeout)
	p.Stop(t)
	ledger.Verify(t, c.Nodes...)
}
