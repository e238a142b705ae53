//go:build nightly

package mirror_test

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/install"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

const (
	cutoverRecords    = 1_000_000
	cutoverKeys       = 1000
	cutoverPartitions = 4
	cutoverInput      = "counter-input"
	cutoverOutput     = "counter-output"
	cutoverPurged     = "counter-keys-repartition"
)

// A producer and a Kafka Streams application move from Kafka in the middle of their work, with the default interval. The
// application leaves unprocessed input behind, and must rebuild its state from the copy of its changelog.
func TestCutoverLosesAndRepeatsNothing(t *testing.T) {
	const tenth = cutoverRecords / 10
	source, c := sharedSource(t), startTarget(t, harness.Options{})
	classes := t.TempDir()
	install.Run(t, ".", nil, "javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", kafka.ClassPath(t), "-d", classes, "testdata/Counter.java")
	source.createTopic(cutoverInput, cutoverPartitions)
	source.createTopic(cutoverOutput, cutoverPartitions)
	app := source.startCounter("streams-before", classes)
	source.writeNumbers(0, 2*tenth)
	source.awaitOutputs(app, tenth)

	c.createMirror("old", source, "--topics", "counter-.*", "--groups", "counter", "--interval", "2s")
	c.awaitCopied("old", source, cutoverPurged)

	// Streams deletes the records of a repartition topic once it has processed them, which must not stop the mirror.
	c.run("mirror", "pause", "old", "--topics", cutoverPurged)
	source.writeNumbers(2*tenth, 5*tenth)
	eventually(t, "a purge overtakes the copy", func() error {
		if start, end := source.starts(cutoverPurged)[0], c.ends(cutoverPurged)[0]; start <= end {
			return fmt.Errorf("the source starts at %d, and the copy ends at %d", start, end)
		}
		return nil
	})
	c.run("mirror", "resume", "old")
	source.awaitOutputs(app, 4*tenth)
	require.NoError(t, app.Terminate(waitTimeout))
	appStopped := time.Now()
	source.writeNumbers(5*tenth, 6*tenth)

	lastWrite := time.Now()
	c.startPromotion("old")
	c.writeNumbers(6*tenth, 6*tenth+cutoverPartitions)
	t.Logf("writes paused for %.1f s, from the last acknowledgment by Kafka to the first one for every partition here", time.Since(lastWrite).Seconds())
	app = c.startCounter("streams-after", classes)
	c.writeNumbers(6*tenth+cutoverPartitions, cutoverRecords)
	before := len(slices.Concat(source.read(cutoverOutput)...))
	c.awaitOutputs(app, before+1)
	t.Logf("Streams paused for %.1f s, including the expiry of its session at the source", time.Since(appStopped).Seconds())
	c.awaitOutputs(app, cutoverRecords)
	require.NoError(t, app.Terminate(waitTimeout))

	c.requireEachNumberOnce(cutoverInput, strconv.Itoa)
	c.requireEachNumberOnce(cutoverOutput, func(n int) string { return fmt.Sprint(n/cutoverKeys+1, n) })
	t.Logf("%d inputs (%d written to Kafka) and %d outputs (%d computed on Kafka): none lost, repeated or reordered, and every count is right",
		cutoverRecords, 6*tenth, cutoverRecords, before)
	t.Log(c.run("mirror", "status", "old"))
}

// startPromotion starts to promote all topics, and does not wait for the outcome.
func (c *target) startPromotion(name string) {
	c.t.Helper()
	_, err := c.mirrors().PromoteMirror(c.t.Context(), &streamhousev1.PromoteMirrorRequest{Name: name, TimeoutMs: waitTimeout.Milliseconds()})
	require.NoError(c.t, err)
}

func (s *side) startCounter(name, classes string) *harness.Process {
	s.t.Helper()
	return s.startCounterIn(name, classes, s.t.TempDir(), "memory")
}

// startCounterIn starts the counter with a state directory and a kind of store, which is "memory" or "persistent".
func (s *side) startCounterIn(name, classes, dir, store string) *harness.Process {
	s.t.Helper()
	return harness.Start(s.t, harness.Command{
		Name: name, Path: "java", LogPath: filepath.Join(s.t.ArtifactDir(), name+".log"),
		Args: append(kafka.QuickJVM(), "-Dlog4j2.level=WARN", "-Djava.io.tmpdir="+dir, "-cp", classes+":"+kafka.ClassPath(s.t),
			"Counter", strings.Join(s.addrs, ","), dir, store),
	})
}

// writeNumbers writes a half-open range of numbers to the input.
func (s *side) writeNumbers(from, to int) {
	s.t.Helper()
	var records []*kgo.Record
	for n := from; n < to; n++ {
		records = append(records, &kgo.Record{
			Topic: cutoverInput, Partition: int32(n % cutoverPartitions), Key: []byte(strconv.Itoa(n % cutoverKeys)), Value: []byte(strconv.Itoa(n)),
		})
	}
	s.produce(records...)
}

// awaitOutputs waits until the application has committed n outputs. It fails if they stop arriving.
func (s *side) awaitOutputs(app *harness.Process, n int) {
	s.t.Helper()
	consumer := s.newClient(kgo.ConsumeTopics(cutoverOutput), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer consumer.Close()
	for seen := 0; seen < n; {
		ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
		fetches := consumer.PollFetches(ctx)
		cancel()
		require.NoError(s.t, fetches.Err(), "after %d of %d outputs; the application is running: %t", seen, n, app.Running())
		seen += fetches.NumRecords()
	}
}

// requireEachNumberOnce checks that each key has the values of all its numbers, in order, and no others.
func (s *side) requireEachNumberOnce(topic string, value func(n int) string) {
	s.t.Helper()
	s.awaitStable(topic)
	seen := make([]int, cutoverKeys)
	for _, r := range slices.Concat(s.read(topic)...) {
		key, err := strconv.Atoi(string(r.Key))
		if want := value(seen[key]*cutoverKeys + key); err != nil || string(r.Value) != want {
			s.t.Fatalf("%s/%d has %s; expected the value %q", topic, r.Partition, formatRecord(r), want)
		}
		seen[key]++
	}
	require.Equal(s.t, slices.Repeat([]int{cutoverRecords / cutoverKeys}, cutoverKeys), seen, "records of each key in %s", topic)
}
