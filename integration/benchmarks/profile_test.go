package benchmarks

import (
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/pprof/profile"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// symbols lists, by package directory, the names with which symbols in a profile start. "(*T)" covers all methods of T.
type symbols map[string][]string

var (
	instrumentation = symbols{
		"observability":      {"(*handler)", "(*sampler)", "(*redactor)", "(*raftSink)"},
		"internal/histogram": {"(*Histogram)", "(*Vec)"},
		"internal/tracing":   {"ExtractContext", "WithRemote", "injectOutgoing", "spanName", "setRPCAttributes", "End", "Observe", "Tracer"},
		"broker": {
			"(*Metrics)", "(*Broker).countConsumed", "(*Broker).Count", "(*pipeline).startSpan", "(*mergedAppend).selectSpan",
			"(*mergedAppend).context",
		},
		"listener/grpc":     {"(*errorCounter).count"},
		"broker/grpcserver": {"(*requestLog)"},
		"shard":             {"(*Metrics)", "(*batchCounts)", "(*proposer).markProposed", "(*waitingTraces)", "monotonicNow"},
	}
	wrappers = symbols{
		"listener/grpc":  {"(*errorCounter)"},
		"shard":          {"(*proposer).traceCommit"},
		"storage/object": {"(*meteredBucket)", "(*meteredReader)", "(*tracedBucket)", "(*tracedReader)"},
	}
)

func (s symbols) pattern() string {
	var alternatives []string
	for dir, names := range s {
		for _, name := range names {
			alternatives = append(alternatives, regexp.QuoteMeta(dir+"."+name))
		}
	}
	return `^github\.com/streamhouse/streamhouse/(` + strings.Join(alternatives, "|") + ")"
}

// A renamed function would drop out of the profile's total without notice, and the overhead would look smaller.
func TestProfiledSymbolsExist(t *testing.T) {
	root, err := harness.Root()
	require.NoError(t, err)
	for _, list := range []symbols{instrumentation, wrappers, countingHooks} {
		for dir, names := range list {
			files, err := filepath.Glob(filepath.Join(root, dir, "*.go"))
			require.NoError(t, err)
			var source []byte
			for _, file := range files {
				text, err := os.ReadFile(file)
				require.NoError(t, err)
				source = append(source, text...)
			}
			for _, name := range names {
				declaration := regexp.QuoteMeta(strings.Replace(name, ").", ") ", 1))
				declaration = strings.Replace(declaration, `\(`, `\((\w+ )?`, 1) // the name of the receiver
				assert.True(t, regexp.MustCompile(`(?m)^(func|type) `+declaration).Match(source), "%s does not declare %s", dir, name)
			}
		}
	}
}

// These patterns identify instrumentation by function name. A sample counts as instrumentation if any function in its
// stack matches instrumentationFunc. A function that matches wrapperFunc also calls the real work, so it counts only if
// it is the innermost frame. hashicorp/raft calls go-metrics even without a sink, so only the time in StreamHouse's
// sink counts.
var (
	instrumentationFunc = regexp.MustCompile(`^github\.com/prometheus/client_golang/` +
		`|^log/slog\.|^go\.opentelemetry\.io/|^google\.golang\.org/grpc/(stats|internal/stats)\.|` + instrumentation.pattern())
	wrapperFunc     = regexp.MustCompile(`^github\.com/streamhouse/streamhouse/internal/tracing\.|` + wrappers.pattern())
	raftMetricsFunc = regexp.MustCompile(`^github\.com/streamhouse/streamhouse/observability\.\(\*raftSink\)`)
	tracingFunc     = regexp.MustCompile(`^go\.opentelemetry\.io/|^github\.com/streamhouse/streamhouse/internal/tracing\.`)
)

// cpuShare accumulates the CPU time that profiles attribute to instrumentation.
type cpuShare struct {
	total, instrumentation, raft, tracing int64            // ns
	byFunction                            map[string]int64 // ns by outermost instrumentation function
}

// matcher returns the function of the instrumentation to which a sample is attributed, or "" if there is none.
type matcher func(*profile.Sample) string

func (s *cpuShare) add(p *profile.Profile, match matcher) {
	for _, sample := range p.Sample {
		spent := sample.Value[len(sample.Value)-1]
		s.total += spent
		if name := match(sample); name != "" {
			s.instrumentation += spent
			s.byFunction[name] += spent
			switch {
			case raftMetricsFunc.MatchString(name):
				s.raft += spent
			case tracingFunc.MatchString(name):
				s.tracing += spent
			}
		}
	}
}

// outermostInstrumentation returns the outermost instrumentation function in a sample's stack, or "" if there is none.
func outermostInstrumentation(sample *profile.Sample) string {
	name := ""
	for i, loc := range sample.Location {
		for j, line := range loc.Line {
			f := line.Function.Name
			if instrumentationFunc.MatchString(f) || i == 0 && j == 0 && wrapperFunc.MatchString(f) {
				name = f
			}
		}
	}
	return name
}

func (s *cpuShare) percent(part int64) float64 { return 100 * float64(part) / float64(max(s.total, 1)) }

// withMargin formats a part's share with two standard deviations. The number of samples in a small part has a Poisson
// distribution, whose variance equals its mean.
func (s *cpuShare) withMargin(part int64) string {
	const samplePeriod = float64(10 * time.Millisecond)
	deviation := math.Sqrt(float64(part)/samplePeriod) * samplePeriod
	return fmt.Sprintf("%.2f ± %.2f %%", s.percent(part), s.percent(int64(2*deviation)))
}

func (s *cpuShare) String() string {
	return fmt.Sprintf("%.1f s of CPU, metrics and logs %s, tracing %s%s",
		float64(s.total)/1e9, s.withMargin(s.instrumentation-s.tracing), s.withMargin(s.tracing), s.functions())
}

// functions formats the share of each function on a new line.
func (s *cpuShare) functions() string {
	var out strings.Builder
	for _, name := range slices.SortedFunc(maps.Keys(s.byFunction), func(x, y string) int { return int(s.byFunction[y] - s.byFunction[x]) }) {
		_, _ = fmt.Fprintf(&out, "\n%7.3f %% %s", s.percent(s.byFunction[name]), name)
	}
	return out.String()
}

// profilePath runs a path and collects CPU profiles from all nodes, until they cover enough CPU time or 20 rounds.
func profilePath(b *testing.B, c *harness.Cluster, p path, enough time.Duration, match matcher) (s *cpuShare, batches int64) {
	b.Helper()
	seconds := fullOrShort(10, 1)
	enough = fullOrShort(enough, 0)
	s = &cpuShare{byFunction: make(map[string]int64)}
	for rounds := 0; rounds == 0 || rounds < 20 && s.total < enough.Nanoseconds(); rounds++ {
		profiles := startCPUProfiles(b, c, seconds)
		batches += p.run(b, c, time.Duration(seconds)*time.Second)
		for _, got := range profiles() {
			s.add(got, match)
		}
	}
	return s, batches
}

// BenchmarkShare profiles three nodes under load and reports the share of CPU samples spent in instrumentation. The
// share is robust on a shared machine, because contention slows all code equally. It excludes indirect costs such as
// garbage collection.
func BenchmarkShare(b *testing.B) {
	type mode struct {
		name    string
		env     []string
		tracing *target
	}
	modes := []mode{
		{"tracing=off", nil, atMost(0.2)},
		{"tracing=1%", sampledEnv("0.01"), atMost(2)},
	}
	for _, mode := range fullOrShort(modes, modes[:1]) {
		b.Run(mode.name, func(b *testing.B) {
			env := mode.env
			if env != nil {
				env = slices.Concat(harness.StartOTLP(b).Env(), env)
			}
			c, _ := newPathCluster(b, fullOrShort(3, 1), "", env)
			for b.Loop() {
				for _, p := range paths {
					enough := 30 * time.Second
					if p.name == paths[0].name { // This path is close to its limits, and 1% of 30 seconds is only 30 samples.
						enough *= 6
					}
					s, batches := profilePath(b, c, p, enough, outermostInstrumentation)
					b.Logf("%s: %d batches, %s", p.name, batches, s)
					label := mode.name + ": " + p.name
					checkResult(b, label+": CPU of all nodes", float64(s.total)/1e3/float64(max(batches, 1)), "µs/batch", nil)
					checkResult(b, label+": metrics and logs", s.percent(s.instrumentation-s.tracing), "% of CPU", atMost(1))
					checkResult(b, label+": hashicorp/raft metrics alone", s.percent(s.raft), "% of CPU", nil)
					checkResult(b, label+": tracing", s.percent(s.tracing), "% of CPU", mode.tracing)
					if s.instrumentation == 0 && !testing.Short() {
						b.Errorf("%s: found no instrumentation in %d ns of samples", p.name, s.total)
					}
				}
			}
		})
	}
}

// sampledEnv returns the environment variables that make a node trace the given fraction of requests.
func sampledEnv(ratio string) []string {
	return []string{"OTEL_TRACES_SAMPLER=parentbased_traceidratio", "OTEL_TRACES_SAMPLER_ARG=" + ratio}
}
