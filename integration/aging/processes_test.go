//go:build nightly

package aging

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

var duration = flag.Duration("duration", time.Hour, "length of TestRealProcesses, which always runs enough rounds for a verdict")

// logCacheMetric is the memory of the metadata log's cache. That takes longer to fill than a run lasts, and no setting
// makes it smaller, so liveHeap excludes it.
const logCacheMetric = "streamhouse_metadata_log_cache_bytes"

func TestMain(m *testing.M) { harness.Main(m) }

// Two nodes run from the start to the end, and the third restarts after every round. It is cordoned, because a leader
// change would free what a leader has leaked.
func TestRealProcesses(t *testing.T) {
	ctx := t.Context()
	c, clusterAddrs := startProcesses(t, 3)
	_, sourceAddrs := startProcesses(t, 1)
	w := &workload{t: t, cluster: clusterAddrs, source: sourceAddrs}
	lasting, restarted := c.Nodes[:2], c.Nodes[2]
	w.connect()
	defer w.disconnect(ctx)
	w.setUp(ctx)
	require.NoError(t, w.admin.CordonNode(ctx, restarted.ID))

	samples := Samples{}
	for end := time.Now().Add(*duration); time.Now().Before(end) || w.rounds < minSamples; {
		w.round(ctx)
		settled := time.Now().Add(settleTime)
		restarted.Stop()
		start := time.Now()
		restarted.Start()
		require.NoError(t, retry(ctx, restarted.CheckReady))
		samples.Add(restartTime, float64(time.Since(start).Milliseconds()))
		c.WaitInSync(timeout)

		require.NoError(t, pause.For(ctx, time.Until(settled)))
		sampleProcesses(t, samples, lasting)
		samples.addDataDir(lasting[0].Dir)
		require.NoError(t, retry(ctx, func(ctx context.Context) error {
			sizes, err := c.Gateway.Objects(ctx, harness.Bucket, "")
			if err == nil {
				samples.addBucket(sizes)
			}
			return err
		}))
	}
	requireNoGrowth(t, samples, keptForHours)
}

func startProcesses(t *testing.T, nodes int) (*harness.Cluster, endpoints) {
	t.Helper()
	c := harness.NewCluster(t, harness.Options{Nodes: nodes, Plaintext: true, Flags: nodeFlags()})
	kafkaAddrs := c.ListenKafka()
	c.Start()
	c.WaitReady(timeout)
	c.WaitInSync(timeout)
	return c, endpoints{grpc: c.Addrs(), kafka: kafkaAddrs, dial: func(ctx context.Context, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}}
}

// sampleProcesses adds the sums over the nodes, which do not depend on which of them leads.
func sampleProcesses(t *testing.T, samples Samples, nodes []*harness.Node) {
	t.Helper()
	sums := make(map[Resource]float64)
	for _, n := range nodes {
		collectGarbage(t, n) // a sync.Pool keeps its items for one more cycle
		heapBytes := collectGarbage(t, n)
		metrics := n.MustScrape(t)
		sums[liveHeap] += (heapBytes - metrics.Sum(chartsMetric, nil) - metrics.Sum(logCacheMetric, nil)) / 1024
		sums[goroutines] += metrics.Sum("go_goroutines", nil)
		sums[descriptors] += metrics.Sum("process_open_fds", nil)
		for _, family := range metrics {
			sums[series] += float64(len(family.GetMetric()))
		}
	}
	for r, sum := range sums {
		samples.Add(r, sum)
	}
}

// collectGarbage runs a node's garbage collector, and returns the size of the heap immediately afterwards.
func collectGarbage(t *testing.T, n *harness.Node) (heapBytes float64) {
	t.Helper()
	resp, err := (&http.Client{Timeout: timeout}).Get(n.URL("/debug/pprof/heap?gc=1&debug=1"))
	require.NoError(t, err)
	defer func() { require.NoError(t, resp.Body.Close()) }()
	profile, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	_, value, _ := strings.Cut(string(profile), "# HeapAlloc = ")
	_, err = fmt.Sscan(value, &heapBytes)
	require.NoError(t, err, "the heap profile of %s: %s", n.ID, resp.Status)
	return heapBytes
}
