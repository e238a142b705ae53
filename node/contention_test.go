package node

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestContentionNeedsWritesAndLongWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var total workload
		c := &contention{sample: func() workload { return total }}
		after := func(d time.Duration, writtenBytes int64, longWaits uint64) bool {
			time.Sleep(d)
			total = workload{total.writtenBytes + writtenBytes, total.waits + 1000, total.longWaits + longWaits}
			return c.delaysWrites()
		}
		require.False(t, after(time.Second, 0, 500), "nothing is written")
		require.False(t, after(time.Second, 1, 10), "the p99 is short, whatever it was in the period before")
		require.False(t, after(minContentionPeriod/2, 1, 30), "the period is too short")
		require.True(t, after(minContentionPeriod/2, 0, 0), "the short period counts toward this one")
		require.True(t, after(contentionHold-time.Second, 1, 0))
		require.False(t, after(time.Second, 1, 0))
	})
}

func TestSchedulerWaitsCountsGoroutinesThatQueue(t *testing.T) {
	_, before := schedulerWaits()
	require.Eventually(t, func() bool {
		var wg sync.WaitGroup
		for range 16 * runtime.GOMAXPROCS(0) {
			wg.Go(func() {
				for start := time.Now(); time.Since(start) < contendedWait; {
					runtime.KeepAlive(start)
				}
			})
		}
		wg.Wait()
		all, long := schedulerWaits()
		return long > before && all > long
	}, time.Minute, time.Millisecond)
}
