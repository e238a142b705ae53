package cache

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/pause"
)

func part(offset, length int64) []Range { return []Range{{"o", offset, length}} }

// longText has 90 blocks.
var longText = strings.Repeat(text, 10)

func longSource() *fakeSource { return &fakeSource{objects: map[string]string{"o": longText}} }

func requireLongRead(t *testing.T, c *Cache, offset, length int64) {
	t.Helper()
	requireRead(t, c, offset, length, longText[offset:offset+length])
}

func TestNeighborsShareRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := longSource()
		c, _ := newCache(t, s, 1000)
		for i := range int64(8) {
			c.SetClaim(new(Claim), part(i*6, 6))
		}
		c.SetClaim(new(Claim), part(100, 4))
		c.SetClaim(new(Claim), part(112, 4))
		c.SetClaim(new(Claim), part(128, 4))
		require.Empty(t, s.requests(), "a claim alone fetches nothing")
		for _, i := range []int64{3, 7, 0, 5, 1, 2, 6, 4} {
			requireLongRead(t, c, i*6, 6)
		}
		require.ElementsMatch(t, []string{"o 0+16", "o 16+16", "o 32+16"}, s.requests())
		requireLongRead(t, c, 100, 4)
		require.Equal(t, []string{"o 100+16"}, s.requests()[3:], "a request spans a gap of two blocks, but not of three")
	})
}

func TestBlockIsConsumedOnlyWhenAllClaimsAreGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newCache(t, longSource(), 16)
		var reader, neighbor Claim
		c.SetClaim(&reader, part(0, 2))
		c.SetClaim(&neighbor, part(2, 2))
		requireLongRead(t, c, 0, 2)
		c.SetClaim(&reader, nil)
		scan := func(from int64) {
			for offset := from; offset < from+40; offset += 4 {
				requireLongRead(t, c, offset, 4)
			}
		}
		scan(100)
		require.Equal(t, Loaded, c.State(part(2, 2)))
		c.SetClaim(&neighbor, nil)
		scan(200)
		require.Equal(t, Missing, c.State(part(2, 2)))
	})
}

func TestScanDoesNotEvictBlocksThatAreReadRepeatedly(t *testing.T) {
	c, _ := newCache(t, longSource(), 32)
	requireLongRead(t, c, 0, 4)
	requireLongRead(t, c, 0, 4)
	for offset := int64(4); offset < 200; offset += 4 {
		requireLongRead(t, c, offset, 4)
	}
	require.Equal(t, Loaded, c.State(part(0, 4)))
	require.Equal(t, Missing, c.State(part(4, 4)))
}

func TestPrefetchLeavesRoomForReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := longSource()
		c, reg := newCache(t, s, 64)
		var claim Claim
		c.SetClaim(&claim, part(0, 128))
		c.Prefetch(t.Context(), part(0, 128))
		synctest.Wait()
		require.ElementsMatch(t, []string{"o 0+16", "o 16+16", "o 32+16"}, s.requests())
		requireLongRead(t, c, 300, 16)
		requireLongRead(t, c, 0, 48)
		requireCounts(t, reg, 1, 1)

		c.SetClaim(&claim, part(16, 112))
		c.Prefetch(t.Context(), part(16, 112))
		synctest.Wait()
		require.Equal(t, []string{"o 48+16"}, s.requests()[4:], "the postponed request starts once there is room")
		require.InDelta(t, 64, testutil.ToFloat64(c.metrics.prefetchBytes), 0)
		require.Zero(t, testutil.ToFloat64(c.metrics.wastedBytes))

		c.SetClaim(&claim, nil)
		requireLongRead(t, c, 200, 64)
		require.InDelta(t, 16, testutil.ToFloat64(c.metrics.wastedBytes), 0)
	})
}

func TestReadAfterFetchCountsAsMiss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, reg := newCache(t, longSource(), 64)
		c.SetClaim(new(Claim), part(0, 8))
		c.Fetch(t.Context(), part(0, 8))
		synctest.Wait()
		require.Equal(t, Loaded, c.State(part(0, 8)))
		requireLongRead(t, c, 0, 8)
		requireLongRead(t, c, 0, 8)
		requireCounts(t, reg, 1, 1)
		require.Zero(t, testutil.ToFloat64(c.metrics.prefetchBytes))
	})
}

func TestFailedPrefetchDoesNotFailRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wait := make(chan struct{})
		s := longSource()
		s.wait, s.err = wait, errBroken
		c, _ := newCache(t, s, 100)
		c.SetClaim(new(Claim), part(0, 16))
		c.Prefetch(t.Context(), part(0, 16))
		synctest.Wait()
		s.set(func() { s.wait, s.err = nil, nil })
		time.AfterFunc(time.Second, func() { close(wait) })
		requireLongRead(t, c, 0, 4)
		c.Prefetch(t.Context(), part(0, 16))
		synctest.Wait()
		require.Equal(t, []string{"o 0+16", "o 0+4"}, s.requests(), "a failed prefetch is not repeated at once")
		require.NoError(t, pause.For(t.Context(), prefetchBackoff))
		c.Prefetch(t.Context(), part(0, 16))
		synctest.Wait()
		require.Equal(t, Loaded, c.State(part(0, 16)))
	})
}

// Concurrent operations on a cache that is far too small return the right bytes, and leak neither memory nor blocks.
func TestRandomOperations(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const capacity = 64
				s := newDistantSource(func(get int) (time.Duration, error) {
					if get%13 == 0 {
						return 0, errBroken
					}
					return time.Duration(get*get%7/4) * 300 * time.Millisecond, nil
				})
				c := newDistantCache(t, s, capacity)
				var wg sync.WaitGroup
				for worker := range uint64(8) {
					wg.Go(func() { operateRandomly(t, c, rand.New(rand.NewPCG(seed, worker))) })
				}
				wg.Wait()
				require.NoError(t, c.Close())
				c.Forget("o")
				require.Zero(t, c.SizeBytes())
				require.Empty(t, c.blocks)
			})
		})
	}
}

func operateRandomly(t *testing.T, c *Cache, random *rand.Rand) {
	t.Helper()
	var claim Claim
	defer c.SetClaim(&claim, nil)
	size := int64(len(longText))
	for range 50 {
		offset, length := random.Int64N(size), random.Int64N(60)
		switch random.IntN(8) {
		case 0, 1:
			c.SetClaim(&claim, part(offset, length))
			c.Prefetch(t.Context(), part(offset, length))
		case 2:
			c.SetClaim(&claim, part(offset, length))
			c.Fetch(t.Context(), part(offset, length))
		case 3:
			c.Forget("o")
		default:
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(random.IntN(2000))*time.Millisecond)
			if got, err := c.ReadRange(ctx, "o", offset, length); err == nil {
				assert.Equal(t, longText[offset:min(offset+length, size)], string(got))
			}
			cancel()
		}
		assert.LessOrEqual(t, c.SizeBytes(), c.cfg.CapacityBytes)
	}
}
