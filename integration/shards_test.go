package integration_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// setShardCount requests a number of shards, and waits until exactly the given shards exist and are active.
func setShardCount(t *testing.T, c *harness.Cluster, want ...uint32) {
	t.Helper()
	harness.Eventually(t, syncTimeout, "the cluster accepts the shard count", func(ctx context.Context) error {
		_, err := streamhousev1.NewScalingServiceClient(c.Running()[0].Conn).SetShardCount(ctx, &streamhousev1.SetShardCountRequest{Shards: uint32(len(want))})
		return err
	})
	harness.Eventually(t, syncTimeout, fmt.Sprintf("the shards are %v", want), func(ctx context.Context) error {
		st, err := c.TryStatus(ctx)
		if err == nil && !slices.EqualFunc(st.GetShards(), want, func(s *streamhousev1.ShardStatus, number uint32) bool {
			return s.GetShard() == number && s.GetState() == "active"
		}) {
			err = fmt.Errorf("the shards are %v", st.GetShards())
		}
		return err
	})
}

// offsetGroups is the number of consumer groups that commitGroupOffsets uses. They fall into many different slots.
const offsetGroups = 16

func commitGroupOffsets(t *testing.T, c *harness.Cluster, topic string) {
	t.Helper()
	for i := range offsetGroups {
		retryAdmin(t, c, func(ctx context.Context, cl *harness.Client) error {
			_, err := cl.CommitOffset(ctx, &streamhousev1.CommitOffsetRequest{
				Group: fmt.Sprint("group-", i), Topic: topic, Offsets: []*streamhousev1.CommittedOffset{{Metadata: fmt.Sprint(i)}},
			})
			return err
		})
	}
}

func requireGroupOffsets(t *testing.T, c *harness.Cluster, topic string) {
	t.Helper()
	for i := range offsetGroups {
		var res *streamhousev1.GetOffsetResponse
		retryAdmin(t, c, func(ctx context.Context, cl *harness.Client) (err error) {
			res, err = cl.GetOffset(ctx, &streamhousev1.GetOffsetRequest{Group: fmt.Sprint("group-", i), Topic: topic})
			return err
		})
		require.Len(t, res.GetOffsets(), 1, "group-%d", i)
		require.Equal(t, fmt.Sprint(i), res.GetOffsets()[0].GetMetadata())
	}
}

func waitShardDirs(t *testing.T, n *harness.Node, want ...string) {
	t.Helper()
	harness.Eventually(t, syncTimeout, fmt.Sprintf("%s has only the files of the shards %v", n.ID, want), func(context.Context) error {
		entries, err := os.ReadDir(filepath.Join(n.Dir, "shards"))
		if err == nil && !slices.EqualFunc(entries, want, func(e os.DirEntry, name string) bool { return e.Name() == name }) {
			err = fmt.Errorf("it has %v", entries)
		}
		return err
	})
}

// Shards are added and retired under load. One node is down while they are retired.
func TestShardsAreAddedAndRetired(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(map[string]string{"shards": "1"})})
	c.CreateTopic("old", 1, nil)
	commitGroupOffsets(t, c, "old")

	setShardCount(t, c, 0, 1, 2)
	var shards []uint32
	for _, p := range c.CreateTopic("orders", 3, nil).GetPartitions() {
		shards = append(shards, p.GetShard())
	}
	require.ElementsMatch(t, []uint32{0, 1, 2}, shards)
	ledger := harness.NewLedger("orders")
	p := c.StartProducer(ledger, harness.ProducerConfig{Name: "p", Partitions: 3, Interval: 50 * time.Millisecond})
	waitMetrics(t, c, "each new shard has received slots", func(n *harness.Node, m harness.Metrics) error {
		if got := m.Sum("streamhouse_moves_total", map[string]string{"result": "finished", "cause": "balancer"}); got < 2 {
			return fmt.Errorf("%s has counted %v moves", n.ID, got)
		}
		return nil
	})
	requireGroupOffsets(t, c, "old")

	absent := c.Nodes[2]
	absent.Stop()
	ledger.WaitAcked(t, 30, syncTimeout)
	setShardCount(t, c, 0)
	absent.Start()
	for _, n := range c.Nodes {
		waitShardDirs(t, n, "0")
	}
	ledger.WaitAcked(t, 30, syncTimeout)
	p.Stop(t)

	setShardCount(t, c, 0, 3)
	c.WaitInSync(syncTimeout)
	waitMetrics(t, c, "the nodes count the shards by state", func(n *harness.Node, m harness.Metrics) error {
		for state, want := range map[string]float64{"starting": 0, "active": 2, "draining": 0, "retired": 2} {
			if got := m.Sum("streamhouse_shards_by_state", map[string]string{"state": state}); got != want {
				return fmt.Errorf("%s reports %v %s shards, want %v", n.ID, got, state, want)
			}
		}
		return nil
	})
	requireGroupOffsets(t, c, "old")
	ledger.Verify(t, c.Nodes...)
}
