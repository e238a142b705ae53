package integration_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// When retention has deleted the requested offset, the error includes the log start offset.
func TestConsumeBelowLogStartOffset(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Nodes: 1, Flags: fastUploadFlags(nil)})
	c.CreateTopic("orders", 1, map[string]string{"retention.bytes": "1"})
	cl := c.Client(client.Config{})
	p, err := client.NewProducer(cl, client.ProducerConfig{})
	require.NoError(t, err)
	defer func() { require.NoError(t, p.Close(t.Context())) }()
	harness.Eventually(t, syncTimeout, "retention removes records", func(ctx context.Context) error {
		if err := p.ProduceSync(ctx, &client.Record{Topic: "orders", Value: []byte("line")}); err != nil {
			return err
		}
		offsets, err := client.NewAdmin(cl).ListOffsets(ctx, "orders", client.LogStart)
		if err == nil && offsets[0] == 0 {
			err = errors.New("the log start offset is still 0")
		}
		return err
	})
	_, err = consume(callContext(t), c.Nodes[0], "orders", 0, 0, 0)
	require.Equal(t, "OFFSET_OUT_OF_RANGE", harness.Reason(err), harness.Describe(err))
	require.Contains(t, harness.ErrorMetadata(err), "log_start_offset")
}

// The objects of a deleted topic are removed from the bucket, and the objects of other topics are kept.
func TestJanitorDeletesObjectsOfDeletedTopic(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(map[string]string{
		"upload-interval": "200ms", "object-grace": "2s", "undelete-window": "2s",
	})})
	countObjects := func() int {
		list, err := c.Gateway.Objects(t.Context(), harness.Bucket, "test/")
		require.NoError(t, err)
		n := 0
		for key := range list {
			if strings.HasSuffix(key, ".seg") {
				n++
			}
		}
		return n
	}
	c.CreateTopic("kept", 3, nil)
	c.CreateTopic("gone", 3, nil)
	kept, gone := harness.NewLedger("kept"), harness.NewLedger("gone")
	c.ProduceN(kept, harness.ProducerConfig{Name: "p", Partitions: 3}, 10)
	waitUploaded(t, c, "kept")
	baseline := countObjects()
	c.ProduceN(gone, harness.ProducerConfig{Name: "p", Partitions: 3}, 10)
	waitUploaded(t, c, "gone")
	require.Greater(t, countObjects(), baseline)

	_, err := c.Nodes[0].DeleteTopic(callContext(t), &streamhousev1.DeleteTopicRequest{Name: "gone"})
	require.NoError(t, err)
	harness.Eventually(t, syncTimeout, "the deleted topic's objects are removed", func(context.Context) error {
		if n := countObjects(); n > baseline {
			return fmt.Errorf("%d objects, want at most %d", n, baseline)
		}
		return nil
	})
	kept.Verify(t, c.Nodes...)
	_, err = consume(callContext(t), c.Nodes[1], "gone", 0, 0, 0)
	require.True(t, harness.IsCode(err, codes.NotFound, "TOPIC_NOT_FOUND"), harness.Describe(err))

	// The name can be reused, and the new topic shares nothing with the old one.
	c.CreateTopic("gone", 3, nil)
	recreated := harness.NewLedger("gone")
	c.ProduceN(recreated, harness.ProducerConfig{Name: "again", Partitions: 3}, 5)
	recreated.Verify(t, c.Nodes...)
}
