package benchmarks

import (
	"bufio"
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

var linesFile = flag.String("lines", "", "a text file whose lines are the records of BenchmarkHTTP")

const (
	httpBatchRecords = 500
	httpWriters      = 4 // for each partition
)

// logLines returns the values of one batch.
func logLines(b *testing.B) []string {
	b.Helper()
	lines, rng := make([]string, httpBatchRecords), rand.New(rand.NewPCG(1, 1))
	for i := range lines {
		lines[i] = fmt.Sprintf(`2026-01-02T15:04:%02d.%03dZ INFO gateway.AccessLog: 10.0.%d.%d "GET /orders/%d HTTP/1.1" status=200 trace=%016x%016x took=%dms`,
			i%60, i, rng.IntN(256), rng.IntN(256), rng.IntN(1e6), rng.Uint64(), rng.Uint64(), rng.IntN(500))
	}
	if *linesFile != "" {
		text, err := os.ReadFile(*linesFile)
		require.NoError(b, err)
		all := strings.Split(strings.TrimSpace(string(text)), "\n")
		for i := range lines {
			lines[i] = all[i%len(all)]
		}
	}
	return lines
}

// batchWriter writes one batch to a partition through the given node.
type batchWriter func(n *harness.Node, partition int32) error

func grpcBatchWriter(b *testing.B, lines []string) batchWriter {
	b.Helper()
	records := make([]*streamhousev1.Record, len(lines))
	for i, line := range lines {
		records[i] = &streamhousev1.Record{Value: []byte(line)}
	}
	return func(n *harness.Node, partition int32) error {
		_, err := n.ProduceBatch(b.Context(), &streamhousev1.ProduceBatchRequest{Topic: topicName, Partition: &partition, Records: records})
		return err
	}
}

func httpBatchWriter(b *testing.B, cl *http.Client, lines []string) batchWriter {
	b.Helper()
	type newRecord struct {
		Value     string `json:"value"`
		Partition int32  `json:"partition"`
	}
	return func(n *harness.Node, partition int32) error {
		records := make([]newRecord, len(lines))
		for i, line := range lines {
			records[i] = newRecord{line, partition}
		}
		body, err := json.Marshal(map[string]any{"records": records})
		if err != nil {
			return err
		}
		res, err := cl.Post(n.URL("/api/v1/topics/"+topicName+"/records"), "application/json", bytes.NewReader(body))
		if err != nil {
			return err
		}
		defer func() { _ = res.Body.Close() }()
		text, err := io.ReadAll(res.Body)
		if err == nil && bytes.Count(text, []byte(`"offset"`)) != len(lines) {
			err = fmt.Errorf("got %s: %.200s", res.Status, text)
		}
		return err
	}
}

// writeBatches writes to all partitions while more returns true, and returns the rate in thousands of records per
// second.
func writeBatches(b *testing.B, partitionLeaders []*harness.Node, write batchWriter, more func(batches int64, elapsed time.Duration) bool) float64 {
	b.Helper()
	var batches atomic.Int64
	var wg sync.WaitGroup
	start := time.Now()
	for i := range httpWriters * len(partitionLeaders) {
		partition := i % len(partitionLeaders)
		wg.Go(func() {
			for more(batches.Load(), time.Since(start)) {
				if err := write(partitionLeaders[partition], int32(partition)); err != nil {
					b.Error(err)
					return
				}
				batches.Add(1)
			}
		})
	}
	wg.Wait()
	return float64(batches.Load()*httpBatchRecords) / time.Since(start).Seconds() / 1e3
}

// searchRate searches the topic for a text that does not occur, and returns the rate in thousands of records per
// second.
func searchRate(b *testing.B, cl *http.Client, n *harness.Node, from string, records int64) float64 {
	b.Helper()
	start := time.Now()
	res, err := cl.Get(n.URL("/api/v1/topics/" + topicName + "/search?text=Timeout+Exceeded&from=" + from))
	require.NoError(b, err)
	defer func() { _ = res.Body.Close() }()
	var last string
	for lines := bufio.NewScanner(res.Body); lines.Scan(); {
		if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
			last = data
		}
	}
	rate := float64(records) / time.Since(start).Seconds() / 1e3
	require.Contains(b, last, `"reason":"end"`)
	require.Contains(b, last, fmt.Sprintf(`"scanned_records":%d,`, records))
	return rate
}

// BenchmarkHTTP compares a search with a plain consumer, and producing over HTTP with producing over gRPC. It reports
// missed targets without failing.
func BenchmarkHTTP(b *testing.B) {
	const unit = "k records/s"
	c := harness.NewCluster(b, harness.Options{Plaintext: true, Flags: flags(map[string]string{"http-api": "true"})})
	bypassProxy(c)
	c.Start()
	c.WaitInSync(time.Minute)
	partitionLeaders, lines := leaders(c, c.CreateTopic(topicName, 3, nil)), logLines(b)
	cl := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 3 * httpWriters}}
	defer cl.CloseIdleConnections()
	overGRPC := grpcBatchWriter(b, lines)
	wanted := fullOrShort(int64(256<<20), 1<<20) / int64(len(strings.Join(lines, "")))
	writeBatches(b, partitionLeaders, overGRPC, func(batches int64, _ time.Duration) bool { return batches < wanted })

	consumer := c.Client(client.Config{})
	records := consumeAll(b, consumer)
	for _, from := range []string{"start", "end"} {
		b.Run("search/from="+from, func(b *testing.B) {
			d := comparison{clusters: []*harness.Cluster{c}, baselineName: "search vs. consumer"}
			d.runRounds(b, "from the "+from, unit, atLeast(0.7),
				func() float64 { return searchRate(b, cl, c.Nodes[0], from, records) },
				func() float64 {
					start := time.Now()
					return float64(consumeAll(b, consumer)) / time.Since(start).Seconds() / 1e3
				})
		})
	}
	b.Run("produce", func(b *testing.B) {
		round := func(write batchWriter) func() float64 {
			return func() float64 {
				return writeBatches(b, partitionLeaders, write, func(_ int64, elapsed time.Duration) bool { return elapsed < roundDuration() })
			}
		}
		d := comparison{clusters: []*harness.Cluster{c}, baselineName: "HTTP vs. gRPC"}
		d.runRounds(b, "produce in batches of 500", unit, atLeast(0.5), round(httpBatchWriter(b, cl, lines)), round(overGRPC))
	})
}
