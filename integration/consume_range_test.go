package integration_test

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/timerange"
)

func TestTimeRangeStopsEarlyOnlyWithANote(t *testing.T) {
	t.Parallel()
	flags := fastUploadFlags(map[string]string{"shards": "1", "merge-bytes-per-second": "0"}) // A merge would hide the backfill.
	c := harness.StartCluster(t, harness.Options{Nodes: 1, Plaintext: true, Flags: flags})
	c.CreateTopic("t", 1, nil)
	producer, err := client.NewProducer(c.Client(client.Config{}), client.ProducerConfig{Acks: client.AcksDurable})
	require.NoError(t, err)
	write := func(records ...*client.Record) { require.NoError(t, producer.ProduceSync(t.Context(), records...)) }
	old := func(value string) *client.Record {
		return &client.Record{Topic: "t", Value: []byte(value), Timestamp: time.Now().Add(-3 * time.Hour)}
	}
	consume := func(flags ...string) (stdout, stderr string) {
		stdout, stderr, code := runCLI(t.Context(), t, c.Nodes[0], append([]string{"consume", "t", "--from", "4h", "--until", "2h"}, flags...)...)
		require.Zero(t, code, stderr)
		return stdout, stderr
	}

	write(old("first"))
	write(&client.Record{Topic: "t"})
	current := make([]*client.Record, 2*timerange.MinSkippedBytes>>18)
	for i := range current {
		current[i] = &client.Record{Topic: "t", Value: make([]byte, 1<<18)}
		_, _ = rand.Read(current[i].Value)
	}
	write(current...)
	stdout, stderr := consume()
	require.Equal(t, "first\n", stdout)
	require.Regexp(t, `stopped reading partition 0 at offset \d+;.*--exhaustive`, stderr)
	_, stderr = consume("--exhaustive")
	require.NotContains(t, stderr, "stopped")

	write(old("backfill"))
	stdout, _ = consume()
	require.Equal(t, "first\nbackfill\n", stdout)
	require.NoError(t, producer.Close(t.Context()))
}
