//go:build nightly

package mirror_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/install"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// Kafka Streams purges its repartition topic faster than the mirror copies it, and the source is lost while the output lags.
func TestStreamsFailsOverUnderLag(t *testing.T) {
	const (
		input, purged, output = "relay-input", "relay-keys-repartition", "relay-output"
		first, burst          = 10, 8000
	)
	source, brokers := startSource(t, kafka.Options{})
	c, classes := startTarget(t, harness.Options{Nodes: 1}), t.TempDir()
	install.Run(t, ".", nil, "javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", kafka.ClassPath(t), "-d", classes, "testdata/Relay.java")
	source.createTopic(input, 1)
	source.createTopic(output, 1)
	source.write(input, 0, first)
	app := source.startRelay("streams-before", classes)
	source.awaitKeys(output, source.read(input)[0])
	c.createMirror("old", source, "--topics", "relay-.*", "--groups", "relay", "--keep", "--max-bytes-per-second", "200KiB")
	eventually(t, "the offsets are copied", func() error {
		if got := c.committed("relay", input)[0]; got != first {
			return fmt.Errorf("got offset %d", got)
		}
		return nil
	})

	source.write(input, 0, burst)
	eventually(t, "the mirror has skipped purged records, and has half of the output", func() error {
		if c.ends(input)[0] < first+burst || c.ends(purged)[0] < first+burst || c.ends(output)[0] < burst/2 {
			return fmt.Errorf("the copies end at %v, %v and %v", c.ends(input), c.ends(purged), c.ends(output))
		}
		return nil
	})
	brokers.Kill(1)
	app.Kill()
	c.promote("old", "--force", "--yes")
	copied, offset := c.copiedEnds("old", output)[0], c.committed("relay", input)[0]
	require.Less(t, copied, int64(burst), "the output must lag at the failover")

	c.startRelay("streams-after", classes)
	inputs := c.read(input)[0]
	require.Len(t, inputs, first+burst)
	c.awaitKeys(output, inputs)
	t.Logf("all %d inputs have an output; at the failover, the output ended at %d, and the group was at %d", len(inputs), copied, offset)
}

func (s *side) startRelay(name, classes string) *harness.Process {
	s.t.Helper()
	dir := s.t.TempDir()
	return harness.Start(s.t, harness.Command{
		Name: name, Path: "java", LogPath: filepath.Join(s.t.ArtifactDir(), name+".log"),
		Args: append(kafka.QuickJVM(), "-Dlog4j2.level=WARN", "-Djava.io.tmpdir="+dir, "-cp", classes+":"+kafka.ClassPath(s.t),
			"Relay", strings.Join(s.addrs, ","), dir),
	})
}

// awaitKeys waits until a topic has a committed record with the key of each input. It fails if records stop arriving.
func (s *side) awaitKeys(topic string, inputs []*kgo.Record) {
	s.t.Helper()
	missing := make(map[string]bool)
	for _, r := range inputs {
		missing[string(r.Key)] = true
	}
	consumer := s.newClient(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer consumer.Close()
	for len(missing) > 0 {
		ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
		fetches := consumer.PollFetches(ctx)
		cancel()
		require.NoError(s.t, fetches.Err(), "%d of %d inputs have no output", len(missing), len(inputs))
		for r := range fetches.RecordsAll() {
			delete(missing, string(r.Key))
		}
	}
}
