//go:build nightly

package mirror_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/install"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// A recovery loses input that Kafka Streams has counted in a persistent store. The application keeps its state
// directory and gets the input again, so it must rebuild the store from its changelog. An offset gap there would make
// it count twice.
func TestStreamsCountsOnceAfterARecovery(t *testing.T) {
	const half = 2 * cutoverKeys
	c := startTarget(t, harness.Options{Nodes: 1, Flags: map[string]string{"upload-interval": "200ms", "shards": "1"}})
	classes, state := t.TempDir(), t.TempDir()
	install.Run(t, ".", nil, "javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", kafka.ClassPath(t), "-d", classes, "testdata/Counter.java")
	c.createTopic(cutoverInput, cutoverPartitions)
	c.createTopic(cutoverOutput, cutoverPartitions)
	app := c.startCounterIn("streams-before", classes, state, "persistent")
	c.writeNumbers(0, half)
	c.awaitOutputs(app, half)
	for topic := range strings.FieldsSeq(c.run("topic", "list", "-o", "value")) {
		if strings.HasPrefix(topic, "counter-") {
			c.awaitStable(topic)
			c.WaitUploaded(topic, waitTimeout)
		}
	}
	c.awaitGroupBackup()

	c.Proxy.Down()
	c.writeNumbers(half, 2*half)
	c.awaitOutputs(app, 2*half)
	require.NoError(t, app.Terminate(waitTimeout)) // This writes the checkpoints of the store.
	c.loseAndRecover()

	app = c.startCounterIn("streams-after", classes, state, "persistent")
	c.writeNumbers(half, 2*half)
	c.awaitOutputs(app, 2*half)
	c.awaitStable(cutoverOutput)
	outputs := slices.Concat(c.read(cutoverOutput)...)
	require.Len(t, outputs, 2*half)
	for _, r := range outputs {
		_, input, _ := strings.Cut(string(r.Value), " ")
		n, err := strconv.Atoi(input)
		require.NoError(t, err)
		require.Equal(t, fmt.Sprint(n/cutoverKeys+1, n), string(r.Value))
	}
}

// awaitGroupBackup waits until the bucket has the offsets that were committed before the call. The cluster must have
// one shard.
func (c *target) awaitGroupBackup() {
	c.t.Helper()
	const group = "newest-commit"
	c.commit(group, cutoverInput, 0)
	harness.Eventually(c.t, waitTimeout, "the offsets are in the bucket", func(ctx context.Context) error {
		objects, err := c.Gateway.Objects(ctx, harness.Bucket, "")
		for name := range objects {
			if strings.Contains(name, "/groups/") {
				if data, _ := c.Gateway.Get(ctx, harness.Bucket, name); bytes.Contains(data, []byte(group)) {
					return nil
				}
			}
		}
		return errors.Join(err, errors.New("no backup has the newest commit"))
	})
}
