package benchmarks

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// BenchmarkScrape measures the duration and size of a scrape, with gzip (as Prometheus requests) and without. The node
// leads 1,000 partitions in 100 topics and coordinates 100 consumer groups, one per topic.
func BenchmarkScrape(b *testing.B) {
	topics := fullOrShort(100, 5)
	c := harness.StartCluster(b, harness.Options{Plaintext: true, Nodes: 1, Flags: flags(nil)})
	n := c.Nodes[0]
	for i := range topics {
		topic, group := fmt.Sprintf("topic-%d", i), fmt.Sprintf("group-%d", i)
		c.CreateTopic(topic, 10, nil)
		require.NoError(b, fillTopic(b.Context(), n, topic, group))
	}
	harness.Eventually(b, time.Minute, "the metrics include all consumer groups", func(ctx context.Context) error {
		m, err := n.Metrics(ctx)
		if got := len(m.Select("streamhouse_consumer_records_total", nil)); err == nil && got < 2*topics {
			err = fmt.Errorf("got only %d series of consumed records", got)
		}
		if got := len(m.Select("streamhouse_consumer_lag", nil)); err == nil && got != 10*topics {
			err = fmt.Errorf("got %d lag series", got)
		}
		return err
	})
	for _, encoding := range []string{"gzip", "identity"} {
		b.Run("encoding="+encoding, func(b *testing.B) {
			var seconds []float64
			bytes := int64(0)
			for b.Loop() {
				for range fullOrShort(20, 1) {
					startedAt := time.Now()
					size, err := get(b.Context(), n.URL("/metrics"), encoding, io.Discard)
					require.NoError(b, err)
					bytes = size
					seconds = append(seconds, time.Since(startedAt).Seconds())
				}
			}
			b.ReportMetric(float64(bytes), "bytes/scrape")
			checkResult(b, "scrape of 1,000 partitions, 100 groups, "+encoding, 1000*median(seconds), "ms", atMost(50))
			checkResult(b, "scrape size, "+encoding, float64(bytes)/(1<<20), "MiB", atMost(5))
		})
	}
}

// fillTopic writes one record, commits offsets for all ten partitions, and reads the record as the given group.
func fillTopic(ctx context.Context, n *harness.Node, topic, group string) error {
	_, err := n.Produce(ctx, &streamhousev1.ProduceRequest{Topic: topic, Partition: new(int32), Record: &streamhousev1.Record{Value: []byte("x")}})
	if err != nil {
		return err
	}
	commit := &streamhousev1.CommitOffsetRequest{Group: group, Topic: topic}
	for p := range int32(10) {
		commit.Offsets = append(commit.Offsets, &streamhousev1.CommittedOffset{Partition: p})
	}
	if _, err := n.CommitOffset(ctx, commit); err != nil {
		return err
	}
	_, err = n.Consume(ctx, &streamhousev1.ConsumeRequest{Topic: topic, Group: group})
	return err
}

// get requests url with the given content encoding. It copies the body without decoding it and returns its size.
func get(ctx context.Context, url, encoding string, to io.Writer) (int64, error) {
	return getWith(ctx, http.DefaultClient, url, encoding, to)
}

// getWith is like get, but uses the given client.
func getWith(ctx context.Context, client *http.Client, url, encoding string, to io.Writer) (int64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return 0, err
	}
	req.Header.Set("Accept-Encoding", encoding)
	resp, err := client.Do(req)
	if err != nil {
		return 0, err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return 0, fmt.Errorf("%s: status %d", url, resp.StatusCode)
	}
	return io.Copy(to, resp.Body)
}
