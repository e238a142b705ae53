package benchmarks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// consolePage lists the requests that a page of the console sends in parallel, when it is opened and at every refresh.
type consolePage struct {
	name  string
	paths []string
}

var consolePages = []consolePage{
	{"overview", []string{
		"/session", "/cluster", "/cluster/events?limit=30", "/groups?sort=lag&limit=5",
		"/charts/overview?range_ms=900000&panel=producer-throughput,consumer-throughput,producer-latency",
	}},
	{"topic list", []string{"/topics?limit=50"}},
	{"topic list by size", []string{"/topics?limit=50&sort=size"}},
	{"topic list by rate", []string{"/topics?limit=50&sort=rate"}},
	{"topic search", []string{"/topics?limit=50&search=ic-7"}},
}

// BenchmarkConsolePages compares the load times of the console's pages in a cluster with 5,000 topics and 1,000
// consumer groups with those in a cluster with 10 of each. It also measures the CPU time that an open page costs the
// large cluster.
//
// A page is loaded only every five seconds, as in the console. Faster polling would be served from the nodes' caches,
// and would understate both figures. Both clusters receive ten records per second, spread over all of their topics.
func BenchmarkConsolePages(b *testing.B) {
	refresh, loads := fullOrShort(5*time.Second, 10*time.Millisecond), fullOrShort(9, 1)
	small, large := startConsoleCluster(b, 10, 10), startConsoleCluster(b, fullOrShort(5000, 60), fullOrShort(1000, 20))
	sleep(b.Context(), 6*refresh) // Let the background work of the setup finish.

	// The CPU usage of a cluster varies by more than a page costs. It is therefore measured only in a short window that
	// starts with a load, and compared with an equal window between two loads.
	window := refresh / 20
	cpuMs := func(during func()) float64 {
		startedAt, before := time.Now(), cpuSeconds(b, large.Cluster)
		during()
		sleep(b.Context(), window-time.Since(startedAt))
		return 1000 * (cpuSeconds(b, large.Cluster) - before)
	}
	smallMs, largeMs, loadCPU := make(map[string][]float64), make(map[string][]float64), make(map[string][]float64)
	var idleCPU []float64
	for b.Loop() {
		for _, page := range consolePages {
			for range loads {
				used := cpuMs(func() { largeMs[page.name] = append(largeMs[page.name], large.load(b, page)) })
				loadCPU[page.name] = append(loadCPU[page.name], used)
				sleep(b.Context(), refresh/2-2*window)
				idleCPU = append(idleCPU, cpuMs(func() {}))
				smallMs[page.name] = append(smallMs[page.name], small.load(b, page))
				sleep(b.Context(), refresh/2)
			}
		}
	}
	for _, page := range consolePages {
		many, few := median(largeMs[page.name]), median(smallMs[page.name])
		addResult(result{
			label: page.name + ", 5,000 topics vs. 10: load time", value: many / few, target: atMost(2),
			medians: fmt.Sprintf("%s : %s ms", formatValue(many), formatValue(few)),
		})
		open, closed := median(loadCPU[page.name]), median(idleCPU)
		addResult(result{
			label: page.name + ", 5,000 topics: CPU of all nodes for an open page", value: 100 * (open - closed) / float64(refresh.Milliseconds()),
			unit: "% of a core", target: atMost(1), medians: fmt.Sprintf("%.1f - %.1f ms", open, closed),
		})
	}
}

// consoleCluster is a cluster with a browser that is connected to its first node.
type consoleCluster struct {
	*harness.Cluster
	browser *http.Client
}

// startConsoleCluster starts a cluster in which every topic has a record, and every consumer group lags behind in one
// topic. It writes to the topics in turn until the benchmark ends.
func startConsoleCluster(b *testing.B, topics, groups int) *consoleCluster {
	b.Helper()
	c := harness.StartCluster(b, harness.Options{
		Plaintext: true, Nodes: fullOrShort(3, 1), Flags: flags(map[string]string{"http-api": "true", "shards": "6"}),
	})
	n := c.Nodes[0]
	topic := func(i int) string { return fmt.Sprintf("topic-%d", i%topics) }
	write := func(ctx context.Context, i int) error {
		_, err := n.Produce(ctx, &streamhousev1.ProduceRequest{Topic: topic(i), Record: &streamhousev1.Record{Value: make([]byte, 1+i%1000)}})
		return err
	}
	fill := func(i int) error {
		_, err := n.CreateTopic(b.Context(), &streamhousev1.CreateTopicRequest{Name: topic(i), Partitions: 1})
		if err == nil {
			err = write(b.Context(), i)
		}
		if err == nil && i < groups {
			_, err = n.CommitOffset(b.Context(), &streamhousev1.CommitOffsetRequest{
				Group: fmt.Sprintf("group-%d", i), Topic: topic(i), Offsets: []*streamhousev1.CommittedOffset{{}},
			})
		}
		return err
	}
	var wg sync.WaitGroup
	errs := make([]error, adminCallers)
	for caller := range errs {
		wg.Go(func() {
			for i := caller; i < topics && errs[caller] == nil; i += adminCallers {
				errs[caller] = fill(i)
			}
		})
	}
	wg.Wait()
	require.NoError(b, errors.Join(errs...))

	ctx, browser := b.Context(), &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 6}}
	wg.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			if err := write(ctx, i); ctx.Err() == nil {
				assert.NoError(b, err)
			}
			sleep(ctx, 100*time.Millisecond)
		}
	})
	b.Cleanup(func() {
		wg.Wait()
		browser.CloseIdleConnections()
	})
	return &consoleCluster{c, browser}
}

// load sends the requests of a page, and returns the time in milliseconds until the last response is complete.
func (c *consoleCluster) load(b *testing.B, page consolePage) float64 {
	b.Helper()
	var wg sync.WaitGroup
	errs, startedAt := make([]error, len(page.paths)), time.Now()
	for i, path := range page.paths {
		wg.Go(func() {
			_, errs[i] = getWith(b.Context(), c.browser, c.Nodes[0].URL("/api/v1"+path), "gzip", io.Discard)
		})
	}
	wg.Wait()
	took := time.Since(startedAt)
	require.NoError(b, errors.Join(errs...))
	return 1000 * took.Seconds()
}
