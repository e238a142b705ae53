//go:build nightly

package mirror_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

func TestControllerWorksAcrossNodesAndLeaders(t *testing.T) {
	const topic = "handed-over"
	src, c := sharedSource(t), startTarget(t, harness.Options{Nodes: 3})
	src.createTopic(topic, 3)
	src.write(topic, 0, 10)
	out, err := c.tryRun("mirror", "create", "old", "--source", c.addrs[0], "--topics", topic)
	require.Error(t, err)
	require.Contains(t, out, "cannot mirror itself")
	out, err = c.tryRun("mirror", "create", "old", "--source", src.addrs[0], "--topics", topic, "--secret", "missing")
	require.Error(t, err)
	require.Contains(t, out, fmt.Sprintf("%s, %s, %s cannot use it", c.Nodes[0].ID, c.Nodes[1].ID, c.Nodes[2].ID))

	c.createMirror("old", src, "--topics", topic)
	c.awaitCopied("old", src, topic)
	for _, n := range c.Nodes {
		harness.Eventually(t, waitTimeout, "the progress on "+n.ID, func(ctx context.Context) error {
			res, err := streamhousev1.NewMirrorServiceClient(n.Conn).ListMirrors(ctx, &streamhousev1.ListMirrorsRequest{})
			if err == nil && res.GetMirrors()[0].GetSourceSeenMs() == 0 {
				return fmt.Errorf("it is unknown: %v", res)
			}
			return err
		})
	}

	// An open transaction holds the promotion until its leader is dead.
	producer := src.newClient(kgo.TransactionalID(topic), kgo.TransactionTimeout(10*time.Minute))
	require.NoError(t, producer.BeginTransaction())
	require.NoError(t, src.produceWith(producer, numberedRecords(topic, 1, 5)...))
	_, err = c.mirrors().PromoteMirror(t.Context(), &streamhousev1.PromoteMirrorRequest{Name: "old", TimeoutMs: time.Hour.Milliseconds()})
	require.NoError(t, err)
	c.awaitStatus("old", "the promotion names its obstacle", func(status *streamhousev1.GetMirrorResponse) error {
		if got := topicStatus(status, topic); !strings.Contains(got.GetMessage(), topic+"/1 has an open transaction at offset 0") {
			return fmt.Errorf("got %v", got)
		}
		return nil
	})
	c.MetadataLeader().Kill()
	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	c.awaitState("old", topic, "promoted")
	require.Equal(t, 15, requireEqualRecords(t, src, c.side, topic))
	src.write(topic, 2, 4)
	c.awaitMirrorMetric("stray_records", nil, 4)

	c.MetadataLeader().Kill()
	status := c.status("old")
	require.Equal(t, "promoted", status.GetMirror().GetState())
	require.Contains(t, status.GetMirror().GetError(), "the metadata leader is unavailable")
}
