package integration_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// countSeries returns the total number of StreamHouse series on all nodes.
func countSeries(t *testing.T, c *harness.Cluster) int {
	t.Helper()
	n := 0
	for _, m := range scrapeAll(t, c) {
		for name, f := range m {
			if strings.HasPrefix(name, "streamhouse_") {
				n += len(f.GetMetric())
			}
		}
	}
	return n
}

// Requests for topics and groups that do not exist create no new series. These requests are counted under an empty
// label value.
func TestUnknownNamesCreateNoSeries(t *testing.T) {
	t.Parallel()
	names := 1000 * harness.Repeat(10)
	c := harness.StartCluster(t, harness.Options{Flags: stableLeaderFlags(map[string]string{"shards": "1"})})
	c.CreateTopic("orders", 1, nil)
	_, err := produce(callContext(t), c.Nodes[0], "orders", 0, "x", 0)
	require.NoError(t, err)
	for _, n := range c.Nodes { // make sure that every node knows the topic
		_, err := consume(callContext(t), n, "orders", 0, 0, 0)
		require.NoError(t, err)
	}
	leader := c.ShardLeader(0)
	harness.Eventually(t, syncTimeout, "the shard's leader exports its storage metrics", func(ctx context.Context) error {
		m, err := leader.Metrics(ctx)
		if err == nil && len(m.Select("streamhouse_metadata_segments", nil)) == 0 {
			err = errors.New("the series is missing")
		}
		return err
	})
	before, first := countSeries(t, c), scrapeAll(t, c)

	var wg sync.WaitGroup
	const workers = 24 // concurrent lookups of unknown topics share a metadata barrier
	for worker := range workers {
		wg.Go(func() {
			for i := worker; i < names; i += workers {
				requestUnknownName(t.Context(), c.Nodes[i%3], fmt.Sprintf("unknown-%d", i))
			}
		})
	}
	wg.Wait()
	totalIncrease := func(metric string, labels harness.Labels) (sum float64) {
		for id, m := range scrapeAll(t, c) {
			sum += increase(first[id], m, metric, labels)
		}
		return sum
	}
	// A request that names a group is counted only after the node has asked the coordinator whether the group exists.
	harness.Eventually(t, time.Minute, "all reads and commits are counted without a group", func(context.Context) error {
		if n := totalIncrease("streamhouse_consumer_records_total", harness.Labels{"topic": "orders", "consumer_group": ""}); n != float64(names) {
			return fmt.Errorf("counted %v records", n)
		}
		if n := totalIncrease("streamhouse_consumer_errors_total", harness.Labels{"topic": "orders", "consumer_group": ""}); n != float64(names) {
			return fmt.Errorf("counted %v failed commits", n)
		}
		return nil
	})
	require.InDelta(t, names, totalIncrease("streamhouse_producer_errors_total", harness.Labels{"topic": ""}), 0)
	require.InDelta(t, names, totalIncrease("streamhouse_consumer_errors_total", harness.Labels{"topic": "", "consumer_group": ""}), 0, "failed reads")
	require.InDelta(t, 2*names, totalIncrease("streamhouse_consumer_errors_total", nil), 0, "failed reads and commits")
	require.Equal(t, before, countSeries(t, c))
	t.Logf("%d names, %d series before and after", names, before)
}

// requestUnknownName sends requests for a topic and a group that do not exist.
func requestUnknownName(ctx context.Context, n *harness.Node, name string) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, _ = produce(ctx, n, name, 0, "x", 0)
	_, _ = consume(ctx, n, name, 0, 0, 0)
	_, _ = n.Consume(ctx, &streamhousev1.ConsumeRequest{Topic: "orders", Group: name})
	_ = commit(name, "orders", &streamhousev1.CommittedOffset{Offset: 1 << 40})(ctx, n)
	_, _ = n.GetOffset(ctx, &streamhousev1.GetOffsetRequest{Group: name, Topic: "orders"})
}

// Stalled scrapers and a thousand concurrent scrapes use a limited amount of memory and do not affect producers. Every
// record is acknowledged, and every scrape gets a response.
func TestScrapersDoNotAffectProducers(t *testing.T) {
	t.Parallel()
	const stalledScrapers, concurrentScrapes = 200, 1000
	c := harness.StartCluster(t, harness.Options{Plaintext: true, Flags: fastUploadFlags(nil)})
	for i := range 200 { // make each response larger than a megabyte
		c.CreateTopic(fmt.Sprintf("topic-%d", i), 1, nil)
	}
	c.CreateTopic("orders", 3, nil)
	ledger := harness.NewLedger("orders")
	p := c.StartProducer(ledger, harness.ProducerConfig{Name: "p", Partitions: 3, Interval: 10 * time.Millisecond})
	ledger.WaitAcked(t, 100, syncTimeout)
	n := c.Nodes[0]
	resident := func() float64 { return n.MustScrape(t).Sum("process_resident_memory_bytes", nil) }
	before := resident()

	var dialer net.Dialer
	for range stalledScrapers {
		conn, err := dialer.DialContext(t.Context(), "tcp", n.HTTPAddr)
		require.NoError(t, err)
		defer func() { _ = conn.Close() }()
		require.NoError(t, conn.(*net.TCPConn).SetReadBuffer(4096))
		_, err = fmt.Fprintf(conn, "GET /metrics HTTP/1.1\r\nHost: %s\r\n\r\n", n.HTTPAddr)
		require.NoError(t, err)
	}
	ledger.WaitAcked(t, 200, syncTimeout)
	responses := scrapeConcurrently(t, n, concurrentScrapes)
	require.Equal(t, concurrentScrapes, responses[http.StatusOK]+responses[http.StatusServiceUnavailable], "%v", responses)
	ledger.WaitAcked(t, 200, syncTimeout)
	require.NoError(t, n.CheckLive(t.Context()))
	harness.Eventually(t, syncTimeout, "the node is ready", n.CheckReady)
	var after float64
	harness.Eventually(t, time.Minute, "a scrape succeeds", func(ctx context.Context) error {
		m, err := n.Metrics(ctx)
		after = m.Sum("process_resident_memory_bytes", nil)
		return err
	})
	require.Less(t, after-before, float64(256<<20))
	p.Stop(t)
	ledger.Verify(t, c.Nodes...)
	t.Logf("%d records acknowledged with %d stalled scrapers and %d scrapes (%v); memory went from %.0f to %.0f MiB",
		ledger.Acked(), stalledScrapers, concurrentScrapes, responses, before/(1<<20), after/(1<<20))
}

// scrapeConcurrently runs concurrent scrapes and returns the number of responses by status code.
func scrapeConcurrently(t *testing.T, n *harness.Node, scrapes int) map[int]int {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	statuses := make(chan int, scrapes)
	for range scrapes {
		go func() { // the receive loop below waits for this goroutine
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.URL("/metrics"), http.NoBody)
			if err != nil {
				statuses <- 0
				return
			}
			resp, err := client.Do(req)
			if err != nil {
				statuses <- 0
				return
			}
			if _, err := io.Copy(io.Discard, resp.Body); err != nil {
				statuses <- -1
			} else {
				statuses <- resp.StatusCode
			}
			_ = resp.Body.Close()
		}()
	}
	responses := make(map[int]int)
	for range scrapes {
		responses[<-statuses]++
	}
	return responses
}
