package prefetch

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/buffers"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
)

// All durations in these tests are on the virtual clock, so they do not depend on the speed of the machine.

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const defaultCapacity = 256 * mib

// A replay waits only while its window opens, and not at the boundaries of objects.
func TestReplayOfOnePartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultCapacity)
		ps := f.addShard(1, 4, 40*mib)
		c := f.measure(ps, 500e6, func() { f.consume(ps, mib, 500e6) })
		require.Less(t, c.stalled, 6*roundTrip)
		require.Less(t, c.getsPerGiB, 200.0)
		require.InDelta(t, 1, c.amplification, 0.01)
		require.Less(t, f.counter("misses"), f.counter("hits")/5)
		require.Empty(t, f.readers, "a reader is dropped at the end of history")
		require.Zero(t, f.wantedBytes)
	})
}

func TestNeighborsShareGETs(t *testing.T) {
	for name, replay := range map[string]func(*fixture, []*fsm.Partition){
		"one request":                  func(f *fixture, ps []*fsm.Partition) { f.fetch(ps, 200e6) },
		"a request for each partition": func(f *fixture, ps []*fsm.Partition) { f.consume(ps, 64*kib, 200e6) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, defaultCapacity)
				ps := f.addShard(200, 4, 160*kib)
				c := f.measure(ps, 200e6, func() { replay(f, ps) })
				require.Less(t, c.stalled, 4*roundTrip)
				require.Less(t, c.getsPerGiB, 200.0)
				require.InDelta(t, 1, c.amplification, 0.02)
			})
		})
	}
}

func TestReplayOfTinySegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultCapacity)
		ps := f.addShard(17, 60, 2*kib)
		c := f.measure(ps, 100e6, func() { f.fetch(ps, 100e6) })
		require.Equal(t, 60, c.gets, "one GET for each object")
		require.Less(t, c.stalled, 4*roundTrip)
	})
}

// The readers' current segments alone are twice as large as the cache. The fixture checks its size after each read.
func TestThousandReadersDoNotThrash(t *testing.T) {
	for _, kafka := range []bool{false, true} {
		t.Run(fmt.Sprint("kafka=", kafka), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, 32*mib)
				ps := slices.Concat(f.addShard(500, 2, 64*kib), f.addShard(500, 2, 64*kib))
				c := f.measure(ps, 200e6, func() {
					if kafka {
						f.fetch(ps, 200e6)
					} else {
						f.consume(ps, 64*kib, 200e6)
					}
				})
				require.Less(t, c.amplification, 1.3)
			})
		})
	}
}

func TestSeekTakesOneRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultCapacity)
		p := f.addShard(1, 2, 16*mib)[0]
		started := time.Now()
		f.readAt(request(p, p.UploadedEnd/4, mib))
		require.Less(t, time.Since(started), roundTrip+timeFor(2*mib, storeSpeed))
		f.sleep(time.Minute)
		gets, bytes := f.store.totals()
		require.Equal(t, 2, gets, "one GET for the index and one for the batches")
		require.Less(t, bytes, int64(2*mib), "a single read prefetches nothing")
	})
}

// If the records differ in size, the position of an offset cannot be estimated. The second round trip is shared by all
// partitions of the request.
func TestSeekIntoUnevenSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultCapacity)
		batches := slices.Concat(slices.Repeat([]record.Batch{batchOf(t, 100)}, 1000), slices.Repeat([]record.Batch{batchOf(t, 64*kib)}, 64))
		var reqs []Request
		for _, p := range f.addPartitions(4) {
			f.upload([]*fsm.Partition{p}, batches...)
			reqs = append(reqs, request(p, 1000, 128*kib))
		}
		for range 2 {
			require.NotContains(t, f.Prepare(t.Context(), reqs, mib), true)
			f.sleep(roundTrip * 3 / 2)
		}
		require.NotContains(t, f.Prepare(t.Context(), reqs, mib), false)
		started := time.Now()
		for _, req := range reqs {
			f.readAt(req)
		}
		require.Zero(t, time.Since(started))
	})
}

func TestSlowReaderHasSmallWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultCapacity)
		p := f.addShard(1, 2, 32*mib)[0]
		var offset, read int64
		for i := range 20 {
			started := time.Now()
			n, next := f.readAt(request(p, offset, mib))
			require.True(t, i < 2 || time.Since(started) == 0, "read %d has waited", i)
			offset, read = next, read+int64(n)
			f.sleep(time.Second)
			_, fetched := f.store.totals()
			require.Less(t, fetched-read, int64(4*mib))
		}
	})
}

func TestSeveralReadersOfOnePartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultCapacity)
		p := f.addShard(1, 3, 24*mib)[0]
		started := time.Now()
		var wg sync.WaitGroup
		for _, i := range []int{0, 0, 1, 2} {
			wg.Go(func() {
				for offset := p.Segments[i].BaseOffset; offset < p.Segments[i].EndOffset; {
					var n int
					n, offset = f.readAt(request(p, offset, mib))
					f.sleep(timeFor(n, 50e6))
				}
			})
		}
		wg.Wait()
		require.Less(t, time.Since(started), timeFor(24*mib, 50e6)+3*roundTrip)
		_, fetched := f.store.totals()
		require.Less(t, fetched, int64(73*mib))
	})
}

// A client that takes only some records of each response, as one with max_records does, is still one reader.
func TestReaderThatUsesPartOfEachResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultCapacity)
		p := f.addShard(1, 4, 4*mib)[0]
		for offset := int64(0); offset < p.UploadedEnd/2; {
			_, next := f.readAt(request(p, offset, mib))
			offset = min(offset+40, next)
			f.sleep(20 * time.Millisecond)
		}
		require.Len(t, f.readers[p.ID], 1)
		require.Positive(t, f.counter("prefetch_bytes"))
	})
}

func TestReplayDoesNotEvictWindowOfSlowReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 16*mib)
		slow, fast := f.addShard(1, 1, 8*mib)[0], f.addShard(1, 4, 16*mib)
		_, offset := f.readAt(request(slow, 0, mib))
		f.sleep(time.Second)
		_, offset = f.readAt(request(slow, offset, mib))
		f.consume(fast, mib, 500e6)
		started := time.Now()
		f.readAt(request(slow, offset, mib))
		require.Zero(t, time.Since(started))
		require.Zero(t, f.counter("prefetch_wasted_bytes"))
	})
}

func TestAbandonedWindowIsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 16*mib)
		abandoned, other := f.addShard(1, 1, 16*mib)[0], f.addShard(1, 2, 16*mib)
		_, offset := f.readAt(request(abandoned, 0, mib))
		f.readAt(request(abandoned, offset, mib))
		f.sleep(idleTimeout)
		f.consume(other, mib, 500e6)
		require.Empty(t, f.readers)
		require.Greater(t, f.counter("prefetch_wasted_bytes"), float64(4*mib))
	})
}

func TestPrefetchStopsWhereLocalLogBegins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultCapacity)
		p := f.addShard(1, 4, 4*mib)[0]
		for offset := int64(0); offset < p.Segments[2].BaseOffset; {
			req := request(p, offset, mib)
			req.End = p.Segments[2].BaseOffset
			_, offset = f.readAt(req)
		}
		f.sleep(time.Second)
		_, fetched := f.store.totals()
		require.InDelta(t, 8*mib, fetched, 64*kib)
	})
}

// A merge replaces the segments in the middle of a replay, and their objects disappear while they are being prefetched.
func TestReaderFollowsReplacedSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultCapacity)
		p := f.addShard(1, 32, mib)[0]
		merged := &fsm.Partition{ID: p.ID}
		f.upload([]*fsm.Partition{merged}, slices.Repeat([]record.Batch{batchOf(t, 16*kib)}, int(p.UploadedEnd))...)
		var offset int64
		for range 3 {
			_, offset = f.readAt(request(p, offset, mib))
		}
		f.store.mu.Lock()
		for _, s := range p.Segments {
			delete(f.store.objects, s.Object)
		}
		f.store.mu.Unlock()
		started := time.Now()
		for offset < merged.UploadedEnd {
			_, offset = f.readAt(request(merged, offset, mib))
		}
		require.Less(t, time.Since(started), 5*roundTrip, "the reader keeps its window")
	})
}

func TestFailedPrefetchesDoNotFailReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultCapacity)
		ps := f.addShard(1, 16, mib)
		f.store.failOnce = make(map[string]error)
		for i := 2; i < 8; i++ { // The second read opens the window, and prefetches these segments.
			f.store.failOnce[ps[0].Segments[i].Object] = object.ErrUnavailable
		}
		_, offset := f.readAt(request(ps[0], 0, mib))
		for offset < ps[0].UploadedEnd {
			_, offset = f.readAt(request(ps[0], offset, mib))
		}
		gets, _ := f.store.totals()
		require.Greater(t, gets, 16)
	})
}

func TestHedgesHideSlowTail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultCapacity)
		ps := f.addShard(1, 64, mib)
		f.store.fault = func(get int) (time.Duration, error) {
			if get == 50 {
				return 10 * time.Second, nil
			}
			return 0, nil
		}
		c := f.measure(ps, 100e6, func() { f.consume(ps, mib, 100e6) })
		require.Less(t, c.stalled, 4*roundTrip)
		require.InDelta(t, 1, f.counter("hedges_won"), 0)
	})
}

// The client must learn that a partition is unreadable, even if its other partitions always have records.
func TestPrepareDoesNotDeferForever(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultCapacity)
		ps := slices.Concat(f.addShard(1, 1, kib), f.addShard(1, 1, kib))
		errDown := errors.New("down")
		f.store.fault = func(int) (time.Duration, error) { return 0, errDown }
		reqs := []Request{request(ps[0], 0, mib), request(ps[1], 0, mib)}
		for started := time.Now(); time.Since(started) <= 2*maxDeferral; f.sleep(10 * time.Millisecond) {
			require.Equal(t, []bool{false, false}, f.Prepare(t.Context(), reqs, mib))
		}
		gets, _ := f.store.totals()
		require.Equal(t, 2, gets, "polling does not repeat the failed GETs")
		f.sleep(100 * time.Millisecond)
		for i, want := range [][]bool{{true, false}, {false, true}} {
			require.Equal(t, want, f.Prepare(t.Context(), reqs, mib))
			_, err := f.Read(t.Context(), reqs[i])
			require.ErrorIs(t, err, errDown)
		}
	})
}

func TestPrepareEscalatesForSlowClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultCapacity)
		reqs := []Request{request(f.addShard(1, 1, kib)[0], 0, mib)}
		f.store.fault = func(int) (time.Duration, error) { return 0, errors.New("down") }
		for _, want := range []bool{false, false, true} {
			require.Equal(t, []bool{want}, f.Prepare(t.Context(), reqs, mib))
			f.sleep(2 * idleTimeout)
		}
	})
}

// A lease holds the result of a read, but neither the index nor the parts from which the result was joined.
func TestReadFillsOneLeasedBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultCapacity)
		large, tiny := f.addShard(1, 1, mib)[0], f.addShard(1, 3, kib)[0]
		for offset := range tiny.UploadedEnd {
			f.readAt(request(tiny, offset, 1)) // Only cached segments are joined.
		}
		for _, p := range []*fsm.Partition{large, tiny} {
			var lease buffers.Lease
			got, err := f.Read(buffers.WithLease(t.Context(), &lease), request(p, 0, mib))
			require.NoError(t, err)
			require.Equal(t, 1, lease.Len())
			want, err := f.Read(t.Context(), request(p, 0, mib))
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
	})
}
