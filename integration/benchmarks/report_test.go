package benchmarks

import (
	"fmt"
	"math"
	"os"
	"slices"
	"sync"
	"testing"
	"text/tabwriter"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// target is a lower or upper limit for a result.
type target struct {
	atLeast bool
	value   float64
}

func atLeast(v float64) *target { return &target{true, v} }
func atMost(v float64) *target  { return &target{false, v} }

func (t *target) String() string {
	switch {
	case t == nil:
		return ""
	case t.atLeast:
		return fmt.Sprintf("at least %g", t.value)
	default:
		return fmt.Sprintf("at most %g", t.value)
	}
}

// Verdicts for a result that has a target.
const (
	met    = "ok"
	missed = "MISSED"
)

// verdict returns met or missed, or "" if there is no target. NaN always misses the target.
func (t *target) verdict(v float64) string {
	switch {
	case t == nil:
		return ""
	case t.atLeast && v >= t.value, !t.atLeast && v <= t.value:
		return met
	default:
		return missed
	}
}

type result struct {
	label  string
	value  float64
	unit   string
	target *target
	// medians shows the two values behind a ratio. It is empty for other results.
	medians string
}

// report collects the results that TestMain prints at the end.
var report struct {
	sync.Mutex
	results []result // guarded by Mutex
}

// envTargets, if set to "report", keeps a missed target from failing its benchmark. make nightly sets it.
const envTargets = "STREAMHOUSE_BENCH_TARGETS"

// fails reports whether a value fails its benchmark.
func (t *target) fails(v float64) bool {
	return t.verdict(v) == missed && os.Getenv(envTargets) != "report"
}

// checkResult adds a result to the report and fails the benchmark if the result misses its target. Targets are not
// checked with -short, where the numbers are meaningless.
func checkResult(b *testing.B, label string, value float64, unit string, want *target) {
	b.Helper()
	if want.fails(value) && !testing.Short() {
		b.Errorf("%s: got %.4g %s, want %s", label, value, unit, want)
	}
	addResult(result{label: label, value: value, unit: unit, target: want})
}

// addResult adds a result to the report without failing on a missed target.
func addResult(r result) {
	report.Lock()
	defer report.Unlock()
	report.results = append(report.results, r)
}

func TestVerdict(t *testing.T) {
	for _, c := range []struct {
		target *target
		value  float64
		want   string
	}{
		{nil, 1, ""},
		{atLeast(2), 1.9, missed},
		{atLeast(2), 2, met},
		{atLeast(2), 3, met},
		{atLeast(2), math.NaN(), missed},
		{atMost(2), 1.9, met},
		{atMost(2), 2, met},
		{atMost(2), 3, missed},
		{atMost(2), math.NaN(), missed},
	} {
		if got := c.target.verdict(c.value); got != c.want {
			t.Errorf("value %g with target %s: got verdict %q", c.value, c.target, got)
		}
	}
}

func TestNightlyRunOnlyReportsAMissedTarget(t *testing.T) {
	t.Setenv(envTargets, "")
	require.True(t, atMost(1).fails(2))
	t.Setenv(envTargets, "report")
	require.False(t, atMost(1).fails(2))

	stages, err := os.ReadFile("../../tools/stages.mk")
	require.NoError(t, err)
	require.Regexp(t, `\nnightly:.*\n.* `+envTargets+`=report `, string(stages))
}

func TestMain(m *testing.M) {
	if description := os.Getenv(envNeighbor); description != "" {
		if err := runNeighbor(description); err != nil {
			panic(err) // The parent benchmark prints this output.
		}
		return
	}
	if description := os.Getenv(envConsumer); description != "" {
		panic(runConsumer(description)) // The parent benchmark kills a consumer that has not failed.
	}
	harness.Main(m)
	report.Lock()
	defer report.Unlock()
	if len(report.results) == 0 {
		return
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(w, "\nworkload\tmedian\tunit\ttarget\t")
	for _, r := range report.results {
		verdict := r.target.verdict(r.value)
		if testing.Short() && verdict != "" {
			verdict = "(smoke)"
		}
		_, _ = fmt.Fprintf(w, "%s\t%.4g\t%s\t%s\t%s\t%s\n", r.label, r.value, r.unit, r.target, verdict, r.medians)
	}
	_ = w.Flush()
}

// median returns the median of v, which must not be empty.
func median(v []float64) float64 {
	s := slices.Sorted(slices.Values(v))
	if n := len(s); n%2 == 0 {
		return (s[n/2-1] + s[n/2]) / 2
	}
	return s[len(s)/2]
}

// percentile returns the pth percentile of v, for p from 0 to 100.
func percentile(v []float64, p float64) float64 {
	s := slices.Sorted(slices.Values(v))
	return s[min(len(s)-1, int(float64(len(s))*p/100))]
}

// fullOrShort returns full, or short if the -short flag is set.
func fullOrShort[T any](full, short T) T {
	if testing.Short() {
		return short
	}
	return full
}
