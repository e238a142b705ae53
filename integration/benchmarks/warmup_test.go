package benchmarks

import (
	"flag"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var warmUpLimit = flag.Duration("warm-up-limit", 4*time.Minute, "longest warm-up of Apache Kafka with sustained writes; the limits of other warm-ups are proportional to it")

// maxCompilerPercent is the largest share of the JIT compilers in the CPU time of a warm JVM.
const maxCompilerPercent = 10

// warm brings a new system into its steady state, and returns it. StreamHouse needs a fixed volume until it reuses its
// log files, whereas Apache Kafka needs as long as its JIT compilers do.
func (s *system) warm(b *testing.B) *system {
	b.Helper()
	load := standardWorkload()
	if s.apache == nil {
		load.bytes *= 2
		s.writeRound(b, load)
		return s
	}
	s.warmWithSingleWrites(b)
	s.warmFor(b, load, *warmUpLimit)
	return s
}

// warmWithSingleWrites sends many small requests. A JVM compiles a method after thousands of calls, which take much
// longer with large batches.
func (s *system) warmWithSingleWrites(b *testing.B) {
	b.Helper()
	load := workload{1, 1, 1 << 10, fullOrShort(roundBytes()/750, 1)} // 2,000 requests by default
	topic, remove := s.newTopic(b)
	write, stop := load.start(b, s.writers(topic))
	warmUntilSteady(b, *warmUpLimit/2, func() sample { return s.measure(b, load.bytes, write) })
	stop()
	remove()
}

// warmFor runs short rounds of a workload. Each workload makes other code hot.
func (s *system) warmFor(b *testing.B, load workload, limit time.Duration) {
	b.Helper()
	load.bytes /= 4
	warmUntilSteady(b, limit, func() sample { return s.writeRound(b, load) })
}

// warmUntilSteady repeats a step for at least half of the limit, because the JIT compilers work in bursts, and a few
// seconds can look steady long before they have finished.
func warmUntilSteady(b *testing.B, limit time.Duration, step func() sample) {
	b.Helper()
	start := time.Now()
	steps := samples{step()}
	limit = fullOrShort(limit, 0)
	for time.Since(start) < limit/2 || !steps.steady() && time.Since(start) < limit {
		steps = append(steps, step())
	}
	b.Logf("warm-up of %.0f s, steady: %t; %.3g MB/s; the JIT compilers used %.0f%% in the last step",
		time.Since(start).Seconds(), steps.steady(), steps.of(mbPerSecond), steps[len(steps)-1:].compilerPercent())
}

// steady reports whether the median of the last three rates is at most 3% above that of the three before them, and the
// JIT compilers are almost idle. The rate alone can stay flat for a minute while they work through their queues.
func (s samples) steady() bool {
	n, rates := len(s), s.of(mbPerSecond)
	return n >= 6 && median(rates[n-3:]) <= 1.03*median(rates[n-6:n-3]) && s[n-3:].compilerPercent() <= maxCompilerPercent
}

// warmUntilCompiled runs the steps in turn until the JIT compilers are almost idle in each of them.
func warmUntilCompiled(b *testing.B, limit time.Duration, steps ...func() sample) {
	b.Helper()
	start, percents := time.Now(), make([][]float64, len(steps))
	for !compiled(percents) && time.Since(start) < limit {
		var latest []float64
		for i, step := range steps {
			percent := samples{step()}.compilerPercent()
			percents[i], latest = append(percents[i], percent), append(latest, percent)
		}
		b.Logf("warm-up of %.0f s, warm: %t; the JIT compilers used %.0f%%", time.Since(start).Seconds(), compiled(percents), latest)
	}
}

// compiled reports whether the JIT compilers were almost idle in two of the last three rounds of every workload, given
// their shares by workload. They work in bursts, so one round proves nothing either way.
func compiled(percents [][]float64) bool {
	for _, rounds := range percents {
		idle := 0
		for _, percent := range rounds[max(len(rounds)-3, 0):] {
			if percent <= maxCompilerPercent {
				idle++
			}
		}
		if idle < 2 {
			return false
		}
	}
	return true
}

func TestWarmUpLastsUntilEveryWorkloadIsCompiled(t *testing.T) {
	require.False(t, compiled([][]float64{nil}), "no rounds")
	require.False(t, compiled([][]float64{{40, 30, 5}}), "one idle round")
	require.False(t, compiled([][]float64{{5, 5, 30, 30}}), "busy again")
	require.False(t, compiled([][]float64{{5, 5}, {30, 30}}), "one cold workload")
	require.True(t, compiled([][]float64{{5, 5}}), "warm from the start")
	require.True(t, compiled([][]float64{{40, 5, 30, 5}, {40, 30, 5, 5}}), "one burst")
}

func TestWarmUpLastsWhileTheRateRisesOrTheCompilersWork(t *testing.T) {
	steady := func(compilerPercent float64, rates ...float64) bool {
		var steps samples
		for _, rate := range rates {
			steps = append(steps, sample{mbPerSecond: rate, nodeCPU: 100, compilerCPU: compilerPercent})
		}
		return steps.steady()
	}
	require.False(t, steady(0, 50, 50, 50, 50, 50), "too few steps")
	require.False(t, steady(0, 50, 51, 52, 53, 54, 55), "a slow rise")
	require.False(t, steady(0, 50, 60, 70, 80, 90, 10), "one stall during a rise")
	require.False(t, steady(50, 50, 50, 50, 50, 50, 50), "busy compilers")
	require.True(t, steady(5, 20, 80, 90, 85, 86, 99, 82), "noise")
}
