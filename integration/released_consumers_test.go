package integration_test

import (
	"cmp"
	"context"
	"encoding/json"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/gaps"
)

// Programs that were built with the client package of a release read a compacted topic to its end, from its start and
// from inside each kind of gap. The release's consume command is such a program. It exits only once it has reached the
// end of the topic.
func TestReleasedClientsReadCompactedTopics(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Plaintext: true, Flags: fastUploadFlags(gaps.Flags())})
	kafkaAddrs := c.ListenKafka()
	c.Start()
	c.WaitInSync(syncTimeout)
	topic := gaps.Create(t, c, kafkaAddrs[0], "compacted", []string{"none", "gzip", "snappy", "lz4", "zstd"})
	topic.WaitCompacted(t)
	admin := client.NewAdmin(c.Client(client.Config{}))
	all, fromGaps := topic.Records(make([]int64, len(topic.Starts))), topic.Records(topic.Starts)

	programs := map[string]string{"current": harness.Binary(t), latestRelease.commit: latestRelease.binary(t)}
	for name, program := range programs {
		t.Run(name, func(t *testing.T) {
			consume := func(args ...string) []gaps.Record {
				return runConsume(t, program, append(args, topic.Name, "--addr", c.Nodes[0].GRPCAddr)...)
			}
			require.Equal(t, all, consume())
			var got []gaps.Record
			for partition, start := range topic.Starts {
				got = append(got, consume("--partition", strconv.Itoa(partition), "--from", strconv.FormatInt(start, 10))...)
			}
			require.Equal(t, fromGaps, got)

			require.Equal(t, all, consume("--group", name))
			topic.RequireNoLag(t, admin, name)
			require.Empty(t, consume("--group", name))

			resumed := name + "-resumed"
			topic.CommitStarts(t, admin, resumed)
			require.Equal(t, fromGaps, consume("--group", resumed))
			topic.RequireNoLag(t, admin, resumed)
		})
	}
}

// runConsume runs a program's consume command. It returns the records by partition, in the order of their delivery.
func runConsume(t *testing.T, program string, args ...string) []gaps.Record {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), syncTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, append([]string{"consume", "-o", "json"}, args...)...)
	var stderr strings.Builder
	cmd.Env, cmd.Stderr = harness.ChildEnv(), &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "consume %v: %s", args, &stderr)
	var records []gaps.Record
	for line := range strings.Lines(string(out)) {
		var r gaps.Record
		require.NoError(t, json.Unmarshal([]byte(line), &r), line)
		records = append(records, r)
	}
	slices.SortStableFunc(records, func(a, b gaps.Record) int { return cmp.Compare(a.Partition, b.Partition) })
	return records
}
