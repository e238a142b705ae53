package integration_test

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// checkNoFileContains returns an error if a file in the node's data directory contains text.
func checkNoFileContains(n *harness.Node, text string) error {
	return filepath.WalkDir(n.Dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		b, err := os.ReadFile(path)
		if bytes.Contains(b, []byte(text)) {
			return fmt.Errorf("%s contains %q", path, text)
		}
		return err
	})
}

// Deleted records leave the data directories of an idle cluster, including that of a node that was down when they
// expired. The records that were not deleted remain readable, also after a restart.
func TestDeletedRecordsLeaveTheDisks(t *testing.T) {
	t.Parallel()
	const marker = "personal data that must not stay"
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(map[string]string{
		"shards": "2", "log-retain-age": "4s", "log-retain-bytes": "1MiB", "checkpoint-bytes": "4MiB", // small WAL segments are quick to search
	})})
	c.CreateTopic("kept", 2, nil)
	c.CreateTopic("expired", 1, map[string]string{"retention.ms": "1000"})
	c.CreateTopic("deleted", 1, nil)
	ledger := harness.NewLedger("kept")
	c.ProduceN(ledger, harness.ProducerConfig{Name: "before", Partitions: 2}, 3)
	c.WaitInSync(syncTimeout)
	retry := func(call func(context.Context, *harness.Client) error) {
		require.NoError(t, harness.Retry(callContext(t), c.Clients(), call))
	}
	for _, topic := range []string{"expired", "deleted"} {
		retry(func(ctx context.Context, client *harness.Client) error {
			_, err := client.Produce(ctx, &streamhousev1.ProduceRequest{Topic: topic, Record: &streamhousev1.Record{Value: []byte(marker)}})
			return err
		})
	}
	// Kill a node that has the marker on disk. That also proves that a search can find the marker.
	down := c.Nodes[0]
	if checkNoFileContains(down, marker) == nil {
		down = c.Nodes[1]
	}
	down.Kill()
	require.ErrorContains(t, checkNoFileContains(down, marker), marker)
	retry(func(ctx context.Context, client *harness.Client) error {
		_, err := client.DeleteTopic(ctx, &streamhousev1.DeleteTopicRequest{Name: "deleted"})
		if harness.IsCode(err, codes.NotFound, "TOPIC_NOT_FOUND") { // an earlier attempt succeeded
			return nil
		}
		return err
	})

	waitErased := func(n *harness.Node) {
		harness.Eventually(t, syncTimeout, "the records leave node "+n.ID, func(ctx context.Context) error {
			m, err := n.Metrics(ctx)
			if err != nil {
				return err
			}
			const oldest = "streamhouse_shard_log_oldest_record_seconds"
			if shards, sum := len(m.Select(oldest, nil)), m.Sum(oldest, nil); shards != 2 || sum > 0 {
				return fmt.Errorf("the oldest records of %d shards have a total age of %.1f s", shards, sum)
			}
			return checkNoFileContains(n, marker)
		})
	}
	for _, n := range c.Others(down) {
		waitErased(n)
	}
	down.Start()
	waitErased(down)
	ledger.Verify(t, c.Nodes...)

	c.KillAll()
	c.Start()
	c.ProduceN(ledger, harness.ProducerConfig{Name: "after", Partitions: 2}, 3)
	c.WaitInSync(syncTimeout)
	ledger.Verify(t, c.Nodes...)
	for _, n := range c.Nodes {
		require.NotContains(t, n.Logs(), "replica is lost")
	}
}
