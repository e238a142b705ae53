//go:build nightly

package integration_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// All load starts in one shard. In plan mode the balancer only reports it. Once it is on, it spreads the load and rests.
func TestBalancerSpreadsLoad(t *testing.T) {
	t.Parallel()
	const partitions = 6
	// This covers the time for which a moved partition stays in place, and the three checks before a step.
	const quietPeriod = 10 * time.Second
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(map[string]string{"shards": "6", "balance-interval": "1s"})})
	c.WaitInSync(syncTimeout)
	scaling := streamhousev1.NewScalingServiceClient(c.Nodes[0].Conn)
	setMode := func(mode string) {
		_, err := scaling.SetBalanceMode(callContext(t), &streamhousev1.SetBalanceModeRequest{Mode: mode})
		require.NoError(t, err)
	}
	waitBalance := func(what string, ok func(*streamhousev1.GetBalanceResponse) bool) {
		harness.Eventually(t, 2*time.Minute, what, func(ctx context.Context) error {
			res, err := getBalance(ctx, c.Nodes[1])
			if err == nil && !ok(res) {
				err = fmt.Errorf("imbalance %.2f, %d steps, waiting for %q", res.GetImbalance(), len(res.GetPlan()), res.GetWaitingFor())
			}
			return err
		})
	}
	steps := func() float64 { return c.MustSum("streamhouse_balancer_steps_total", nil) }

	setMode("plan")
	c.CreateTopic("orders", partitions, nil)
	_, err := scaling.MovePartitions(callContext(t), &streamhousev1.MovePartitionsRequest{
		Topic: "orders", Destination: &streamhousev1.MovePartitionsRequest_Shard{Shard: 0},
	})
	require.NoError(t, err)
	waitBalance("shard 0 has all partitions", func(res *streamhousev1.GetBalanceResponse) bool {
		return res.GetShards()[0].GetPartitions() == partitions
	})
	ledger := harness.NewLedger("orders")
	p := c.StartProducer(ledger, harness.ProducerConfig{Name: "p", Partitions: partitions, RecordBytes: 2 << 10, Interval: 100 * time.Millisecond})
	waitBalance("there is a plan", func(res *streamhousev1.GetBalanceResponse) bool {
		return len(res.GetPlan()) > 0 && res.GetImbalance() > 2.9 && res.GetWaitingFor() == "an operator to turn it on"
	})
	harness.Always(t, quietPeriod/2, "nothing moves in plan mode", func(context.Context) error {
		if n := steps(); n > 0 {
			return fmt.Errorf("the balancer took %v steps", n)
		}
		return nil
	})

	setMode("on")
	waitBalance("the load is even", func(res *streamhousev1.GetBalanceResponse) bool {
		return res.GetImbalance() < 1.25 && res.GetNodes()[0].GetTraffic().GetInBytesPerSecond() > 0
	})
	last, since := 0.0, time.Now()
	harness.Eventually(t, 2*time.Minute, "the balancer rests", func(context.Context) error {
		if n := steps(); n != last {
			last, since = n, time.Now()
		}
		if time.Since(since) < quietPeriod {
			return fmt.Errorf("the balancer has taken %v steps", last)
		}
		return nil
	})
	t.Logf("the balancer took %v steps", last)
	require.Positive(t, last)
	p.Stop(t)
	ledger.Verify(t, c.Nodes...)
}
