package benchmarks

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// history is a cluster whose topics are only in the object store.
type history struct {
	*harness.Cluster
	kafkaAddrs []string
	kafka      consumerKind
	goClient   consumerKind
}

// drainFlags returns flags that make the nodes upload all records at once and truncate their logs.
func drainFlags() map[string]string {
	return map[string]string{"upload-interval": "50ms", "checkpoint-bytes": "1KiB", "log-retain-bytes": "0"}
}

// startHistory starts a cluster without the background work that reads objects, because its GETs would count as those of
// a replay. Without merges, a replay also finds the segments as they were uploaded, which is the worst case.
func startHistory(b *testing.B, f map[string]string) *history {
	b.Helper()
	f["scrub-bytes-per-second"] = "0"
	if strings.Contains(commandOutput(b, harness.Binary(b), "server", "--help"), "--merge-bytes-per-second") {
		f["merge-bytes-per-second"] = "0" // Earlier releases reject this flag.
	}
	if testing.Short() { // Restarts take too long for a smoke test, so these nodes keep almost nothing from the start.
		maps.Copy(f, drainFlags())
		f["tail-bytes"], f["cache-bytes"] = "0", "1MiB"
	}
	c := harness.NewCluster(b, harness.Options{Nodes: fullOrShort(3, 1), Plaintext: true, Flags: f})
	addrs := startForKafka(c)
	return &history{c, addrs, kafkaConsumers(addrs), goConsumers(c)}
}

// restart restarts all nodes, which empties their caches. The extra flags apply only to this start.
func (h *history) restart(b *testing.B, extraFlags map[string]string) {
	b.Helper()
	if testing.Short() {
		return
	}
	h.KillAll()
	h.Proxy.SetSpeed(harness.InstantStore())
	for _, n := range h.Nodes {
		for name, value := range extraFlags {
			n.SetFlag(name, value)
		}
		n.Start()
		for name := range extraFlags {
			n.SetFlag(name, "")
		}
	}
	h.WaitInSync(time.Minute)
	balanceLeaders(b, h.Cluster)
}

// balanceLeaders spreads the shard leaders evenly. The controller would do so only after five seconds, in the middle of a
// measurement.
func balanceLeaders(b *testing.B, c *harness.Cluster) {
	b.Helper()
	harness.Eventually(b, time.Minute, "the leaders are balanced", func(ctx context.Context) error {
		st, err := c.TryStatus(ctx)
		errs := []error{err}
		for i, s := range st.GetShards() {
			if n := c.Nodes[i%len(c.Nodes)]; s.GetLeader() != n.ID {
				_, err := n.TransferLeader(ctx, &streamhousev1.TransferLeaderRequest{Shard: s.GetShard(), NodeId: n.ID})
				errs = append(errs, fmt.Errorf("shard %d was led by %q", s.GetShard(), s.GetLeader()), err)
			}
		}
		return errors.Join(errs...)
	})
}

// load writes a dataset with the default settings, so that its objects have their usual size and layout, and then
// removes it from the local logs.
func (h *history) load(b *testing.B, d dataset) {
	b.Helper()
	h.restart(b, nil)
	d.load(b, h.kafkaAddrs)
	h.restart(b, drainFlags())
	h.awaitTruncation(b)
}

// loadInUploads writes a dataset in equal parts, each of which is uploaded before the next one is written.
func (h *history) loadInUploads(b *testing.B, d dataset, uploads int64) {
	b.Helper()
	h.restart(b, nil) // With a short upload interval, the uploads would split some of the parts.
	h.CreateTopic(d.topic, d.partitions, nil)
	p, err := client.NewProducer(h.Client(client.Config{}), client.ProducerConfig{Acks: client.AcksDurable, Partitioner: client.Manual})
	require.NoError(b, err)
	content := incompressibleValue()
	for i := range uploads {
		var records []*client.Record
		for number := i * d.records / uploads; number < (i+1)*d.records/uploads; number++ {
			records = append(records, &client.Record{Topic: d.topic, Partition: d.partitionOf(number), Value: numbered(content, number)})
		}
		require.NoError(b, p.ProduceSync(b.Context(), records...))
	}
	require.NoError(b, p.Close(b.Context()))
	h.restart(b, drainFlags())
	h.awaitTruncation(b)
}

// awaitTruncation waits until the local logs are almost empty. A shard takes another checkpoint only after its log has
// grown, so the function keeps writing a few records to another topic.
func (h *history) awaitTruncation(b *testing.B) {
	b.Helper()
	filler := dataset{topic: "filler", partitions: int32(len(h.Status().GetShards()))}
	h.CreateTopic(filler.topic, filler.partitions, nil)
	cl := filler.producer(b, h.kafkaAddrs)
	defer cl.Close()
	harness.Eventually(b, time.Minute, "the logs are truncated", func(ctx context.Context) error {
		filler.write(b, cl, 0, int64(filler.partitions)) //nolint:contextcheck // a failed write fails the benchmark, and is not retried
		sleep(ctx, 200*time.Millisecond)
		return checkGauge(ctx, h.Cluster, "streamhouse_shard_log_bytes", 16<<10)
	})
}

// prepare leaves the nodes with default settings and empty caches, behind a store of the given speed.
func (h *history) prepare(b *testing.B, speed harness.StoreSpeed) {
	b.Helper()
	h.restart(b, nil)
	quiesce(b)
	h.Proxy.SetSpeed(speed)
}

// requireFromStore fails unless the nodes have downloaded the records that they delivered.
func requireFromStore(b *testing.B, downloads harness.Downloads, deliveredBytes int64) {
	b.Helper()
	cachedBytes := fullOrShort[int64](0, 2<<20) // The smoke test does not empty the caches.
	require.GreaterOrEqual(b, downloads.Bytes, deliveredBytes-cachedBytes, "some records did not come from the object store")
}
