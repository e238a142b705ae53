package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/bench"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// benchJSON is the output of -o json. Its field names are stable.
type benchJSON struct {
	Topic      string          `json:"topic"`
	Partitions int             `json:"partitions"`
	Tests      []benchTestJSON `json:"tests"`
}

type benchTestJSON struct {
	// Test is produce, consume or e2e.
	Test             string           `json:"test"`
	Records          int64            `json:"records"`
	Bytes            int64            `json:"bytes"`
	Seconds          float64          `json:"seconds"`
	RecordsPerSecond float64          `json:"records_per_second"`
	BytesPerSecond   float64          `json:"bytes_per_second"`
	LatencyMs        benchLatencyJSON `json:"latency_ms"`
}

type benchLatencyJSON struct {
	P50 float64 `json:"p50"`
	P95 float64 `json:"p95"`
	P99 float64 `json:"p99"`
	Max float64 `json:"max"`
}

// benchFlags holds the flags of all benchmarks. Each benchmark registers only the flags that apply to it.
type benchFlags struct {
	connection

	load              bench.Load
	partitions        int32
	compression, acks string
}

const (
	benchDuration = 10 * time.Second
	e2eRate       = 1000
)

func (a *app) benchCommand() *cobra.Command {
	return parentCommand("bench", "Measure throughput and latency",
		`Put load on a topic with the Go client, and report records per second, bytes per second and
latency. By default a benchmark runs for 10 seconds.`,
		`  streamhouse bench produce bench-events
  streamhouse bench consume bench-events
  streamhouse bench e2e bench-events`,
		a.benchProduce(), a.benchConsume(), a.benchEndToEnd())
}

func (a *app) benchProduce() *cobra.Command {
	var f benchFlags
	cmd := &cobra.Command{
		Use:   "produce TOPIC",
		Short: "Measure produce throughput and latency",
		Long: `Produce records to a topic, and report the throughput and latency of the acknowledged
records.

Latency is measured from the time a record is passed to the client until it is acknowledged.
With --rate it is measured from the time the record was scheduled. Without --rate the
client's buffer is always full, so the latency is mostly time spent in that buffer.

The topic is created if it does not exist. The topic and its records are not deleted
afterwards.`,
		Example: `  streamhouse bench produce bench-events
  streamhouse bench produce bench-events --records 1000000 --record-size 100 --compression zstd
  streamhouse bench produce bench-events --rate 5000 --acks durable --duration 30s -o json`,
		RunE: a.runE(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			return a.bench(ctx, cmd, &f, args[0], func(ctx context.Context, dial bench.Dial, m []*bench.Meter) (time.Duration, error) {
				return bench.Produce(ctx, dial, f.load, m[0])
			}, "produce")
		}),
	}
	f.writeFlags(cmd, 0)
	numberFlag(cmd.Flags(), &f.load.Clients, "clients", "", 1, "number of concurrent producers, each with its own connections")
	return cmd
}

func (a *app) benchConsume() *cobra.Command {
	var f benchFlags
	cmd := &cobra.Command{
		Use:   "consume TOPIC",
		Short: "Measure consume throughput",
		Long: `Consume a topic from the beginning, and report the throughput. The benchmark stops early if
it reaches the end of the topic. It fails if there are no records, or if they stop arriving.

Latency is the time that a consumer waits for records. No offsets are committed. Fill the
topic with "streamhouse bench produce" first.`,
		Example: `  streamhouse bench consume bench-events
  streamhouse bench consume bench-events --clients 3 --duration 30s`,
		RunE: a.runE(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			return a.bench(ctx, cmd, &f, args[0], func(ctx context.Context, dial bench.Dial, m []*bench.Meter) (time.Duration, error) {
				return bench.Consume(ctx, dial, f.load, m[0])
			}, "consume")
		}),
	}
	f.commonFlags(cmd)
	numberFlag(cmd.Flags(), &f.load.Clients, "clients", "", 1, "number of consumers that share the partitions, each with its own connections")
	sizeFlag(cmd.Flags(), &f.load.FetchBytes, "fetch-bytes", 1<<20, "maximum `bytes` per fetch, from 1024 to 16777216")
	return cmd
}

func (a *app) benchEndToEnd() *cobra.Command {
	var f benchFlags
	cmd := &cobra.Command{
		Use:   "e2e TOPIC",
		Short: "Measure end-to-end latency from producer to consumer",
		Long: `Produce records at a steady rate and consume them at the same time. The command reports two
latencies, both measured from the time a record was scheduled: until it was acknowledged
("produce") and until it was consumed ("e2e").

The topic is created if it does not exist. The topic and its records are not deleted
afterwards.`,
		Example: `  streamhouse bench e2e bench-events
  streamhouse bench e2e bench-events --rate 20000 --record-size 200 --duration 30s -o json`,
		RunE: a.runE(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			if f.load.RecordBytes < bench.StampBytes {
				return usagef("--record-size %d: must be %d or more", f.load.RecordBytes, bench.StampBytes)
			}
			return a.bench(ctx, cmd, &f, args[0], func(ctx context.Context, dial bench.Dial, m []*bench.Meter) (time.Duration, error) {
				return bench.EndToEnd(ctx, dial, f.load, m[0], m[1])
			}, "produce", "e2e")
		}),
	}
	f.writeFlags(cmd, e2eRate)
	f.load.Clients = 1
	return cmd
}

// commonFlags registers the flags that all benchmarks share.
func (f *benchFlags) commonFlags(cmd *cobra.Command) {
	cmd.Args = exactArgs("TOPIC")
	f.flags(cmd, output.Table, 30*time.Second, "timeout for each request and each record")
	fl := cmd.Flags()
	numberFlag(fl, &f.load.Records, "records", "", 0, "stop after this many records (default: no limit)")
	durationFlag(fl, &f.load.Duration, "duration", benchDuration, "stop after this long; no time limit applies if only --records is set")
}

// writeFlags registers the flags of the benchmarks that produce.
func (f *benchFlags) writeFlags(cmd *cobra.Command, rate float64) {
	f.commonFlags(cmd)
	fl := cmd.Flags()
	numberFlag(fl, &f.partitions, "partitions", "", 6, "number of partitions of a new topic; if you give it, an existing topic must have as many")
	sizeFlag(fl, &f.load.RecordBytes, "record-size", 1024, "size of each record's value in `bytes`; values resemble log lines")
	fl.Float64Var(&f.load.Rate, "rate", rate, "records per second; 0 means unlimited")
	sizeFlag(fl, &f.load.Producer.BatchBytes, "batch-bytes", 256<<10, "maximum batch size in `bytes`, from 1 to 8388608")
	durationFlag(fl, &f.load.Producer.Linger, "linger", 5*time.Millisecond, "how long a batch waits for more records")
	wordFlag(fl, &f.compression, "compression", string(client.CompressionNone), "compression codec: none, snappy, lz4 or zstd")
	wordFlag(fl, &f.acks, "acks", string(client.AcksQuorum), "when to acknowledge a write: `quorum` (on disk on a majority of replicas) or durable (in the object store)")
}

// check fills in the load from the flags and validates it.
func (f *benchFlags) check(cmd *cobra.Command, topic string) error {
	l := &f.load
	l.Topic, l.Timeout = topic, f.timeout
	if cmd.Flags().Changed("records") && !cmd.Flags().Changed("duration") {
		l.Duration = 0
	}
	l.Producer.Compression, l.Producer.Acks, l.Producer.DeliveryTimeout = client.Compression(f.compression), client.Acks(f.acks), f.timeout
	if l.Producer.Linger == 0 {
		l.Producer.Linger = -1 // zero would select the client's default
	}
	switch {
	case l.Records < 0 || (l.Records == 0 && cmd.Flags().Changed("records")):
		return usagef("--records %d: must be 1 or more", l.Records)
	case l.Duration < 0 || (l.Duration == 0 && cmd.Flags().Changed("duration")):
		return usagef("--duration %s: must be greater than 0", l.Duration)
	case l.Clients < 1 || l.Clients > 1000:
		return usagef("--clients %d: must be between 1 and 1000", l.Clients)
	case l.Rate < 0 || math.IsNaN(l.Rate):
		return usagef("--rate %g: must be 0 or more", l.Rate)
	case l.RecordBytes < 0:
		return usagef("--record-size %d: must be 0 or more", l.RecordBytes)
	case l.FetchBytes != 0 && (l.FetchBytes < 1<<10 || l.FetchBytes > 16<<20):
		return usagef("--fetch-bytes %d: must be between 1024 and 16777216", l.FetchBytes)
	}
	return benchFlagError(l.Producer.Validate())
}

// benchFlagError rewrites a client configuration error to name the flag instead of the field.
func benchFlagError(err error) error {
	configErr, ok := errors.AsType[*client.ConfigError](err)
	if !ok {
		return err
	}
	flagByField := map[string]string{"Acks": "acks", "Compression": "compression", "BatchBytes": "batch-bytes", "Linger": "linger", "DeliveryTimeout": "timeout"}
	return usagef("--%s: %s", flagByField[configErr.Field], configErr.Problem)
}

// benchTest runs a benchmark. It receives one meter for each result that it reports.
type benchTest func(ctx context.Context, dial bench.Dial, m []*bench.Meter) (time.Duration, error)

// bench runs a benchmark and prints the results, even if the benchmark fails or is interrupted.
func (a *app) bench(ctx context.Context, cmd *cobra.Command, f *benchFlags, topic string, test benchTest, names ...string) error {
	if err := f.check(cmd, topic); err != nil {
		return err
	}
	j := benchJSON{Topic: topic}
	err := f.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
		t, err := a.ensureTopic(ctx, admin, topic, f.partitions)
		if j.Partitions = len(t.Partitions); err == nil && cmd.Flags().Changed("partitions") && j.Partitions != int(f.partitions) {
			return fmt.Errorf("topic %s has %s, not %d; use another topic, or remove --partitions to measure this one",
				topic, output.Count(j.Partitions, "partition"), f.partitions)
		}
		return err
	})
	if err != nil {
		return err
	}
	m := make([]*bench.Meter, len(names))
	for i := range m {
		m[i] = bench.NewMeter()
	}
	stop := a.showProgress(m[len(m)-1])
	elapsed, err := test(ctx, func() (*client.Client, error) { return f.open(a) }, m)
	stop()
	var results []bench.Result
	for i, name := range names {
		results = append(results, m[i].Result(name, elapsed))
		j.Tests = append(j.Tests, newBenchTestJSON(results[i]))
	}
	if err == nil {
		err = ctx.Err()
	}
	if err == nil && slices.ContainsFunc(results, func(r bench.Result) bool { return r.Records == 0 }) {
		err = errors.New("nothing was measured, because the topic has no records or --duration is too short")
	}
	return errors.Join(err, a.writeBench(f.format, j, results))
}

// showProgress draws the meter's totals until stop is called. It does nothing unless stderr is a terminal.
func (a *app) showProgress(m *bench.Meter) (stop func()) {
	if !output.IsTerminal(a.stderr) {
		return func() {}
	}
	p := output.NewProgress(a.stderr, 0, time.Now())
	quit := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(200 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case now := <-tick.C:
				records, bytes := m.Totals()
				p.Draw(now, bytes, records)
			case <-quit:
				return
			}
		}
	})
	return func() {
		close(quit)
		wg.Wait()
		p.Clear()
	}
}

func newBenchTestJSON(r bench.Result) benchTestJSON {
	ms := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
	j := benchTestJSON{
		Test: r.Name, Records: r.Records, Bytes: r.Bytes, Seconds: r.Elapsed.Seconds(),
		LatencyMs: benchLatencyJSON{P50: ms(r.P50), P95: ms(r.P95), P99: ms(r.P99), Max: ms(r.Max)},
	}
	j.RecordsPerSecond, j.BytesPerSecond = r.PerSecond()
	return j
}

func (a *app) writeBench(f output.Format, j benchJSON, results []bench.Result) error {
	rows := a.newTable("TEST", "RECORDS", "SIZE", "SECONDS", "RECORDS/S", "MB/S", "P50", "P95", "P99", "MAX")
	var values []string
	for _, r := range results {
		records, bytes := r.PerSecond()
		rows.Add(r.Name, r.Records, output.Bytes(r.Bytes), fmt.Sprintf("%.2f", r.Elapsed.Seconds()), fmt.Sprintf("%.0f", records), fmt.Sprintf("%.2f", bytes/1e6),
			latencyText(r.P50), latencyText(r.P95), latencyText(r.P99), latencyText(r.Max))
		values = append(values, fmt.Sprintf("%.0f", records))
	}
	return output.Write(a.stdout, f, j, rows, values)
}

// latencyText formats d with about three significant digits. It does not round durations below one millisecond.
func latencyText(d time.Duration) string {
	switch {
	case d == 0: // nothing was measured
		return ""
	case d < time.Millisecond:
		return d.String()
	case d < 10*time.Millisecond:
		return d.Round(10 * time.Microsecond).String()
	case d < 100*time.Millisecond:
		return d.Round(100 * time.Microsecond).String()
	case d < time.Second:
		return d.Round(time.Millisecond).String()
	default:
		return d.Round(10 * time.Millisecond).String()
	}
}
