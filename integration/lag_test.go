package integration_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// The lag in /metrics and in DescribeGroup matches an independent calculation, both while consumers run and after they
// are killed.
func TestConsumerLagIsAccurate(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(nil)})
	c.CreateTopic("logs", 4, nil)
	cl := c.Client(client.Config{})
	a := client.NewAdmin(cl)
	p, err := client.NewProducer(cl, client.ProducerConfig{})
	require.NoError(t, err)
	defer func() { require.NoError(t, p.Close(t.Context())) }()
	write := func(n int) {
		for i := range n {
			require.NoError(t, p.Produce(t.Context(), &client.Record{Topic: "logs", Key: fmt.Append(nil, i), Value: []byte("line")}, nil))
		}
		require.NoError(t, p.Flush(t.Context()))
	}
	write(1000)
	one := c.StartConsumer("one", consumerSpec(c))
	two := c.StartConsumer("two", consumerSpec(c))
	waitForStableGroup(t, a, 2)
	waitNoLag(t, a)
	requireLag(t, c, a, 0)

	slowSpec := consumerSpec(c)
	slowSpec.Work = time.Second
	three := c.StartConsumer("three", slowSpec)
	waitForStableGroup(t, a, 3)
	write(2000)
	requireLag(t, c, a, -1) // while the consumers are catching up

	for _, m := range []*harness.Consumer{one, two, three} {
		m.Kill()
	}
	waitGroupEmpty(t, a)
	before := requireLag(t, c, a, -1)
	write(500)
	require.Equal(t, before+500, requireLag(t, c, a, before+500), "the lag must grow without consumers")
	g, err := a.DescribeGroup(t.Context(), groupName)
	require.NoError(t, err)
	c.Node(g.Coordinator).Kill()
	require.Equal(t, before+500, requireLag(t, c, a, before+500), "the new coordinator must report the same lag")
}

func waitGroupEmpty(t *testing.T, a *client.Admin) {
	t.Helper()
	isEmpty := func(ctx context.Context) error {
		g, err := a.DescribeGroup(ctx, groupName)
		switch {
		case errors.Is(err, client.ErrGroupNotFound): // an empty group without committed offsets is deleted
			return nil
		case err == nil && g.State != client.GroupEmpty:
			return fmt.Errorf("the group is %s", g.State)
		default:
			return err
		}
	}
	harness.Eventually(t, syncTimeout, "the group is empty", isEmpty)
}

// requireLag compares the reported lag with the lag calculated from committed offsets and high watermarks. It
// calculates the lag before and after it reads the reported value, and that value must lie between the two results. It
// returns the total lag of all partitions, which must equal want unless want is -1.
func requireLag(t *testing.T, c *harness.Cluster, a *client.Admin, want int64) int64 {
	t.Helper()
	calculateLag := func(ctx context.Context) (map[int32]int64, error) {
		committed, err := a.CommittedOffsets(ctx, groupName, "logs")
		if err != nil {
			return nil, err
		}
		ends, err := a.ListOffsets(ctx, "logs", client.LogEnd)
		for p := range ends {
			ends[p] -= committed[p].Offset
		}
		return ends, err
	}
	total := int64(0)
	harness.Eventually(t, syncTimeout, "the reported lag is correct", func(ctx context.Context) error {
		before, err := calculateLag(ctx)
		if err != nil {
			return err
		}
		g, err := a.DescribeGroup(ctx, groupName)
		if err != nil {
			return err
		}
		scraped := make(map[int32]int64)
		for _, n := range c.Running() {
			m, err := n.Metrics(ctx)
			if err != nil {
				return err
			}
			for p := range before {
				scraped[p] += int64(m.Sum("streamhouse_consumer_lag", harness.Labels{"topic": "logs", "consumer_group": groupName, "partition": fmt.Sprint(p)}))
			}
		}
		after, err := calculateLag(ctx)
		if err != nil {
			return err
		}
		total = 0
		for _, gp := range g.Partitions {
			p := gp.Partition
			total += gp.Lag
			sources := map[string]int64{"describe": gp.Lag}
			if !gp.LagUnknown {
				sources["/metrics"] = scraped[p]
			}
			for source, lag := range sources {
				if lag > before[p] || lag < after[p] { // the lag can only shrink, because nothing is being produced
					return fmt.Errorf("partition %d: %s reports %d, want %d to %d", p, source, lag, after[p], before[p])
				}
			}
		}
		if want >= 0 && total != want {
			return fmt.Errorf("the total lag is %d, want %d", total, want)
		}
		return nil
	})
	return total
}
