//go:build nightly

package queue_test

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// A backlog that is only in the bucket waits out an outage without using up deliveries or delaying other queues. It is
// also delivered if each GET takes longer than a fetch waits.
func TestBacklogInDeadAndSlowBucket(t *testing.T) {
	const jobs, jobBytes, outage, firstByte = 1000, 8 << 10, 10 * time.Second, 2500 * time.Millisecond
	c := startCluster(t, harness.Options{Nodes: 1, Flags: map[string]string{
		"shards": "1", "upload-interval": "500ms", "upload-bytes": "4MiB", "checkpoint-bytes": "1MiB", "log-retain-bytes": "0", "tail-bytes": "0",
		"merge-bytes-per-second": "0", "scrub-bytes-per-second": "0",
	}})
	// With these limits, a wasted delivery would lose its record.
	limits := map[string]string{"retried": "2", "java": "1", "native": "1"}
	for _, queue := range []string{"retried", "java", "native"} {
		c.createQueue(queue, 1, map[string]string{groupconfig.DeliveryLimit: limits[queue]})
		c.produce(queue, jobs, strings.Repeat("x", jobBytes))
		c.WaitUploaded(queue, waitTimeout)
	}
	held := c.receive("retried", 2)
	await(t, "the log is truncated", func(ctx context.Context) error {
		size, err := c.Sum(ctx, "streamhouse_shard_log_bytes", nil)
		if err == nil && size > 2<<20 {
			err = fmt.Errorf("the log has %.0f bytes", size)
		}
		return err
	})
	c.Nodes[0].Stop() // This empties the cache.
	c.start()
	c.createQueue("fresh", 1, nil)

	heal := c.Proxy.Inject(harness.ProxyFault{Status: http.StatusServiceUnavailable})
	workers := map[string]*worker{"java": c.startWorker("java", "java"), "native": c.startNativeWorker("native", 0)}
	require.NoError(t, c.settle("retried", client.SettleAccept, held[0]))
	require.NoError(t, c.settle("retried", client.SettleRelease, held[1]))
	fresh := c.startWorker("franz-go", "fresh")
	requireWaiting := func() {
		c.produce("fresh", 10)
		c.awaitDelivered("fresh", fresh)
		harness.Always(t, outage/2, "no history is delivered", func(context.Context) error {
			if n := reportOf(workers["java"], workers["native"]).deliveries; n > 0 {
				return fmt.Errorf("%d deliveries", n)
			}
			return nil
		})
		for queue := range workers {
			require.Equal(t, client.QueueCounts{Ready: jobs}, c.describe(queue).Counts, queue)
		}
	}
	requireWaiting()
	resume := c.Proxy.Inject(harness.ProxyFault{Hang: true})
	heal()
	requireWaiting()
	c.finish("fresh", fresh).requireExact(t, c.produced("fresh"))
	require.Positive(t, c.Proxy.Count(http.MethodGet, ".seg"))

	c.Proxy.SetSpeed(harness.StoreSpeed{FirstByte: firstByte})
	before, start := c.Proxy.Downloads(), time.Now()
	resume()
	// Later records may overtake those whose read is slow.
	retry := slices.MinFunc(c.receive("retried", jobs-1), func(a, b client.Delivery) int { return cmp.Compare(a.Offset, b.Offset) })
	require.Equal(t, held[1].Record, retry.Record)
	require.Equal(t, 2, retry.DeliveryCount)
	for queue, w := range workers {
		c.finish(queue, w).requireExact(t, c.produced(queue))
	}
	read := c.Proxy.Downloads().Since(before)
	require.Greater(t, read.Bytes, int64(jobs*jobBytes))
	t.Logf("an outage of %v used up no delivery; with %v per GET, %d jobs then came once in %v, with %d GETs of %d MiB",
		outage, firstByte, len(limits)*jobs-1, time.Since(start).Round(time.Second), read.Gets, read.Bytes>>20)
}
