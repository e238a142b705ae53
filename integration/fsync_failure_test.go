//go:build root

package integration_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// A node exits when an fsync fails. After a restart, it must use the bytes on disk, not those left in the page cache.
// Otherwise, records that it serves or acknowledges afterwards could be lost in a power cut.
func TestRestartAfterFailedFsync(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Flags: fastUploadFlags(map[string]string{"shards": "1"})})
	n := c.Nodes[0]
	disk := harness.NewThinDisk(t)
	n.Dir = disk.Dir
	c.Start()
	c.WaitInSync(syncTimeout)
	c.CreateTopic("orders", 1, nil)
	write := func(ctx context.Context, value string) error {
		_, err := produce(ctx, n, "orders", 0, value, streamhousev1.Acks_ACKS_QUORUM)
		return err
	}
	require.NoError(t, write(callContext(t), "before"))
	acknowledged := []string{"before"}

	require.NoError(t, disk.Exhaust())
	harness.Eventually(t, syncTimeout, "the node exits", func(ctx context.Context) error {
		if !n.Running() {
			return nil
		}
		if value := fmt.Sprint("while the disk fails ", len(acknowledged)); write(ctx, value) == nil { // a write still succeeds if its block was already allocated
			acknowledged = append(acknowledged, value)
		}
		return errors.New("the node is still running")
	})
	require.NoError(t, disk.ReleaseSpace())
	for _, value := range []string{"after the start", "after the power cut"} {
		n.Start()
		harness.Eventually(t, syncTimeout, "the node accepts writes again", func(ctx context.Context) error { return write(ctx, value) })
		acknowledged = append(acknowledged, value)
		res, err := consume(callContext(t), n, "orders", 0, 0, 0)
		require.NoError(t, err)
		var stored []string
		for _, r := range res.GetRecords() {
			stored = append(stored, string(r.GetValue()))
		}
		require.Subset(t, stored, acknowledged)
		n.Kill()
		require.NoError(t, disk.Remount())
	}
}
