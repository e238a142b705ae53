package matrix_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/gaps"
)

const (
	recordsPerCodec   = 60
	idempotentRecords = 300
)

// codecNames is indexed by the compression bits of a batch's attributes.
var codecNames = []string{"none", "gzip", "snappy", "lz4", "zstd"}

// result is a line of the table that TestMatrix logs.
type result struct {
	client, version                    string
	roundTrip, compacted, lostResponse string
}

// TestMatrix tests the oldest and the newest release of each client, and the releases that are marked as regressions.
// Only the oldest releases read a compacted topic. With STREAMHOUSE_NIGHTLY=1, all releases run every scenario. Use
// -run 'TestMatrix/sarama-1.46' to select cells, and -v to show the table of results.
func TestMatrix(t *testing.T) {
	c := startCluster(t)
	var results []*result
	t.Cleanup(func() { t.Log(formatResults(results)) }) // runs after the parallel subtests
	for _, cl := range clients {
		for i, r := range cl.selected() {
			name := cl.name + "-" + r.version
			var compacted *gaps.Topic
			if i == 0 || harness.Nightly() {
				compacted = c.compactedTopic(t, cl.codecsOf(r))
			}
			t.Run(name, func(t *testing.T) {
				res := &result{client: cl.name, version: r.version, roundTrip: "not run", compacted: "not run", lostResponse: "not run"}
				results = append(results, res)
				t.Parallel()
				d := cl.install(t, r)
				t.Run("round-trip", func(t *testing.T) {
					res.roundTrip = "FAILED"
					res.roundTrip = checkRoundTrip(t, d, c.createTopic(t, name, 3), cl.codecsOf(r))
				})
				if compacted != nil {
					t.Run("compacted", func(t *testing.T) {
						res.compacted = "FAILED"
						res.compacted = checkCompacted(t, d, c, compacted, name+"-compacted")
					})
				}
				if r.idempotence == notIdempotent {
					res.lostResponse = "not idempotent"
					return
				}
				t.Run("lost-response", func(t *testing.T) {
					res.lostResponse = "FAILED"
					res.lostResponse = checkLostResponse(t, d, c.createTopic(t, name+"-lossy", 1), r.idempotence)
				})
			})
		}
	}
}

// checkRoundTrip checks that the driver can produce with each codec, consume in a group and commit its offsets. It
// returns a summary.
func checkRoundTrip(t *testing.T, d driver, tp topic, codecs []string) string {
	t.Helper()
	want := keys(recordsPerCodec, codecs...)
	produced := d.run(t, "produce", tp.direct, tp.name, recordsPerCodec, codecs...)
	requireNoFailures(t, produced)
	require.ElementsMatch(t, want, produced.acked, "acknowledged keys")

	records, ends := tp.read(t, len(want))
	var storedKeys []string
	var stored []record
	for _, r := range records {
		key := string(r.Key)
		codec, _, _ := strings.Cut(key, "-")
		require.Equal(t, valueOf(key), string(r.Value))
		// Clients silently fall back to no compression if the ApiVersions response suggests that the broker is too old
		// for a codec.
		require.Equal(t, codec, codecNames[r.Attrs.CompressionType()], "codec of the batch with key %s", key)
		storedKeys = append(storedKeys, key)
		stored = append(stored, record{partition: r.Partition, offset: r.Offset, key: key, value: string(r.Value)})
	}
	require.ElementsMatch(t, want, storedKeys, "stored keys")

	consumed := d.run(t, "consume", tp.direct, tp.name, len(want), tp.name)
	require.Equal(t, sortedByPartition(stored), sortedByPartition(consumed.records), "consumed records")
	require.Equal(t, ends, tp.committed(t, tp.name), "committed offsets")
	return fmt.Sprintf("%d records (%s)", len(want), strings.Join(codecs, ", "))
}

// checkCompacted checks that a group reads a compacted topic to its end, from the start of one partition and from inside
// a gap in each of the others. It returns a summary.
func checkCompacted(t *testing.T, d driver, c *cluster, tp *gaps.Topic, group string) string {
	t.Helper()
	tp.WaitCompacted(t)
	tp.CommitStarts(t, c.grpcAdmin, group)
	var want []record
	for _, r := range tp.Records(tp.Starts) {
		want = append(want, record{partition: r.Partition, offset: r.Offset, key: r.Key, value: r.Value})
	}
	consumed := d.run(t, "consume", c.direct, tp.Name, len(want), group)
	require.Equal(t, want, sortedByPartition(consumed.records), "consumed records")
	tp.RequireNoLag(t, c.grpcAdmin, group)
	return fmt.Sprintf("%d records, lag 0", len(want))
}

// checkLostResponse runs an idempotent producer through the lossy proxy, and checks that every acknowledged record is
// stored. It returns a summary.
func checkLostResponse(t *testing.T, d driver, tp topic, guarantee idempotence) string {
	t.Helper()
	want := keys(idempotentRecords, "idempotent")
	produced := d.run(t, "idempotent", tp.lossy, tp.name, idempotentRecords)
	require.ElementsMatch(t, want, slices.AppendSeq(slices.Clone(produced.acked), maps.Keys(produced.failed)), "keys with a result")
	require.True(t, tp.proxy.dropped(tp.name), "the proxy dropped no response; the first record's error is %q", produced.failed[want[0]])

	records, _ := tp.read(t, 0)
	var storedKeys []string
	copies := make(map[string]int)
	for _, r := range records {
		require.Equal(t, valueOf(string(r.Key)), string(r.Value))
		storedKeys = append(storedKeys, string(r.Key))
		copies[string(r.Key)]++
	}
	lost := slices.DeleteFunc(slices.Clone(produced.acked), func(key string) bool { return copies[key] > 0 })
	summary := fmt.Sprintf("%d acknowledged, %d lost, %d duplicated, %d failed",
		len(produced.acked), len(lost), len(records)-len(copies), len(produced.failed))
	if assert.Empty(t, lost, "acknowledged records are not in the topic: %s", summary) && guarantee == exactlyOnce {
		requireNoFailures(t, produced)
		require.Equal(t, want, storedKeys, "each record must be stored once, in order: %s", summary)
	}
	return summary
}

func requireNoFailures(t *testing.T, produced output) {
	t.Helper()
	if len(produced.failed) > 0 {
		t.Fatalf("%d writes failed: %q", len(produced.failed), slices.Compact(slices.Sorted(maps.Values(produced.failed))))
	}
}

// sortedByPartition returns the records sorted by partition, preserving their order within each partition.
func sortedByPartition(records []record) []record {
	return slices.SortedStableFunc(slices.Values(records), func(a, b record) int { return cmp.Compare(a.partition, b.partition) })
}

func formatResults(results []*result) string {
	var table strings.Builder
	table.WriteString("results:\n" + header("client", "version", "produced, consumed and committed", "compacted topic", "after a lost response"))
	for _, r := range results {
		table.WriteString(row(r.client, r.version, r.roundTrip, r.compacted, r.lostResponse))
	}
	return table.String()
}
