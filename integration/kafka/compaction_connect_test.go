//go:build nightly

package kafka_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// Kafka Connect keeps its connectors and their offsets when its three internal topics are compacted, and both the worker
// and the cluster restart. A deleted connector stays deleted after its tombstones were removed.
func TestKafkaConnectSurvivesCompaction(t *testing.T) {
	c := startCompactingCluster(t)
	var settings []string
	for _, kind := range []string{"config", "offset", "status"} { // Connect passes these on as topic configs.
		settings = append(settings, kind+".storage.min.cleanable.dirty.ratio=0", kind+".storage.delete.retention.ms=0")
	}
	w := newConnectWorker(t, c, settings...)
	worker := w.start(t)
	w.putSource(t, "deleted", "other-numbers", 10)
	w.waitOffset(t, "deleted", 10)
	w.putSink(t)
	for _, end := range []int{100, 200, 300} {
		w.putSource(t, "source", "numbers", end)
		w.waitOffset(t, "source", end)
		if end == 100 {
			w.call(t, http.MethodDelete, "/connectors/deleted", nil)
		}
	}
	w.waitNumbers(t, 300)
	_ = worker.Terminate(connectTimeout) // The JVM exits with the code 143.
	require.False(t, worker.Running())

	for _, topic := range []string{"connect-configs", "connect-offsets", "connect-status"} {
		c.WaitUploaded(topic, syncTimeout)
		var written int64
		for _, p := range c.Topic(topic).GetPartitions() {
			written += p.GetUploadedEndOffset()
		}
		keys := make(map[string]bool)
		harness.Eventually(t, compactionTimeout, topic+" is compacted", func(ctx context.Context) error {
			clear(keys)
			return c.readAll(ctx, topic, func(r *streamhousev1.ConsumedRecord) error {
				key := string(r.GetKey())
				if keys[key] || key == "connector-deleted" {
					return fmt.Errorf("the key %s has an obsolete record", key)
				}
				keys[key] = true
				return nil
			})
		})
		require.Less(t, int64(len(keys)), written, topic)
		t.Logf("%s keeps %d of %d records", topic, len(keys), written)
	}
	c.KillAll()
	c.Start()
	c.WaitInSync(syncTimeout)

	w.start(t)
	w.waitOffset(t, "source", 300)
	var connectors []string
	require.NoError(t, json.Unmarshal([]byte(w.call(t, http.MethodGet, "/connectors", nil)), &connectors))
	require.ElementsMatch(t, []string{"source", "sink"}, connectors)
	require.Contains(t, w.call(t, http.MethodGet, "/connectors/source/config", nil), `"end":"300"`)
	w.putSource(t, "source", "numbers", 400)
	w.waitOffset(t, "source", 400)
	w.waitNumbers(t, 400) // A connector that had lost its offset would have repeated numbers.
}

// waitOffset waits until the worker has stored an offset of a source connector.
func (w connectWorker) waitOffset(t *testing.T, connector string, next int) {
	t.Helper()
	harness.Eventually(t, connectTimeout, fmt.Sprintf("%s has the offset %d", connector, next), func(context.Context) error {
		offsets := w.call(t, http.MethodGet, "/connectors/"+connector+"/offsets", nil) //nolint:contextcheck // call has its own timeout
		if !strings.Contains(offsets, fmt.Sprintf(`{"next":%d}`, next)) {
			return fmt.Errorf("got %s", offsets)
		}
		return nil
	})
}
