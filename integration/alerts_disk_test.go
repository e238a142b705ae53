//go:build root

package integration_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// alertDiskBytes is the size of the disk that the scenarios fill and stall.
const alertDiskBytes = 1 << 30

// startDiskCluster starts a single node with a dedicated disk.
func startDiskCluster(t *testing.T) *alertEnv {
	t.Helper()
	disk := harness.NewDisk(t, alertDiskBytes)
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Flags: fastUploadFlags(map[string]string{
		"upload-interval": "200ms", "checkpoint-bytes": "64KiB", "log-retain-bytes": "0", "tail-bytes": "0",
		"cache-bytes":   "1MiB",
		"disk-min-free": "128MiB",
	})})
	c.Nodes[0].Dir = disk.Dir
	advertiseKafkaHost(t, c.Nodes[0])
	c.Nodes[0].Mount(withKafkaHost(t, c.Nodes[0]))
	c.Start()
	c.WaitInSync(syncTimeout)
	// Put each topic on its own shard, so that one fault does not affect the records of another scenario.
	for _, topic := range []string{"history", "missing", "stalled"} {
		c.CreateTopic(topic, 1, nil)
	}
	require.ElementsMatch(t, []string{"/0/", "/1/", "/2/"}, []string{
		shardKeyPart(c, "history"), shardKeyPart(c, "missing"), shardKeyPart(c, "stalled"),
	})
	return &alertEnv{c: c, disk: disk}
}

// coldReads repeatedly reads records from the object store that are too large for the cache to prefetch.
func coldReads(t *testing.T, env *alertEnv) func() {
	t.Helper()
	const objects = 12
	value := strings.Repeat("h", 1<<20)
	for range objects {
		_, err := produce(callContext(t), env.c.Nodes[0], "history", 0, value, streamhousev1.Acks_ACKS_DURABLE)
		require.NoError(t, err)
	}
	// Wait for the log to be truncated before the disk stalls, because records in the log are not read through the
	// cache. The last record may stay there until another one is appended.
	waitSum(t, env.c, "streamhouse_shard_log_bytes", nil, func(sum float64) bool { return sum < 2<<20 })
	next := int64(0)
	return repeatInBackground(t, 50*time.Millisecond, func(ctx context.Context) {
		_, _ = env.c.Nodes[0].Consume(ctx, &streamhousev1.ConsumeRequest{Topic: "history", Offset: next % objects, MaxRecords: 1})
		next++
	})
}

// missingObject makes the object store report an object as missing, and reads a record from that object.
func missingObject(t *testing.T, env *alertEnv) func() {
	t.Helper()
	n := env.c.Nodes[0]
	removeFault := env.c.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodGet}, Key: shardKeyPart(env.c, "missing"), Status: http.StatusNotFound})
	harness.Eventually(t, syncTimeout, "reading a missing object fails with CORRUPT_DATA", func(ctx context.Context) error {
		// The log is truncated only when another record is appended after the uploaded ones.
		if _, err := produce(ctx, n, "missing", 0, strings.Repeat("d", 32<<10), streamhousev1.Acks_ACKS_DURABLE); err != nil {
			return err
		}
		if _, err := consume(ctx, n, "missing", 0, 0, 0); !harness.IsCode(err, codes.DataLoss, "CORRUPT_DATA") {
			return fmt.Errorf("consume: %w", errors.Join(errors.New("unexpected result"), err))
		}
		return nil
	})
	return removeFault
}

// oneRejectedUpload makes the object store reject a single PUT.
func oneRejectedUpload(t *testing.T, env *alertEnv) func() {
	t.Helper()
	env.c.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Key: shardKeyPart(env.c, "stalled"), Status: http.StatusForbidden, Times: 1})
	_, err := produce(callContext(t), env.c.Nodes[0], "stalled", 0, "v", 0)
	require.NoError(t, err)
	failedPuts := harness.Labels{"operation": "PUT", "error_type": "failed"}
	waitSum(t, env.c, "streamhouse_s3_errors_total", failedPuts, func(sum float64) bool { return sum == 1 })
	return func() {}
}

// fullDisk fills the disk until the free space is only 64 MiB above --disk-min-free.
func fullDisk(t *testing.T, env *alertEnv) func() {
	t.Helper()
	free := int64(env.c.Nodes[0].MustScrape(t).Sum("streamhouse_disk_free_bytes", nil))
	const leftBytes = 192 << 20
	require.Greater(t, free, int64(2*leftBytes), "the disk is already nearly full")
	return env.disk.Fill(free - leftBytes)
}

// stalledDisk stalls the disk while a write is pending.
func stalledDisk(t *testing.T, env *alertEnv) func() {
	t.Helper()
	env.disk.Stall()
	stopWrites := repeatInBackground(t, 100*time.Millisecond, func(ctx context.Context) {
		_, _ = produce(ctx, env.c.Nodes[0], "stalled", 0, "v", 0)
	})
	return func() {
		stopWrites()
		env.disk.Resume()
	}
}
