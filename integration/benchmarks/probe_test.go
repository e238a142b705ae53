package benchmarks

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// envProbe holds the Kafka addresses of a cluster. If it is set, BenchmarkCompare runs as a probe.
	envProbe = "STREAMHOUSE_BENCH_PROBE"
	// A probe writes probePerSecond records per second to probeTopic, and reads them.
	probeTopic, probePerSecond = "live", 1000
)

// probeResult holds the p99 latencies of one round, in milliseconds.
type probeResult struct{ Produce, EndToEnd float64 }

// startProbe starts a producer and a consumer in a process of their own, and returns a function that measures one round.
// In the benchmark's process, they would wait for the goroutines and the garbage collections of the other clients and of
// the store's proxy, and that time would count as the cluster's latency.
func startProbe(b *testing.B, addrs []string) (round func() probeResult) {
	b.Helper()
	results, resultWriter, err := os.Pipe()
	require.NoError(b, err)
	var output bytes.Buffer
	cmd := exec.CommandContext(b.Context(), os.Args[0], "-test.run=^$", "-test.bench=^BenchmarkCompare$", "-test.benchtime=1x")
	cmd.Env = append(os.Environ(), envProbe+"="+strings.Join(addrs, ","))
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = &output, &output, []*os.File{resultWriter}
	requests, err := cmd.StdinPipe()
	require.NoError(b, err)
	require.NoError(b, cmd.Start())
	b.Cleanup(func() {
		_, _ = cmd.Wait(), results.Close() // The end of the context has killed the process.
		if b.Failed() {
			b.Logf("output of the probe:\n%s", &output)
		}
	})
	require.NoError(b, resultWriter.Close())
	decoder := json.NewDecoder(results)
	return func() (r probeResult) {
		require.NoError(b, json.NewEncoder(requests).Encode(int(probePerSecond*roundDuration().Seconds())))
		require.NoError(b, decoder.Decode(&r))
		return r
	}
}

// serveProbe reads the number of records of each round from stdin, and writes the result to descriptor 3.
func serveProbe(b *testing.B, addrs []string) {
	b.Helper()
	w := kafkaWriters(addrs, kgo.DefaultProduceTopic(probeTopic))(b, options{window: 100_000, recordBytes: 1 << 10, timed: true})
	consumer := kafkaClient(b, addrs, kgo.ConsumeTopics(probeTopic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	requests, results := json.NewDecoder(os.Stdin), json.NewEncoder(os.NewFile(3, "results"))
	for records := 0; requests.Decode(&records) == nil; {
		readMs := make(chan []float64, 1)
		go func() { readMs <- readTimed(b, consumer, records) }()
		r := probeResult{percentile(w.steady(records, probePerSecond), 99), percentile(<-readMs, 99)}
		if b.Failed() {
			return
		}
		require.NoError(b, results.Encode(r))
	}
}
