package cache

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeSource is a fake Source that records its reads.
type fakeSource struct {
	mu      sync.Mutex
	objects map[string]string
	reads   []string
	wait    chan struct{} // if set, reads block until it is closed
	err     error
	// afterFirstBytes, if set, is called after five bytes. The read fails with its error, or resumes if it returns nil.
	afterFirstBytes func(context.Context) error
}

func (s *fakeSource) Stream(ctx context.Context, name string, offset, length int64, dst io.ReaderFrom) error {
	s.mu.Lock()
	s.reads = append(s.reads, fmt.Sprintf("%s %d+%d", name, offset, length))
	wait, fail, rest, data := s.wait, s.err, s.afterFirstBytes, s.objects[name]
	s.mu.Unlock()
	if wait != nil {
		select {
		case <-wait:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if fail != nil {
		return fail
	}
	data = data[min(offset, int64(len(data))):]
	data = data[:min(length, int64(len(data)))]
	if rest == nil {
		_, err := dst.ReadFrom(strings.NewReader(data))
		return err
	}
	if _, err := dst.ReadFrom(io.MultiReader(strings.NewReader(data[:5]), iotest.ErrReader(errBroken))); !errors.Is(err, errBroken) {
		return err
	}
	if err := rest(ctx); err != nil {
		return err
	}
	_, err := dst.ReadFrom(strings.NewReader(data[5:]))
	return err
}

var errBroken = errors.New("broken")

func (s *fakeSource) requests() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]string(nil), s.reads...)
}

func (s *fakeSource) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

const text = "0123456789abcdefghijklmnopqrstuvwxyz" // nine blocks of four bytes

func newCache(t *testing.T, s *fakeSource, capacity int64) (*Cache, *prometheus.Registry) {
	t.Helper()
	if s.objects == nil {
		s.objects = map[string]string{"o": text}
	}
	reg := prometheus.NewPedanticRegistry()
	c := New(s, Config{CapacityBytes: capacity, BlockBytes: 4, RequestBytes: 16, Registerer: reg})
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c, reg
}

func requireRead(t *testing.T, c *Cache, offset, length int64, want string) {
	t.Helper()
	got, err := c.ReadRange(t.Context(), "o", offset, length)
	require.NoError(t, err)
	require.Equal(t, want, string(got))
}

func requireCounts(t *testing.T, reg *prometheus.Registry, hits, misses int) {
	t.Helper()
	require.NoError(t, testutil.GatherAndCompare(reg, strings.NewReader(fmt.Sprintf(`
		# HELP streamhouse_cache_hits_total Total number of reads that were served from the cache.
		# TYPE streamhouse_cache_hits_total counter
		streamhouse_cache_hits_total %d
		# HELP streamhouse_cache_misses_total Total number of reads that had to wait for the object store.
		# TYPE streamhouse_cache_misses_total counter
		streamhouse_cache_misses_total %d
	`, hits, misses)), "streamhouse_cache_hits_total", "streamhouse_cache_misses_total"))
}

func TestReadRange(t *testing.T) {
	for _, capacity := range []int64{4, 8, 1000} {
		c, _ := newCache(t, &fakeSource{}, capacity)
		for offset := range int64(len(text) + 2) {
			for length := range int64(len(text) + 6) {
				from := min(offset, int64(len(text)))
				requireRead(t, c, offset, length, text[from:min(from+length, int64(len(text)))])
			}
		}
	}
	c, _ := newCache(t, &fakeSource{}, 100)
	_, err := c.ReadRange(t.Context(), "o", -1, 4)
	require.Error(t, err)
	_, err = c.ReadRange(t.Context(), "o", 0, -4)
	require.Error(t, err)
}

func TestHitsAndMisses(t *testing.T) {
	s := &fakeSource{}
	c, reg := newCache(t, s, 100)
	requireRead(t, c, 2, 4, "2345")
	requireCounts(t, reg, 0, 1)
	requireRead(t, c, 0, 12, text[:12])
	requireCounts(t, reg, 0, 2)
	requireRead(t, c, 1, 10, text[1:11])
	requireCounts(t, reg, 1, 2)
	require.Equal(t, []string{"o 0+8", "o 8+4"}, s.requests(), "adjacent blocks must share one request")
	require.EqualValues(t, 12, c.SizeBytes())
}

func TestForget(t *testing.T) {
	s := &fakeSource{}
	c, reg := newCache(t, s, 1000)
	requireRead(t, c, 0, 4, text[:4])
	c.Forget("another")
	requireRead(t, c, 0, 4, text[:4])
	requireCounts(t, reg, 1, 1)
	c.Forget("o")
	require.Zero(t, c.SizeBytes())
	requireRead(t, c, 0, 4, text[:4])
	requireCounts(t, reg, 1, 2)
}

func TestMemoryIsBounded(t *testing.T) {
	s := &fakeSource{}
	c, _ := newCache(t, s, 12)
	requireRead(t, c, 0, 4, text[:4])
	requireRead(t, c, 4, 4, text[4:8])
	requireRead(t, c, 0, 4, text[:4]) // makes the first block more recent than the second
	requireRead(t, c, 8, 8, text[8:16])
	require.LessOrEqual(t, c.SizeBytes(), int64(12))
	before := len(s.requests())
	requireRead(t, c, 0, 4, text[:4])
	require.Len(t, s.requests(), before, "the recently used block must stay cached")
	requireRead(t, c, 4, 4, text[4:8])
	require.Len(t, s.requests(), before+1, "the least recently used block must be evicted")
}

func TestConcurrentReadersShareRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeSource{wait: make(chan struct{})}
		c, reg := newCache(t, s, 100)
		var wg sync.WaitGroup
		for range 10 {
			wg.Go(func() {
				got, err := c.ReadRange(t.Context(), "o", 0, 4)
				if err != nil || string(got) != text[:4] {
					t.Errorf("%q, %v", got, err)
				}
			})
		}
		synctest.Wait()
		close(s.wait)
		wg.Wait()
		require.Equal(t, []string{"o 0+4"}, s.requests())
		requireCounts(t, reg, 0, 10)
	})
}

func TestFetchOutlivesCanceledReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeSource{wait: make(chan struct{})}
		c, _ := newCache(t, s, 100)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.ReadRange(ctx, "o", 0, 4)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		close(s.wait)
		synctest.Wait()
		requireRead(t, c, 0, 4, text[:4])
		require.Len(t, s.requests(), 1, "the first request must continue and fill the cache")
	})
}

func TestErrorsAreNotCached(t *testing.T) {
	s := &fakeSource{err: errBroken}
	c, _ := newCache(t, s, 100)
	_, err := c.ReadRange(t.Context(), "o", 0, 8)
	require.ErrorIs(t, err, errBroken)
	s.set(func() { s.err, s.afterFirstBytes = nil, func(context.Context) error { return errBroken } })
	_, err = c.ReadRange(t.Context(), "o", 0, 8)
	require.ErrorIs(t, err, errBroken, "a partial block must not be cached")
	require.EqualValues(t, 4, c.SizeBytes())
	s.set(func() { s.afterFirstBytes = nil })
	requireRead(t, c, 0, 8, text[:8])
}

func TestBlocksAreDeliveredWhileTheRequestContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resume := make(chan struct{})
		s := &fakeSource{afterFirstBytes: func(context.Context) error { <-resume; return nil }}
		c, _ := newCache(t, s, 100)
		c.SetClaim(new(Claim), part(0, 16))
		requireRead(t, c, 0, 4, text[:4])
		require.Equal(t, Loading, c.State(part(0, 16)))
		close(resume)
		requireRead(t, c, 0, 16, text[:16])
		require.Equal(t, []string{"o 0+16"}, s.requests())
	})
}

// Bytes in flight count toward the capacity, so reads wait for memory while the object store is slow.
func TestReadsWaitForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeSource{objects: make(map[string]string), wait: make(chan struct{})}
		for i := range 20 {
			s.objects[fmt.Sprint(i)] = text
		}
		c, _ := newCache(t, s, 24)
		var wg sync.WaitGroup
		for name := range s.objects {
			wg.Go(func() {
				got, err := c.ReadRange(t.Context(), name, 2, 30)
				assert.Equal(t, text[2:32], string(got), "%v", err)
				assert.LessOrEqual(t, c.SizeBytes(), int64(24))
			})
		}
		synctest.Wait()
		require.Len(t, s.requests(), 2)
		require.EqualValues(t, 24, c.SizeBytes())
		close(s.wait)
		wg.Wait()
	})
}

func TestClosed(t *testing.T) {
	s := &fakeSource{wait: make(chan struct{})}
	c, _ := newCache(t, s, 100)
	readErr := make(chan error, 1)
	go func() {
		_, err := c.ReadRange(context.WithoutCancel(t.Context()), "o", 0, 4)
		readErr <- err
	}()
	require.Eventually(t, func() bool { return len(s.requests()) == 1 }, time.Minute, time.Millisecond)
	require.NoError(t, c.Close())
	require.ErrorIs(t, <-readErr, context.Canceled)
	_, err := c.ReadRange(t.Context(), "o", 0, 4)
	require.ErrorIs(t, err, ErrClosed)
	require.NoError(t, c.Close())
}

// A small cache uses smaller blocks, so that it can still serve many readers.
func TestBlockSizeScalesWithCapacity(t *testing.T) {
	for capacity, block := range map[int64]int64{0: 128 << 10, 1 << 40: 128 << 10, 48 << 20: 32 << 10, 1 << 20: 16 << 10, 4: 4} {
		require.Equal(t, block, Config{CapacityBytes: capacity}.withDefaults().BlockBytes, "capacity of %d bytes", capacity)
	}
	s := &fakeSource{objects: map[string]string{"a": text, "b": text}}
	c := New(s, Config{CapacityBytes: 1 << 20})
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	for range 2 {
		for _, name := range []string{"a", "b"} {
			got, err := c.ReadRange(t.Context(), name, 0, 4)
			require.NoError(t, err)
			require.Equal(t, text[:4], string(got))
		}
	}
	require.Equal(t, int64(2), int64(testutil.ToFloat64(c.metrics.hits)))
}

func TestUncountedReadsAreNeitherHitsNorMisses(t *testing.T) {
	c := New(&fakeSource{objects: map[string]string{"a": text}}, Config{CapacityBytes: 1 << 20})
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	for range 2 {
		_, err := c.ReadRange(Uncounted(t.Context()), "a", 0, 4)
		require.NoError(t, err)
	}
	require.Zero(t, testutil.ToFloat64(c.metrics.hits)+testutil.ToFloat64(c.metrics.misses))
}
