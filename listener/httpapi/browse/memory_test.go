package browse

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/storage/record"
)

// limit replaces the browser with one whose node has the given limit, and returns the node's limiter.
func (f *fixture) limit(bytes int64) *inflight.Limiter {
	node := inflight.NewLimiter(bytes)
	f.Browser = New(f.broker, node)
	return node
}

func TestThrottledSearchHoldsNoMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 1, true)
		node := f.limit(8 << 20)
		f.write(0, strings.Repeat("x", 600<<10))
		ctx, _ := f.asReader(access.Quota{User: "ann", Kind: access.ConsumeBytes, PerSecond: 10 << 10})
		time.AfterFunc(time.Second, func() { assert.Zero(t, node.Bytes()) })
		start := time.Now()
		_, _, err := f.search(ctx, SearchRequest{Filter: Filter{Text: "none"}, Limit: 1})
		require.NoError(t, err)
		require.Greater(t, time.Since(start), time.Second)
	})
}

func TestSlowReadsUseOnlyAShareOfTheMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 1, true)
		node := f.limit(64 << 20)
		f.write(0, "a")
		f.Upload(t, f.partition(0).ID, 1)
		f.History.Hangs = true
		var wg sync.WaitGroup
		defer wg.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		wg.Go(func() { _, _, _ = f.search(ctx, SearchRequest{Limit: 1}) })
		synctest.Wait()
		require.EqualValues(t, maxReadBytes, node.Bytes())
		for range 20 {
			wg.Go(func() {
				ctx, response := f.Memory().WithResponse(ctx)
				defer response.End()
				_, _ = f.Page(ctx, PageRequest{Source: all, Limit: 1})
			})
		}
		synctest.Wait()
		require.EqualValues(t, maxReadBytes+3*mergeMemoryBytes, node.Bytes())
		require.False(t, node.Full())
	})
}

func TestRecordsStayReservedUntilTheyAreSent(t *testing.T) {
	f := newFixture(t, 1, true)
	f.write(0, "a")
	ctx, response := f.Memory().WithResponse(t.Context())
	defer response.End()
	_, err := f.Page(ctx, PageRequest{Source: all, Limit: 1})
	require.NoError(t, err)
	require.EqualValues(t, mergeMemoryBytes, f.Memory().Bytes())
}

func TestLargeBatchesAreCountedOrReadOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions, batchBytes = 8, 100 << 10
		f := newFixture(t, partitions, true)
		node := f.limit(4 * batchBytes)
		for number := range int32(partitions) {
			f.write(number, strings.Repeat("x", batchBytes))
		}
		for range maxDecoders {
			require.NoError(t, f.decoders.acquire(t.Context()))
		}
		pages := make(chan *Page, 1)
		go func() {
			page, err := f.Page(t.Context(), PageRequest{Source: all, Limit: partitions})
			assert.NoError(t, err)
			pages <- page
		}()
		synctest.Wait()
		require.Empty(t, pages, "decoding waits for a slot")
		assert.InDelta(t, 2*(batchBytes-minReadBytes), node.Bytes(), 1000)
		assert.Len(t, f.oversized, 1)
		for range maxDecoders {
			f.decoders.release()
		}
		f.requireRecords((<-pages).Records, false, func(record.Record) bool { return true })
	})
}

func TestBackwardWindowsStartWithABatch(t *testing.T) {
	f := newFixture(t, 1, true)
	for range 100 {
		f.write(0, make([]string, 13)...)
	}
	var bytes []int64
	for _, backward := range []bool{false, true} {
		_, reports, err := f.search(t.Context(), SearchRequest{Position: Position{Backward: backward}, Filter: Filter{Text: "b"}, Limit: 10})
		require.NoError(t, err)
		bytes = append(bytes, reports[len(reports)-1].Bytes)
	}
	require.Equal(t, bytes[0], bytes[1])
}

func TestBackwardSearchIsChargedForEachBatchOnce(t *testing.T) {
	f := newFixture(t, 1, true)
	for range 100 {
		f.write(0, "a")
	}
	var bytes []int64
	for _, backward := range []bool{false, true} {
		_, reports, err := f.search(t.Context(), SearchRequest{Position: Position{Backward: backward}, Filter: Filter{Text: "b"}, Limit: 1})
		require.NoError(t, err)
		bytes = append(bytes, reports[len(reports)-1].Bytes)
	}
	require.Len(t, slices.Compact(bytes), 1)
}
