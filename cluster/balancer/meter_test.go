package balancer

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestMeterReportsRatesOverAWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, meter := newModel(t, 3), new(Meter)
		ids := m.place(2, times(100, 0)...)
		view := m.view()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go meter.run(ctx, time.Second, m.view)
		for second := range 10 {
			for i, id := range ids {
				meter.CountIn(id, i+1)
			}
			meter.CountIn(1<<40, 1000) // a deleted partition
			if second >= 8 {
				meter.CountOut(ids[0], 5000)
			}
			<-time.After(time.Second)
			synctest.Wait()
		}
		for window, out := range map[time.Duration]float64{2 * time.Second: 5000, 10 * time.Second: 1000} {
			got := meter.measure(time.Now().Add(-window))
			assert.Equal(t, window, got.window)
			assert.Equal(t, view.Index(), got.index)
			require.Len(t, got.shards, 1)
			s := got.shards[0]
			assert.EqualValues(t, 2, s.Shard)
			assert.InDelta(t, 5050, s.Traffic.In, 0.01)
			assert.InDelta(t, out, s.Traffic.Out, 0.01)
			require.Len(t, s.Busiest, 20)
			assert.Equal(t, []uint64{ids[0], ids[99]}, []uint64{s.Busiest[0].ID, s.Busiest[1].ID})
			assert.InDelta(t, 100, s.Busiest[1].Traffic.In, 0.01)
		}

		<-time.After(2 * time.Minute)
		synctest.Wait()
		assert.Empty(t, meter.counters.load(), "idle counters must be freed")
		assert.Len(t, meter.loadSamples(), maxSamples)
		assert.Empty(t, meter.measure(time.Time{}).shards)
	})
}

func TestBusiestTopicAddsUpRecentPartitions(t *testing.T) {
	m, meter := newModel(t, 3), new(Meter)
	single, spread := m.place(0, 0), m.place(1, 0, 0)
	require.Empty(t, meter.BusiestTopic(m.view()))
	meter.CountIn(single[0], 300)
	meter.CountOut(spread[0], 200)
	meter.CountOut(spread[1], 200)
	for range recentSamples {
		meter.takeSample(sample{}, m.view())
		require.Equal(t, "t1", meter.BusiestTopic(m.view()))
	}
	meter.CountIn(single[0], 1)
	meter.takeSample(sample{}, m.view())
	require.Equal(t, "t0", meter.BusiestTopic(m.view()))
}

func TestCountersLoseNothingDuringADrain(t *testing.T) {
	var c counters
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for id := range uint64(5000) {
				c.of(id).in.Add(1)
			}
		})
	}
	total := 0.0
	add := func(_ uint64, bytes Traffic) { total += bytes.In }
	for range idleDrains / 2 {
		c.drain(add)
	}
	wg.Wait()
	c.drain(add)
	assert.InDelta(t, 20_000, total, 0)
}

// BenchmarkCount measures what the meter adds to each batch, with 100,000 active partitions.
func BenchmarkCount(b *testing.B) {
	var m Meter
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for id := uint64(0); pb.Next(); id += 7919 {
			m.CountIn(id%100_000, 100)
		}
	})
}
