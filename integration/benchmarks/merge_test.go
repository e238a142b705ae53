package benchmarks

import (
	"context"
	"encoding/binary"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// BenchmarkMerge measures merges and compaction with real nodes. BenchmarkPolicy in shard/merge covers the weeks of
// uploads that a real run cannot.
func BenchmarkMerge(b *testing.B) {
	b.Run("updates", measureBucketGrowth)
	b.Run("keys", measureCompactionMemory)
}

// startForMerges starts a cluster in which only the merger reads objects.
func startForMerges(b *testing.B, nodes int, objectDir string, extraFlags map[string]string) *history {
	b.Helper()
	f := flags(extraFlags)
	f["scrub-bytes-per-second"] = "0"
	c := harness.NewCluster(b, harness.Options{Nodes: nodes, Plaintext: true, Flags: f, ObjectDir: objectDir})
	return &history{Cluster: c, kafkaAddrs: startForKafka(c)}
}

// restartMerging restarts all nodes with a rate for merges.
func (h *history) restartMerging(b *testing.B, rate string) {
	b.Helper()
	h.KillAll()
	for _, n := range h.Nodes {
		n.SetFlag("merge-bytes-per-second", rate)
		n.Start()
	}
	h.WaitInSync(time.Minute)
	balanceLeaders(b, h.Cluster)
}

// writeKeys writes one small record for each number in [from, to), with the number modulo keys as its key.
func writeKeys(b *testing.B, h *history, from, to, keys uint64) {
	b.Helper()
	cl := kafkaClient(b, h.kafkaAddrs, kgo.DefaultProduceTopic(topicName), kgo.UnknownTopicRetries(-1), kgo.MaxBufferedRecords(200_000))
	defer cl.Close()
	firstErr := kgo.AbortingFirstErrPromise(cl)
	for number := from; number < to; number++ {
		data := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(make([]byte, 0, 16), number%keys), number)
		cl.Produce(b.Context(), &kgo.Record{Key: data[:8], Value: data[8:]}, firstErr.Promise())
	}
	require.NoError(b, firstErr.Err())
	harness.Eventually(b, time.Minute, "the records are uploaded", func(ctx context.Context) error {
		return checkGauge(ctx, h.Cluster, "streamhouse_shard_upload_backlog_bytes", 0)
	})
}

// measureBucketGrowth checks that the bucket stops growing while 1,000 keys are updated a million times.
func measureBucketGrowth(b *testing.B) {
	h := startForMerges(b, 1, "", map[string]string{"upload-interval": "100ms", "object-grace": "1s"})
	h.CreateTopic(topicName, 1, map[string]string{"cleanup.policy": "compact"})
	step := fullOrShort[uint64](200_000, 2000)
	var sizes []float64
	for b.Loop() {
		for i := range fullOrShort[uint64](5, 1) {
			writeKeys(b, h, i*step, (i+1)*step, 1000)
			sleep(b.Context(), fullOrShort(8*time.Second, 0)) // This covers a pass, a metadata backup and several graces.
			sizes = append(sizes, segmentObjectBytes(b, h.Cluster))
		}
	}
	b.Logf("bytes in the bucket after each %d updates: %.0f", step, sizes)
	// The size varies by up to the dirty ratio's factor of 2. Without compaction, it would grow fivefold.
	checkResult(b, "bucket after 1,000,000 updates of 1000 keys vs. after 200,000", sizes[len(sizes)-1]/sizes[0], "×", atMost(2))
}

func segmentObjectBytes(b *testing.B, c *harness.Cluster) (bytes float64) {
	b.Helper()
	objects, err := c.Gateway.Objects(b.Context(), harness.Bucket, "")
	require.NoError(b, err)
	for name, size := range objects {
		if strings.HasSuffix(name, ".seg") {
			bytes += float64(size)
		}
	}
	return bytes
}

// measureCompactionMemory measures how much a node's resident memory grows while it compacts a partition with five times
// as many keys as fit into the default --merge-memory.
func measureCompactionMemory(b *testing.B) {
	// The cache of the newest records is off. The collector's headroom for it would count as memory of the pass.
	h := startForMerges(b, 1, "", map[string]string{"merge-bytes-per-second": "0", "tail-bytes": "0", "upload-interval": fullOrShort("2s", "100ms")})
	h.CreateTopic(topicName, 1, map[string]string{"cleanup.policy": "compact", "segment.ms": "1"})
	keys := fullOrShort[uint64](50_000_000, 1000)
	writeKeys(b, h, 0, keys+keys/5, keys)
	before := h.Topic(topicName).GetPartitions()[0].GetSegmentBytes()
	h.restartMerging(b, "0")
	sleep(b.Context(), fullOrShort(3*time.Second, 0))
	idle, peak := residentMB(b, h.Nodes[0].Process().PID()), 0.0
	h.restartMerging(b, "1GiB")
	for b.Loop() {
		harness.Eventually(b, 30*time.Minute, "the partition is compacted", func(ctx context.Context) error {
			peak = max(peak, residentMB(b, h.Nodes[0].Process().PID()))
			if passes, err := h.Sum(ctx, "streamhouse_compaction_passes_total", nil); err != nil || passes == 0 {
				return errors.Join(errors.New("no pass has finished"), err)
			}
			return nil
		})
	}
	require.Less(b, h.Topic(topicName).GetPartitions()[0].GetSegmentBytes(), before)
	label := "compaction of 50 million keys in 60 million records: "
	checkResult(b, label+"added resident memory", (peak-idle)*1e6/(1<<20), "MiB", atMost(300))
	for _, direction := range []string{"read", "written"} {
		bytes := h.MustSum("streamhouse_merge_bytes_total", harness.Labels{"direction": direction})
		addResult(result{label: label + "bytes " + direction + " vs. size of the partition", value: bytes / float64(before), unit: "×"})
	}
}
