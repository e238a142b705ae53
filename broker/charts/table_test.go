package charts

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/sampling"
)

// shrink lowers the limits of a field's table on all nodes.
func (c *testCluster) shrink(f *Field, maxSeries, maxColumns int) {
	small := *f.schema
	small.maxSeries, small.maxColumns = maxSeries, maxColumns
	for _, n := range c.nodes() {
		n.tables[f.schema].schema = &small
	}
}

// Under a shifting load that exceeds the limits, the totals are exact, and each topic's points are exact or unknown.
func TestFoldingKeepsTotalsAndNeverInventsValues(t *testing.T) {
	const topics, ticks = 30, 60
	for seed := range uint64(4) {
		synctest.Test(t, func(t *testing.T) {
			c := newTestCluster(t)
			random := rand.New(rand.NewPCG(seed, 0))
			c.shrink(producedRecords, []int{topics, 20}[seed%2], 6)
			rates := make(map[string][]float64) // by topic and tick; the empty topic is the total
			for i := range topics {
				rates[fmt.Sprint("t", i)] = make([]float64, ticks)
			}
			rates[""] = make([]float64, ticks)
			for tick := range ticks {
				c.run(1, func() {
					for range 12 {
						topic, rate := fmt.Sprint("t", (tick/4+random.IntN(15))%topics), float64(random.IntN(4<<(tick/10)))
						c.nodes()[random.IntN(2)].count(producedRecords, sampling.Key{Topic: topic}, rate)
						rates[topic][tick] += rate
						rates[""][tick] += rate
					}
				})
			}
			want := func(topic string, tick int) (sum float64) {
				window := rates[topic][max(tick-windowTicks+1, 0) : tick+1]
				for _, rate := range window {
					sum += rate
				}
				return sum / float64(len(window))
			}

			unknown, known := 0, 0
			for topic := range rates {
				_, p := c.query("overview", "producer-throughput", Request{Topic: topic, Range: ticks * Interval})
				for tick, v := range p.lines()["records"] {
					if v == null {
						require.True(t, p.Incomplete)
						require.NotEmpty(t, topic)
						unknown++
					} else {
						require.InDelta(t, want(topic, tick), v, 1e-3, "seed %d, topic %q, tick %d", seed, topic, tick)
						known++
					}
				}
			}
			require.Positive(t, unknown)
			require.Greater(t, known, ticks)

			_, p := c.query("producer", "throughput-by-topic", Request{Range: ticks * Interval})
			for tick := range ticks {
				var sum float32
				for name, values := range p.lines() {
					if sum += max(values[tick], 0); name != other && values[tick] != null {
						require.InDelta(t, want(name, tick), values[tick], 1e-3, "seed %d, topic %q, tick %d", seed, name, tick)
					}
				}
				require.InDelta(t, want("", tick), sum, 1e-2, "seed %d, tick %d", seed, tick)
			}
		})
	}
}

func TestHighLagFindsRoomInAFullTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.shrink(groupLag, 20, 4)
		for i := range 100 {
			c.n1.set(groupLag, sampling.Key{Topic: "orders", Group: fmt.Sprint("g", i)}, 1)
		}
		c.run(3, func() {})
		c.run(5, func() { c.n1.set(groupLag, sampling.Key{Topic: "orders", Group: "stuck"}, 5000) })
		got := c.latest("overview", "consumer-lag", Request{})
		require.InDelta(t, 5000, got["orders / stuck"], 0)
		require.InDelta(t, 97, got[other], 0)
	})
}

func TestGroupWithoutLagNeedsNoHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.shrink(groupLag, 20, 1)
		c.run(2, func() {
			for group, lag := range map[string]float64{"busy": 100, "folded": 1, "idle": 0} {
				c.n1.set(groupLag, sampling.Key{Topic: "orders", Group: group}, lag)
			}
		})
		_, p := c.query("overview", "consumer-lag", Request{Group: "idle", Range: 15 * time.Second})
		require.False(t, p.Incomplete)
		require.Equal(t, map[string][]float32{"orders / idle": {null, 0, 0}}, p.lines())
		_, p = c.query("overview", "consumer-lag", Request{Group: "folded"})
		require.True(t, p.Incomplete)
		require.Empty(t, p.Series)
	})
}

// The group's records are committed but not served under its name, so a folded commit rate must not appear as 0.
func TestFoldedKafkaGroupIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.shrink(committedRecords, 20, 1)
		c.run(2, func() {
			c.n1.count(committedRecords, sampling.Key{Topic: "orders", Group: "busy"}, 100)
			c.n1.count(committedRecords, sampling.Key{Topic: "orders", Group: "folded"}, 1)
		})
		require.Equal(t, last{"records": null}, c.latest("overview", "consumer-throughput", Request{Group: "folded"}))
	})
}
