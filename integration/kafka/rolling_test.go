package kafka_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/rolling"
)

// rollingHeartbeat shortens the rebalances, which take a few heartbeats each.
const rollingHeartbeat = 200 * time.Millisecond

// The Go client takes a group over from classic members one at a time, and gives it back.
func TestGoClientRollsWithClassicMembers(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	g := rolling.Start(t, rolling.Config{Addrs: c.addrs, Name: "billing", Heartbeat: rollingHeartbeat})
	native := rolling.Member{Library: rolling.GoClient(c.Client(client.Config{}))}
	rollAndRollBack(t, g, rolling.Member{Library: rolling.FranzGo, Classic: true}, native, nil)
}

// A group keeps its guarantees if its coordinator changes while it has members of both protocols.
func TestRollingThroughCoordinatorChanges(t *testing.T) {
	t.Parallel()
	rollThroughCoordinatorChanges(t, rolling.Config{}, rolling.Member{Library: rolling.FranzGo, Classic: true, Cooperative: true})
}

// rollThroughCoordinatorChanges moves the group to another shard, transfers that shard's leadership, and kills its
// leader, each while a new member joins.
func rollThroughCoordinatorChanges(t *testing.T, cfg rolling.Config, classic rolling.Member) {
	t.Helper()
	const name = "invoices"
	require.EqualValues(t, 1, fsm.SlotOf(name)%2, "the group must start in the shard that is drained")
	c := startClusterWith(t, map[string]string{"shards": "2"})
	admin := client.NewAdmin(c.Client(client.Config{}))
	move := func() {
		harness.Eventually(t, syncTimeout, "the group moves", func(ctx context.Context) error {
			if err := admin.SetShardCount(ctx, 1); err != nil {
				return err
			}
			group, err := admin.DescribeGroup(ctx, name)
			if err == nil && group.Shard != 0 {
				err = fmt.Errorf("the group is in shard %d", group.Shard)
			}
			return err
		})
	}
	transfer := func() { c.transferShard(t) }
	kill := func() {
		leader := c.ShardLeader(0)
		leader.Kill()
		leader.Start()
		c.WaitInSync(syncTimeout)
	}
	changes := []func(){move, transfer, func() {}, kill, transfer, transfer}
	cfg.Addrs, cfg.Name, cfg.Heartbeat = c.addrs, name, rollingHeartbeat
	rollAndRollBack(t, rolling.Start(t, cfg), classic, rolling.Member{Library: classic.Library}, func() {
		changes[0]()
		changes = changes[1:]
	})
}

// rollAndRollBack replaces all classic members of a group and then restores them. The group checks that no partition
// has two owners, that no record is missed, that no commit is lost, and that no member dies.
func rollAndRollBack(t *testing.T, g *rolling.Group, classic, consumer rolling.Member, whileJoining func()) {
	t.Helper()
	require.NoError(t, g.Fill(t.Context(), classic))
	g.ResetPauses()
	require.NoError(t, g.Roll(t.Context(), consumer, whileJoining))
	require.NoError(t, g.Roll(t.Context(), classic, whileJoining))
	t.Logf("the longest pause was %v, and members lost %d partitions", g.LongestPause().Round(time.Millisecond), g.Losses())
	require.NoError(t, g.Finish(t.Context()))
}
