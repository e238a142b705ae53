package benchmarks

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// readAll reads all partitions concurrently, partition i through from[i], and returns the throughput in MB/s.
func readAll(b *testing.B, from []*harness.Node) float64 {
	b.Helper()
	var bytes atomic.Int64
	var wg sync.WaitGroup
	start := time.Now()
	for partition, n := range from {
		wg.Go(func() {
			read, err := readPartition(b.Context(), n, int32(partition))
			if err != nil {
				b.Error(harness.Describe(err))
			}
			bytes.Add(read)
		})
	}
	wg.Wait()
	return float64(bytes.Load()) / time.Since(start).Seconds() / 1e6
}

func readPartition(ctx context.Context, n *harness.Node, partition int32) (int64, error) {
	var bytes, offset int64
	for {
		resp, err := n.ConsumeRecordBatches(ctx, &streamhousev1.ConsumeRecordBatchesRequest{
			Topic: topicName, Partition: partition, Offset: offset, MaxBytes: 4 << 20,
		})
		if err != nil {
			return bytes, err
		}
		bytes += int64(len(resp.GetRecordBatches()))
		if resp.GetNextOffset() >= resp.GetHighWatermark() {
			return bytes, nil
		}
		if resp.GetNextOffset() <= offset {
			return bytes, fmt.Errorf("no progress at offset %d", offset)
		}
		offset = resp.GetNextOffset()
	}
}

// BenchmarkConsume measures reads from memory, and reads from the object store through a cache that is smaller than the
// topic.
func BenchmarkConsume(b *testing.B) {
	total := fullOrShort(int64(192<<20), 4<<20)
	b.Run("from=memory", func(b *testing.B) {
		c := harness.StartCluster(b, harness.Options{Plaintext: true, Flags: flags(map[string]string{"tail-bytes": "1GiB"})})
		partitionLeaders := leaders(c, c.CreateTopic(topicName, 3, nil))
		load(b, partitionLeaders, time.Minute, total, 16)
		var rates []float64
		for b.Loop() {
			for range fullOrShort(5, 1) {
				rates = append(rates, readAll(b, partitionLeaders))
			}
		}
		b.ReportMetric(median(rates), "MB/s")
		checkResult(b, "consume from memory", median(rates), "MB/s", atLeast(200))
	})
	b.Run("from=objectstore", func(b *testing.B) {
		c := harness.StartCluster(b, harness.Options{Plaintext: true, Flags: flags(readThroughFlags())})
		topic := c.CreateTopic(topicName, 3, nil)
		load(b, leaders(c, topic), time.Minute, total, 16)
		waitInObjectStore(b, c)
		gets := c.Proxy.Count(http.MethodGet, ".seg")
		var rates []float64
		for b.Loop() {
			for range fullOrShort(5, 1) {
				rates = append(rates, readAll(b, leaders(c, c.Topic(topicName))))
			}
		}
		b.Logf("MB/s: %.0f, with %d GETs", rates, c.Proxy.Count(http.MethodGet, ".seg")-gets)
		b.ReportMetric(median(rates), "MB/s")
		checkResult(b, "consume from the object store", median(rates), "MB/s", atLeast(100))
	})
}

// readThroughFlags returns flags that minimize local data, so that reads go to the object store.
func readThroughFlags() map[string]string {
	return map[string]string{
		"tail-bytes": "0", "cache-bytes": "24MiB", "upload-bytes": "16MiB", "upload-interval": "1s", "checkpoint-bytes": "1MiB", "log-retain-bytes": "0",
	}
}

// waitInObjectStore waits until all records are uploaded and the logs are truncated.
func waitInObjectStore(b *testing.B, c *harness.Cluster) {
	b.Helper()
	awaitMetric(b, c, "streamhouse_shard_upload_backlog_bytes", 0)
	awaitMetric(b, c, "streamhouse_shard_log_bytes", 4<<20)
}

// awaitMetric waits until every series of a gauge is at most limit on all nodes.
func awaitMetric(b *testing.B, c *harness.Cluster, gauge string, limit float64) {
	b.Helper()
	harness.Eventually(b, 2*time.Minute, fmt.Sprintf("%s is at most %.0f", gauge, limit), func(ctx context.Context) error {
		err := checkGauge(ctx, c, gauge, limit)
		if err != nil {
			sleep(ctx, 200*time.Millisecond) // Poll slowly, because scrapes add to the CPU time being measured.
		}
		return err
	})
}

// checkGauge returns an error unless every series of a gauge is at most limit on all nodes.
func checkGauge(ctx context.Context, c *harness.Cluster, gauge string, limit float64) error {
	for _, n := range c.Nodes {
		m, err := n.Metrics(ctx)
		if err != nil {
			return err
		}
		for _, s := range m.Select(gauge, nil) {
			if v := s.GetGauge().GetValue(); v > limit {
				return fmt.Errorf("%s reports %.0f", n.ID, v)
			}
		}
	}
	return nil
}
