package kafka_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

const connectTimeout = 2 * time.Minute

// A Kafka Connect worker, which keeps its state in compacted topics, runs a source and a sink connector.
func TestKafkaConnect(t *testing.T) {
	t.Parallel()
	w := newConnectWorker(t, startCluster(t))
	w.start(t)
	w.putSource(t, "source", "numbers", 100)
	w.putSink(t)
	w.waitNumbers(t, 100)
}

// connectWorker is a Kafka Connect worker that has the connectors of Pipe.java.
type connectWorker struct {
	dir, restAddr string
}

// newConnectWorker prepares a worker with additional NAME=VALUE settings.
func newConnectWorker(t *testing.T, c *cluster, settings ...string) connectWorker {
	t.Helper()
	w := connectWorker{dir: t.TempDir(), restAddr: harness.FreeAddr(t)}
	run(t, "", nil, "../harness/kafka/kafka.sh", "compile", w.dir, "clients/Pipe.java")
	services := filepath.Join(w.dir, "META-INF", "services")
	require.NoError(t, os.MkdirAll(services, 0o700))
	for kind, class := range map[string]string{"source.SourceConnector": "Pipe$Source", "sink.SinkConnector": "Pipe$Sink"} {
		require.NoError(t, os.WriteFile(filepath.Join(services, "org.apache.kafka.connect."+kind), []byte(class+"\n"), 0o600))
	}
	converter := "org.apache.kafka.connect.storage.StringConverter"
	require.NoError(t, os.WriteFile(filepath.Join(w.dir, "worker.properties"), fmt.Appendf(nil, `bootstrap.servers=%s
group.id=connect
key.converter=%s
value.converter=%s
offset.storage.topic=connect-offsets
config.storage.topic=connect-configs
status.storage.topic=connect-status
offset.flush.interval.ms=500
plugin.discovery=service_load
listeners=http://%s
%s
`, c.addrs[0], converter, converter, w.restAddr, strings.Join(settings, "\n")), 0o600))
	return w
}

func (w connectWorker) start(t *testing.T) *harness.Process {
	t.Helper()
	return harness.Start(t, harness.Command{
		Name: "connect", Path: "../harness/kafka/kafka.sh", Env: []string{"KAFKA_CLASSPATH=" + w.dir}, LogPath: filepath.Join(w.dir, "connect.log"),
		Args: []string{"tool", "org.apache.kafka.connect.cli.ConnectDistributed", filepath.Join(w.dir, "worker.properties")},
	})
}

// putSource creates or changes a connector that writes the numbers below end to a topic.
func (w connectWorker) putSource(t *testing.T, name, topic string, end int) {
	t.Helper()
	w.call(t, http.MethodPut, "/connectors/"+name+"/config", map[string]string{"connector.class": "Pipe$Source", "topic": topic, "end": strconv.Itoa(end)})
}

// putSink creates the connector "sink", which appends the topic "numbers" to a file.
func (w connectWorker) putSink(t *testing.T) {
	t.Helper()
	w.call(t, http.MethodPut, "/connectors/sink/config", map[string]string{"connector.class": "Pipe$Sink", "topics": "numbers", "file": filepath.Join(w.dir, "numbers")})
}

// waitNumbers waits until the sink's file has each number below end exactly once.
func (w connectWorker) waitNumbers(t *testing.T, end int) {
	t.Helper()
	var want, got []string
	for i := range end {
		want = append(want, strconv.Itoa(i))
	}
	harness.Eventually(t, connectTimeout, "the sink has written everything", func(context.Context) error {
		b, err := os.ReadFile(filepath.Join(w.dir, "numbers"))
		if got = strings.Fields(string(b)); err == nil && len(got) < end {
			err = fmt.Errorf("got %d lines, want %d", len(got), end)
		}
		return err
	})
	require.ElementsMatch(t, want, got)
}

// call repeats a request to the REST API until it succeeds, and returns the body of the response. config may be nil.
func (w connectWorker) call(t *testing.T, method, path string, config map[string]string) string {
	t.Helper()
	var request, response []byte
	if config != nil {
		var err error
		request, err = json.Marshal(config)
		require.NoError(t, err)
	}
	harness.Eventually(t, connectTimeout, method+" "+path, func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, method, "http://"+w.restAddr+path, bytes.NewReader(request))
		if err != nil {
			return err
		}
		req.Header.Set("Content-Type", "application/json")
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer func() { _ = res.Body.Close() }()
		if response, err = io.ReadAll(res.Body); err == nil && res.StatusCode >= http.StatusMultipleChoices {
			err = fmt.Errorf("status %s: %s", res.Status, response)
		}
		return err
	})
	return string(response)
}
