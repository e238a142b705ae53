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
		after := func(d time.Duration, writtenBytes int64, waits, longWaits uint64) bool {
			<-time.After(d)
			total = workload{total.writtenBytes + writtenBytes, total.waits + waits, total.longWaits + longWaits}
			return c.delaysWrites()
		}
		require.False(t, after(0, 1, 1000, 500), "the start of the node is not judged")
		require.False(t, after(contentionHold+time.Second, 1, 1000, 500), "the period is too long")
		require.False(t, after(time.Second, 0, 1000, 500), "nothing is written")
		require.False(t, after(time.Second, 1, 1000, 10), "the p99 is short, whatever it was in the period before")
		require.False(t, after(time.Second, 1, 999, 11), "the period has too few waits")
		require.True(t, after(time.Second, 0, 1, 0), "the period continues until it has enough")
		require.True(t, after(contentionHold-time.Second, 1, 1000, 0))
		require.False(t, after(time.Second, 1, 1000, 0))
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
