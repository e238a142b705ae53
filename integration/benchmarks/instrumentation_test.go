package benchmarks

import (
	"context"
	"fmt"
	"math"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// resultLine matches a result that a benchmark prints with -benchmem.
var resultLine = regexp.MustCompile(`(?m)^BenchmarkInstrumentation/(\S+?)(?:-\d+)?\s+\d+\s+[\d.]+ ns/op\s+([\d.]+) cpu-ns/batch\s+\d+ B/op\s+(\d+) allocs/op`)

// batchRoutes lists the routes that a batch can take through the nodes, and the instrumented steps on each. The steps
// are benchmarked in the product's packages, because this module cannot access their internals. With tracing off, the
// target is 100 ns per batch, plus 100 ns for each RPC that carries only that batch.
var batchRoutes = []struct {
	name  string
	parts []string
	calls float64
}{
	{"produced by a unary RPC", []string{"called", "stored"}, 1},
	{"produced by a forwarded unary RPC", []string{"called", "forwarded", "called", "stored"}, 2},
	{"produced in a stream", []string{"streamed", "storedInGroup"}, 0},
	{"consumed by a unary RPC", []string{"called", "consumed"}, 1},
	{"consumed by a unary RPC with a consumer group", []string{"called", "consumedByGroup"}, 1},
}

// batchesPerOp lists the steps that handle more than one batch per operation.
var batchesPerOp = map[string]float64{"storedInGroup": 16}

// BenchmarkInstrumentation reports the cost per batch of metrics, logging and disabled tracing. It uses the fastest of
// many short runs, which is the least affected by other processes.
func BenchmarkInstrumentation(b *testing.B) {
	for b.Loop() {
		nanos, allocs := benchmarkSteps(b)
		b.Logf("ns of CPU: %v; allocations: %v", nanos, allocs)
		for _, route := range batchRoutes {
			ns, n, allowed := 0.0, 0.0, 0.0
			for _, part := range route.parts {
				if _, ok := nanos[part]; !ok {
					b.Fatalf("found no benchmark for the step %q", part)
				}
				ns += nanos[part]
				if batches := batchesPerOp[part]; batches > 0 {
					n += allocs[part] / batches
					allowed = 1 / batches // the batches of one operation may share one allocation
					continue
				}
				n += allocs[part]
			}
			checkResult(b, "instrumentation of a batch "+route.name, ns, "ns of CPU", atMost(100*(1+route.calls)))
			checkResult(b, "allocations for the instrumentation of a batch "+route.name, n, "", atMost(allowed))
		}
	}
}

// benchmarkSteps runs BenchmarkInstrumentation in the product's packages. For each step, it returns the lowest CPU time
// and the highest allocation count.
func benchmarkSteps(b *testing.B) (nanos, allocs map[string]float64) {
	b.Helper()
	root, err := harness.Root()
	require.NoError(b, err)
	cmd := exec.CommandContext(b.Context(), "go", "test", "-run", "^$", "-bench", "^BenchmarkInstrumentation$", "-benchmem", "-cpu", "1",
		"-benchtime", "20000x", "-count", fullOrShort("60", "1"), "./broker", "./broker/grpcserver", "./shard")
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "GOFLAGS=")
	out, err := cmd.CombinedOutput()
	if err != nil {
		b.Fatalf("%v\n%s", err, out)
	}
	nanos, allocs = make(map[string]float64), make(map[string]float64)
	for _, m := range resultLine.FindAllStringSubmatch(string(out), -1) {
		ns, _ := strconv.ParseFloat(m[2], 64) // The pattern matches only numbers.
		n, _ := strconv.ParseFloat(m[3], 64)
		if best, ok := nanos[m[1]]; !ok || ns < best {
			nanos[m[1]] = ns
		}
		allocs[m[1]] = max(allocs[m[1]], n)
	}
	return nanos, allocs
}

// BenchmarkTracing compares the CPU time of two nodes, one with tracing off and one that samples 1% of requests, over
// many short rounds. The rounds write and read single records, which maximizes the per-request overhead. Unlike a
// profile, the result includes the indirect costs of tracing. It is reported with a confidence interval.
func BenchmarkTracing(b *testing.B) {
	b.Run("sampled=1%", func(b *testing.B) {
		receiver := harness.StartOTLP(b)
		off := newTracedNode(b, nil)
		on := newTracedNode(b, slices.Concat(receiver.Env(), sampledEnv("0.01")))
		batches, pairs := fullOrShort(60, 5), fullOrShort(120, 1)
		for _, t := range []*tracedNode{off, on} {
			t.runRound(b, 10*batches) // warm up
		}
		var ratios []float64
		for b.Loop() {
			for i := range pairs {
				var spent [2]float64
				for _, j := range [][]int{{0, 1}, {1, 0}}[i%2] {
					spent[j] = []*tracedNode{off, on}[j].runRound(b, batches)
				}
				ratios = append(ratios, 100*(spent[1]/spent[0]-1))
			}
		}
		low, high := confidenceInterval(ratios)
		spans := len(receiver.Spans(""))
		b.Logf("ran %d pairs of rounds with %d batches each; received %d spans", len(ratios), batches, spans)
		checkResult(b, fmt.Sprintf("CPU overhead of tracing 1%% of requests, median of %d pairs of rounds", len(ratios)), median(ratios), "% more", atMost(2))
		checkResult(b, "CPU overhead of tracing, lower limit of the 95% confidence interval", low, "% more", nil)
		checkResult(b, "CPU overhead of tracing, upper limit of the 95% confidence interval", high, "% more", nil)
		if spans == 0 && !testing.Short() {
			b.Error("no request was sampled")
		}
	})
}

// confidenceInterval returns a distribution-free 95% confidence interval for the median of v. The ranks of the two
// bounds come from the normal approximation of the binomial distribution.
func confidenceInterval(v []float64) (low, high float64) {
	s := slices.Sorted(slices.Values(v))
	n := float64(len(s))
	d := 1.96 * math.Sqrt(n) / 2
	return s[max(0, int(n/2-d))], s[min(len(s)-1, int(math.Ceil(n/2+d)))]
}

// tracedNode is a single-node cluster for BenchmarkTracing.
type tracedNode struct {
	cluster *harness.Cluster
	value   []byte
	offset  int64
}

func newTracedNode(b *testing.B, env []string) *tracedNode {
	b.Helper()
	c := harness.StartCluster(b, harness.Options{Plaintext: true, Nodes: 1, Flags: flags(nil), Env: env})
	c.CreateTopic(topicName, 1, nil)
	return &tracedNode{cluster: c, value: incompressibleValue()}
}

// runRound writes batches one at a time and reads each back. It returns the node's CPU time in seconds.
func (t *tracedNode) runRound(b *testing.B, batches int) float64 {
	b.Helper()
	n := t.cluster.Nodes[0]
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	before := cpuClock(b, n.Process().PID())
	for range batches {
		require.NoError(b, produce(ctx, n, t.value))
		res, err := n.Consume(ctx, &streamhousev1.ConsumeRequest{Topic: topicName, Offset: t.offset, MaxRecords: 1})
		if err != nil || len(res.GetRecords()) != 1 {
			b.Fatalf("got %d records and error %v, want 1 record", len(res.GetRecords()), err)
		}
		t.offset++
	}
	return (cpuClock(b, n.Process().PID()) - before).Seconds()
}

// cpuClock returns the CPU time that another process has used, in nanosecond resolution. The values in /proc have a
// resolution of only 10 ms.
func cpuClock(b *testing.B, pid int) time.Duration {
	b.Helper()
	var ts unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|2), &ts); err != nil { // the clock id that clock_getcpuclockid(3) returns
		b.Fatal(err)
	}
	return time.Duration(ts.Nano())
}
