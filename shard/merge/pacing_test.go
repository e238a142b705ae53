package merge

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
)

func TestRateWhileWritesWait(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct {
		reason           Reason
		dueFor           time.Duration
		inflow, wantRate int64
		wantSlowed       bool
	}{
		"merge":                            {Merge, time.Minute, 0, 8 * mib, true},
		"dead bytes":                       {DeadBytes, time.Minute, 0, 8 * mib, true},
		"overdue merge":                    {Merge, maxSlowdown + time.Second, 0, 32 * mib, false},
		"deadline":                         {Deadline, 0, 0, 32 * mib, false},
		"compaction":                       {Compact, 0, 0, 32 * mib, false},
		"inflow above the reduced rate":    {Merge, 0, 4 * mib, 12 * mib, true},
		"inflow above the configured rate": {Merge, 0, 20 * mib, 60 * mib, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newFixture(t, defaultPolicy).merger
				m.cfg.MustSlowDown = func() bool { return true }
				merging, other := &Shard{}, &Shard{uploadedBytes: c.inflow * int64(inflowWindow.Seconds())}
				merging.Due[Merge].Items, merging.Due[Merge].SinceMs = 1, time.Now().UnixMilli()
				other.Due[c.reason].Items, other.Due[c.reason].SinceMs = 1, time.Now().Add(-c.dueFor).UnixMilli()
				m.setRates([]*Shard{merging, other})
				start := time.Now()
				for range 2 {
					require.NoError(t, m.pace(t.Context(), c.wantRate))
				}
				require.Equal(t, time.Second, time.Since(start))
				require.Equal(t, c.wantSlowed, testutil.ToFloat64(m.metrics.slowedBytes) > 0)
			})
		})
	}
}

func TestSlowdownDelaysMergesButNoCompactionBesideThem(t *testing.T) {
	duration := func(slowDown, compact bool) (took time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, Policy{PurgeWithin: time.Hour, ObjectGrace: time.Hour, MemoryBytes: 8 << 20})
			id := f.createTopic("t", 1)[0]
			for range 8 * fanIn {
				f.upload(batches{id: sized(1, 128_000)})
			}
			f.advance(inflowWindow + time.Second)
			f.merger.cfg.MustSlowDown = func() bool { return slowDown }
			start := time.Now()
			if compact {
				id = f.createTopic("c", 1, "cleanup.policy", "compact", "max.compaction.lag.ms", "60000")[0]
				for range 20 {
					f.upload(batches{id: keyed("k=" + string(make([]byte, 128_000)))})
				}
				f.advance(inflowWindow + time.Second)
				start = time.Now()
				for testutil.ToFloat64(f.merger.metrics.compactions) == 0 {
					require.True(t, f.step(f.merger))
				}
				require.Positive(t, testutil.ToFloat64(f.merger.metrics.objects.WithLabelValues("merge")))
			} else {
				f.drain()
			}
			took = time.Since(start)
		})
		return took
	}
	require.InEpsilon(t, slowdownFactor*duration(false, false), duration(true, false), 0.01)
	require.InEpsilon(t, duration(false, true), duration(true, true), 0.01)
}

func TestContentionIsWatchedBetweenJobsWhileRecordsArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, calls := newFixture(t, defaultPolicy), 0
		f.merger.cfg.MustSlowDown = func() bool { calls++; return false }
		id := f.createTopic("t", 1)[0]
		require.False(t, f.step(f.merger))
		require.Zero(t, calls)
		f.upload(batches{id: sized(1, 100)})
		require.False(t, f.step(f.merger))
		require.Equal(t, 1, calls)
	})
}
