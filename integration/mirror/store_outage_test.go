//go:build nightly

package mirror_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

func TestCopyContinuesAfterAnOutageOfTheObjectStore(t *testing.T) {
	const topic, records = "outage", 5000
	source, c := sharedSource(t), startTarget(t, harness.Options{Nodes: 1})
	source.createTopic(topic, 3)
	c.createMirror("old", source, "--topics", topic)
	for name, fault := range map[string]harness.ProxyFault{
		"closed connections": {Drop: true},
		"status 503":         {Status: http.StatusServiceUnavailable},
		"lost responses":     {DropResponse: true},
	} {
		before, failures := c.ends(topic), c.MustSum("streamhouse_mirror_copy_errors_total", nil)
		heal := c.Proxy.Inject(fault)
		for p := range before {
			source.write(topic, int32(p), records)
		}
		status := c.awaitStatus("old", "the status shows the outage", func(status *streamhousev1.GetMirrorResponse) error {
			if st := topicStatus(status, topic); st.GetProgress().GetLagRecords() != 3*records || st.GetMessage()+status.GetMirror().GetError() == "" {
				return fmt.Errorf("the status is %v", status)
			}
			return nil
		})
		require.Equal(t, "mirroring", topicStatus(status, topic).GetState())
		require.Equal(t, before, c.ends(topic), "readers see only what the bucket has")
		require.Greater(t, c.MustSum("streamhouse_mirror_copy_errors_total", nil), failures)
		t.Log(c.run("mirror", "status", "old"))

		heal()
		healed := time.Now()
		c.awaitCopied("old", source, topic)
		t.Logf("%s: caught up %.1f s after the outage, with %d equal records", name, time.Since(healed).Seconds(), requireEqualRecords(t, source, c.side, topic))
		c.awaitStatus("old", "the error is cleared", func(status *streamhousev1.GetMirrorResponse) error {
			if message := topicStatus(status, topic).GetMessage() + status.GetMirror().GetError(); message != "" {
				return fmt.Errorf("the status says %q", message)
			}
			return nil
		})
	}
	c.awaitMirrorMetric("copied_records_total", nil, 9*records)
	c.awaitMirrorMetric("memory_bytes", nil, 0)
}
