package benchmarks

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// compareSearchWithRelease compares how fast searches scan, in both directions. A rare text does not occur, so the
// search reads the whole topic. A common one is in one line of each batch, so the search can reach its limit. A key is
// the cheapest filter, and so shows the cost of the order.
func compareSearchWithRelease(b *testing.B, baseline string) {
	b.Helper()
	lines := logLines(b)
	lines[len(lines)/2] += " Connection Reset"
	batches := fullOrShort(int64(128<<20), 1<<20) / int64(len(strings.Join(lines, "")))
	for _, partitions := range []int32{1, 48} {
		b.Run(fmt.Sprintf("partitions=%d", partitions), func(b *testing.B) {
			ours, theirs := startSearchable(b, "", partitions, lines, batches), startSearchable(b, baseline, partitions, lines, batches)
			d := comparison{clusters: []*harness.Cluster{ours, theirs}, baselineName: "baseline"}
			for _, match := range []struct{ name, filter string }{
				{"rare", "text=timeout+exceeded"}, {"common", "text=connection+reset"}, {"key", "key=absent"},
			} {
				for _, from := range []string{"start", "end"} {
					b.Run(match.name+"/from="+from, func(b *testing.B) {
						rate := func(c *harness.Cluster) func() float64 {
							return medianOfPasses(func() float64 { return usefulScanRate(b, c.Nodes[0], match.filter+"&from="+from) })
						}
						label := fmt.Sprintf("search in %d partitions from the %s, %s match", partitions, from, match.name)
						d.runNRounds(b, 20, label, "k records/s", atLeast(0.95), rate(ours), rate(theirs))
					})
				}
			}
		})
	}
}

// startSearchable starts a cluster whose partitions take the batches in turn.
func startSearchable(b *testing.B, binary string, partitions int32, lines []string, batches int64) *harness.Cluster {
	b.Helper()
	c := harness.NewCluster(b, harness.Options{Plaintext: true, Flags: flags(map[string]string{"http-api": "true"})})
	bypassProxy(c)
	for _, n := range c.Nodes {
		n.Binary = binary
	}
	c.Start()
	c.WaitInSync(time.Minute)
	partitionLeaders, write := leaders(c, c.CreateTopic(topicName, partitions, nil)), grpcBatchWriter(b, lines)
	for i := range int32(batches) {
		require.NoError(b, write(partitionLeaders[i%partitions], i%partitions))
	}
	return c
}

// usefulScanRate runs a search, and returns its rate in thousands of records per second. If it stops at its limit, only
// the records that it needed for its matches count.
func usefulScanRate(b *testing.B, n *harness.Node, query string) float64 {
	b.Helper()
	start := time.Now()
	res, err := http.Get(n.URL("/api/v1/topics/" + topicName + "/search?limit=1000&" + query))
	require.NoError(b, err)
	defer func() { _ = res.Body.Close() }()
	body, err := io.ReadAll(res.Body)
	require.NoError(b, err)
	elapsed := time.Since(start)
	_, last, _ := strings.CutLast(string(body), "\ndata: ")
	var done struct {
		Scanned int64  `json:"scanned_records"`
		Matches int64  `json:"matches"`
		Reason  string `json:"reason"`
	}
	require.NoError(b, json.Unmarshal([]byte(last), &done))
	require.NotEmpty(b, done.Reason, last)
	if done.Reason == "limit" {
		done.Scanned = done.Matches * httpBatchRecords
	}
	return float64(done.Scanned) / elapsed.Seconds() / 1e3
}
