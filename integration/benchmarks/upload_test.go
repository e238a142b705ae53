package benchmarks

import (
	"testing"
	"time"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// BenchmarkUpload fails if a shard's parallel uploads miss their target.
func BenchmarkUpload(b *testing.B) {
	r := measureUpload(b)
	checkResult(b, r.label, r.value, r.unit, r.target)
}

// measureUpload measures how fast one shard uploads one partition to a store that limits each connection. The limit is
// about a sixteenth of Amazon S3's, so that the machine is not the bottleneck, and both sizes are a sixteenth of their
// defaults.
func measureUpload(b *testing.B) result {
	b.Helper()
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
	var rates []float64
	for b.Loop() {
		for range fullOrShort(3, 1) {
			start := time.Now()
			d.write(b, cl, 0, d.records)
			awaitMetric(b, c, "streamhouse_shard_upload_backlog_bytes", 0)
			rates = append(rates, float64(d.bytes())/time.Since(start).Seconds()/1e6)
		}
	}
	b.Logf("MB/s in each round: %.1f", rates)
	limit := speed.BytesPerSecond / 1e6
	return result{
		label: "a shard's upload rate vs. one connection's limit", value: median(rates) / limit, target: atLeast(4),
		medians: formatMedians(rates, []float64{limit}, "MB/s"),
	}
}
