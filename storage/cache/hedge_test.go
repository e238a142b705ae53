package cache

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/pause"
)

const roundTrip = 40 * time.Millisecond

// distantSource responds after roundTrip, plus the delay that fault returns for the request with a given number.
type distantSource struct {
	*fakeSource

	gets  atomic.Int64
	fault func(get int) (time.Duration, error)
}

func newDistantSource(fault func(get int) (time.Duration, error)) *distantSource {
	return &distantSource{fakeSource: longSource(), fault: fault}
}

func (s *distantSource) Stream(ctx context.Context, name string, offset, length int64, dst io.ReaderFrom) error {
	delay, fail := s.fault(int(s.gets.Add(1)))
	if err := pause.For(ctx, roundTrip+delay); err != nil {
		return err
	}
	if fail != nil {
		return fail
	}
	return s.fakeSource.Stream(ctx, name, offset, length, dst)
}

func newDistantCache(t *testing.T, s *distantSource, capacity int64) *Cache {
	t.Helper()
	c := New(s, Config{CapacityBytes: capacity, BlockBytes: 4, RequestBytes: 16})
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// readCold reads n times from the source, and returns the duration of the last read.
func readCold(t *testing.T, c *Cache, n int) (last time.Duration) {
	t.Helper()
	for range n {
		c.Forget("o")
		started := time.Now()
		requireLongRead(t, c, 0, 16)
		last = time.Since(started)
		synctest.Wait()
	}
	return last
}

func TestLateResponseIsHedged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDistantSource(func(get int) (time.Duration, error) {
			if get == 21 {
				return time.Minute, nil
			}
			return 0, nil
		})
		c := newDistantCache(t, s, 100)
		require.InDelta(t, (lateFactor+1)*roundTrip, readCold(t, c, 21), float64(time.Millisecond))
		require.EqualValues(t, 22, s.gets.Load())
		require.InDelta(t, 1, testutil.ToFloat64(c.metrics.hedges), 0)
		require.InDelta(t, 1, testutil.ToFloat64(c.metrics.hedgesWon), 0)
		require.EqualValues(t, 16, c.SizeBytes())
	})
}

func TestHedgeOfStalledResponseFetchesOnlyTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDistantSource(func(int) (time.Duration, error) { return 0, nil })
		c := newDistantCache(t, s, 100)
		readCold(t, c, 20)
		s.set(func() {
			s.afterFirstBytes = func(ctx context.Context) error {
				s.set(func() { s.afterFirstBytes = nil })
				return pause.For(ctx, time.Minute)
			}
		})
		require.Less(t, readCold(t, c, 1), time.Second)
		require.Equal(t, []string{"o 0+16", "o 4+12"}, s.requests()[20:])
	})
}

func TestFailedHedgeDoesNotFailRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDistantSource(func(get int) (time.Duration, error) {
			if get == 22 {
				return 0, errBroken
			}
			return time.Duration(get/21) * time.Second, nil
		})
		c := newDistantCache(t, s, 100)
		require.Equal(t, time.Second+roundTrip, readCold(t, c, 21))
		require.InDelta(t, 1, testutil.ToFloat64(c.metrics.hedges), 0)
		require.Zero(t, testutil.ToFloat64(c.metrics.hedgesWon))
	})
}

// Without the budget, a store that responds late to every fourth request would get a third more requests.
func TestHedgesStayWithinBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDistantSource(func(get int) (time.Duration, error) {
			if get > 200 && get%4 == 0 {
				return time.Minute, nil
			}
			return 0, nil
		})
		c := newDistantCache(t, s, 100)
		readCold(t, c, 200)
		require.EqualValues(t, 200, s.gets.Load(), "a healthy store gets no hedges")
		readCold(t, c, 300)
		require.Greater(t, s.gets.Load(), int64(500+maxSavedHedges))
		require.LessOrEqual(t, s.gets.Load(), int64(500+maxSavedHedges+300/requestsPerHedge))
	})
}
