package merge

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
)

func TestRateWhileWritesAreDelayed(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct {
		reason           Reason
		delaysWrites     bool
		inflow, wantRate int64
		wantSlowed       bool
	}{
		"no contention":                    {Merge, false, 0, 32 * mib, false},
		"merge":                            {Merge, true, 0, 8 * mib, true},
		"dead bytes":                       {DeadBytes, true, 0, 8 * mib, true},
		"deadline":                         {Deadline, true, 0, 32 * mib, false},
		"compaction":                       {Compact, true, 0, 32 * mib, false},
		"inflow above the reduced rate":    {Merge, true, 4 * mib, 12 * mib, true},
		"inflow above the configured rate": {Merge, true, 20 * mib, 60 * mib, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newFixture(t, defaultPolicy).merger
				m.cfg.DelaysWrites = func() bool { return c.delaysWrites }
				m.inflow.Store(c.inflow)
				start := time.Now()
				for range 2 {
					require.NoError(t, m.pace(t.Context(), c.reason, c.wantRate))
				}
				require.Equal(t, time.Second, time.Since(start))
				require.Equal(t, c.wantSlowed, testutil.ToFloat64(m.metrics.slowedBytes) > 0)
			})
		})
	}
}

func TestMergeFinishesWhileWritesAreDelayed(t *testing.T) {
	duration := func(delaysWrites bool) (took time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, defaultPolicy)
			id := f.createTopic("t", 1)[0]
			for range fanIn {
				f.upload(batches{id: sized(1, 128_000)})
			}
			f.advance(inflowWindow + time.Second)
			f.merger.cfg.DelaysWrites = func() bool { return delaysWrites }
			start := time.Now()
			f.drain()
			took = time.Since(start)
			require.Len(t, f.partition(id).Segments, 1)
		})
		return took
	}
	require.InEpsilon(t, slowdownFactor*duration(false), duration(true), 0.01)
}
