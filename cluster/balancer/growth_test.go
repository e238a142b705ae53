package balancer

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/cputime"
)

const checksPerDay = int(24 * time.Hour / interval)

func TestGrowthSpreadsEqualPartitions(t *testing.T) {
	for _, tt := range []struct{ from, to, partitions int }{{3, 6, 12}, {3, 6, 48}, {3, 6, 12_000}, {6, 9, 72}, {9, 10, 900}} {
		t.Run(fmt.Sprintf("%d to %d nodes with %d partitions", tt.from, tt.to, tt.partitions), func(t *testing.T) {
			m := newModel(t, tt.from)
			m.createTopic("t", tt.partitions, 100*mb/float64(tt.partitions))
			m.grow(tt.to)
			m.run(firstAction + 3)
			lowest, highest := m.spread()
			assert.Greater(t, lowest, 0.85)
			assert.Less(t, highest, 1.15)
			assert.Empty(t, m.run(10))
		})
	}
}

// noisyLoad gives a model 100,000 partitions in 200 topics. The mean loads of the partitions follow a power law, in
// which the busiest has about half the load of a node among 30. Each topic rises and falls by 30 percent during a day,
// with its own phase, and each partition deviates by about 30 percent in each interval.
type noisyLoad struct {
	*model

	random      *rand.Rand
	mean, noise []float64
	phases      []float64
}

const (
	noisyTopics        = 200
	partitionsPerTopic = 500
)

func newNoisyLoad(tb testing.TB, nodes int, seed uint64) *noisyLoad {
	tb.Helper()
	l := &noisyLoad{model: newModel(tb, nodes), random: rand.New(rand.NewPCG(seed, 0))}
	for topic := range noisyTopics {
		l.createTopic(fmt.Sprintf("t%03d", topic), partitionsPerTopic, 0)
		l.phases = append(l.phases, 2*math.Pi*l.random.Float64())
	}
	for _, rank := range l.random.Perm(noisyTopics * partitionsPerTopic) {
		l.mean = append(l.mean, 200*mb/float64(rank+6))
	}
	for range 8191 {
		l.noise = append(l.noise, math.Exp(0.3*l.random.NormFloat64()))
	}
	l.vary()
	return l
}

// vary sets the load for the current time.
func (l *noisyLoad) vary() {
	angle := 2 * math.Pi * float64(l.now.Unix()%86400) / 86400
	for topic, phase := range l.phases {
		factor, noise := 1+0.3*math.Sin(angle+phase), l.noise[l.random.IntN(len(l.noise)-partitionsPerTopic):]
		for i := range partitionsPerTopic {
			index := topic*partitionsPerTopic + i
			l.load[index+1] = l.mean[index] * factor * noise[i]
		}
	}
}

// growAndRunADay grows a cluster from 15 to 30 nodes, checks the balance during the following day, and returns the
// number of steps in that day.
func growAndRunADay(t *testing.T, seed uint64) int {
	t.Helper()
	l := newNoisyLoad(t, 15, seed)
	l.grow(30)
	growthSteps := 0
	for range 24 { // two hours
		l.vary()
		growthSteps += len(l.run(1))
	}
	var lows, highs []float64
	steps := 0
	for range checksPerDay {
		l.vary()
		steps += len(l.run(1))
		lowest, highest := l.spread()
		lows, highs = append(lows, lowest), append(highs, highest)
	}
	slices.Sort(lows)
	slices.Sort(highs)
	t.Logf("seed %d: %d steps for the growth, then %d in a day; busiest node: median %.2f and p99 %.2f times the mean; idlest: median %.2f",
		seed, growthSteps, steps, highs[len(highs)/2], highs[len(highs)*99/100], lows[len(lows)/2])
	assert.Less(t, highs[len(highs)/2], 1.35)
	assert.Greater(t, lows[len(lows)/2], 0.6)
	return steps
}

func TestLargeClusterConvergesAndRests(t *testing.T) { assert.LessOrEqual(t, growAndRunADay(t, 1), 10) }

// BenchmarkPlan measures the most expensive plan: 30 nodes and 100,000 partitions, and the maximum number of steps.
// The target is 100 ms.
func BenchmarkPlan(b *testing.B) {
	l := newNoisyLoad(b, 15, 1)
	l.grow(30)
	l.pinLeaders()
	o := l.observe()
	cputime.Bench(b, 1, func() { require.Len(b, preview(o, history{}, interval).Plan, maxSteps) })
}
