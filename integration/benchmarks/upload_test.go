package benchmarks

import (
	"testing"
	"time"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// BenchmarkUpload measures how fast one shard uploads one partition to a store that limits each connection. The limit is
// about a sixteenth of Amazon S3's, so that the machine is not the bottleneck, and both sizes are a sixteenth of their
// defaults.
func BenchmarkUpload(b *testing.B) {
	speed := harness.DistantStore()
	speed.BytesPerSecond /= 16
	c := harness.NewCluster(b, harness.Options{Nodes: 1, Plaintext: true, Flags: flags(map[string]string{
		"shards": "1", "upload-bytes": "4MiB", "upload-memory": "20MiB", "upload-interval": "100ms", "merge-bytes-per-second": "0",
	})})
	d := dataset{topic: topicName, partitions: 1, records: fullOrShort[int64](256<<10, 100)}
	cl := d.producer(b, startForKafka(c))
	defer cl.Close()
	createKafkaTopic(b, cl, d.topic, d.partitions)
	c.Proxy.SetSpeed(speed)
	var ratios []float64
	for b.Loop() {
		for range fullOrShort(3, 1) {
			start := time.Now()
			d.write(b, cl, 0, d.records)
			awaitMetric(b, c, "streamhouse_shard_upload_backlog_bytes", 0)
			ratios = append(ratios, float64(d.bytes())/time.Since(start).Seconds()/speed.BytesPerSecond)
		}
	}
	b.Logf("ratio in each round: %.2f", ratios)
	checkResult(b, "a shard's upload rate vs. one connection's limit", median(ratios), "×", atLeast(4))
}
