package merge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/object"
)

// slowUploads is a bucket in which uploads take a given time.
type slowUploads struct {
	object.Bucket

	putTime time.Duration
	failing int // the number of the upload that fails, from 1
	late    int // the number of the upload that takes 30 times as long

	mu                   sync.Mutex
	puts, inFlight, peak int
}

func (b *slowUploads) Put(ctx context.Context, name string, body io.ReadSeeker, size int64) error {
	b.mu.Lock()
	b.puts, b.inFlight, b.peak = b.puts+1, b.inFlight+1, max(b.peak, b.inFlight+1)
	fails, putTime := b.puts == b.failing, b.putTime
	if b.puts == b.late {
		putTime *= 30
	}
	b.mu.Unlock()
	err := pause.For(ctx, putTime)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.inFlight--; err != nil || fails {
		return cmp.Or(err, object.ErrUnavailable)
	}
	return b.Bucket.Put(ctx, name, body, size)
}

func TestUploadsOfCopiesOverlap(t *testing.T) {
	for name, tt := range map[string]struct {
		putTime                          time.Duration
		connections, failing, peak, puts int
	}{
		"within the memory":       {putTime: time.Second, connections: 8, peak: 3, puts: 6},
		"within the connections":  {putTime: time.Second, connections: 2, peak: 2, puts: 6},
		"one connection suffices": {putTime: time.Millisecond, connections: 8, peak: 1, puts: 6},
		"one upload fails":        {putTime: time.Second, connections: 8, failing: 2, peak: 3, puts: 7},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				policy := defaultPolicy
				policy.MemoryBytes = 1 << 20
				f := newFixture(t, policy)
				store := &slowUploads{Bucket: f.store, putTime: tt.putTime, failing: tt.failing}
				f.merger.cfg.Bucket, f.merger.cfg.Connections = store, func() int { return tt.connections }
				ids := f.createTopic("t", 6)
				want := make(map[uint64][]string)
				for _, id := range ids {
					for range fanIn {
						f.upload(batches{id: sized(1, 15_000+int(id))})
					}
					want[id] = f.contents(id)
				}
				f.runFor(10 * time.Second)
				require.Equal(t, []int{tt.peak, tt.puts}, []int{store.peak, store.puts})
				require.Len(t, f.merger.Failures(), min(tt.failing, 1))
				for _, id := range ids {
					require.Len(t, f.partition(id).Segments, 1)
					require.Equal(t, want[id], f.contents(id))
				}
			})
		})
	}
}

func TestSlowFailingCopyStaysDueAndBacksOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		policy := defaultPolicy
		policy.MemoryBytes = 1 << 20
		f := newFixture(t, policy)
		f.merger.cfg.Connections = func() int { return 8 }
		f.bucket.afterPut = func() error { return cmp.Or(pause.For(t.Context(), time.Second), object.ErrUnavailable) }
		id := f.createTopic("t", 1)[0]
		for range fanIn {
			f.upload(batches{id: sized(1, 15_000)})
		}
		require.True(t, f.step(f.merger))
		require.Equal(t, 1, f.merger.survey(f.meta.View())[0].Due[Merge].Items)
		f.runFor(time.Minute)
		require.Less(t, f.bucket.puts, int64(8))
	})
}

func TestHangingUploadDoesNotDelayTheSurvey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		policy := defaultPolicy
		policy.MemoryBytes = 1 << 20
		f := newFixture(t, policy)
		store := &slowUploads{Bucket: f.store, putTime: time.Hour}
		f.merger.cfg.Bucket, f.merger.cfg.Connections = store, func() int { return 8 }
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		done := make(chan error, 1)
		go func() { done <- f.merger.Run(ctx) }()
		for _, id := range f.createTopic("t", 2) {
			for range fanIn {
				f.upload(batches{id: sized(1, 15_000)})
			}
			f.advance(5 * idleInterval)
		}
		cancel()
		require.NoError(t, <-done)
		require.Equal(t, 2, store.peak, "the second merge became due while the first was hanging")
	})
}

// newSlowCompaction returns partitions whose chunks are full and have the given number of records, all with one key.
func newSlowCompaction(t *testing.T, store *slowUploads, partitions int32, chunks, records int) (*fixture, []uint64) {
	t.Helper()
	policy := defaultPolicy
	policy.MemoryBytes = 1 << 20
	f := newFixture(t, policy)
	store.Bucket, store.putTime = f.store, time.Second
	f.merger.cfg.Bucket, f.merger.cfg.Connections = store, func() int { return 8 }
	ids := f.createCompacted("t", partitions)
	for _, id := range ids {
		for range chunks {
			f.upload(batches{id: keyed(slices.Repeat([]string{"k=" + strings.Repeat("v", 125_000/records-10)}, records)...)})
		}
	}
	return f, ids
}

func (f *fixture) runFor(d time.Duration) {
	ctx, cancel := context.WithTimeout(f.t.Context(), d)
	defer cancel()
	require.NoError(f.t, f.merger.Run(ctx))
}

func TestUploadsOfCompactionOverlap(t *testing.T) {
	for name, tt := range map[string]struct {
		partitions            int32
		chunks, records, peak int
	}{
		"chunks of one partition":  {partitions: 1, chunks: 6, records: 2, peak: 3},
		"consecutive passes":       {partitions: 6, chunks: 1, records: 2, peak: 3},
		"the keys take the memory": {partitions: 1, chunks: 6, records: 6250, peak: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := &slowUploads{late: 1}
				f, ids := newSlowCompaction(t, store, tt.partitions, tt.chunks, tt.records)
				f.runFor(time.Minute)
				require.Equal(t, []int{tt.peak, 6}, []int{store.peak, store.puts})
				for _, id := range ids {
					require.Len(t, f.stored(id), 1)
					f.requireConsistent(id, true)
					require.EqualValues(t, tt.chunks*tt.records, f.partition(id).CompactedEnd)
				}
			})
		})
	}
}

func TestPassIsNotedOnlyAfterAllOfItsUploads(t *testing.T) {
	for failing := 1; failing <= 3; failing++ {
		synctest.Test(t, func(t *testing.T) {
			f, ids := newSlowCompaction(t, &slowUploads{failing: failing, late: failing}, 1, 3, 2)
			f.runFor(30*time.Second + time.Second/2) // The upload has just failed, long after the others were committed.
			require.Len(t, f.merger.Failures(), 1)
			require.Zero(t, f.partition(ids[0]).CompactedEnd)
			f.requireConsistent(ids[0], true)
			f.runFor(time.Minute)
			require.Len(t, f.stored(ids[0]), 1)
			require.EqualValues(t, 6, f.partition(ids[0]).CompactedEnd)
		})
	}
}

func TestPassIsNotNotedAfterTheClockHasJumped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := new(slowUploads)
		f, ids := newSlowCompaction(t, store, 1, 1, 2)
		store.putTime = clockCheckInterval + time.Second
		jumpAt := time.Now().Add(clockCheckInterval / 2)
		f.merger.cfg.CheckClock = func(context.Context) error {
			if time.Now().After(jumpAt) {
				return errors.New("the clock jumped")
			}
			return nil
		}
		f.runFor(2 * clockCheckInterval)
		require.Len(t, f.stored(ids[0]), 1)
		require.Zero(t, f.partition(ids[0]).CompactedEnd)
	})
}

func TestFailedChunkEndsThePassAndCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &slowUploads{failing: 1}
		f, ids := newSlowCompaction(t, store, 1, 6, 2)
		f.runFor(store.putTime * 3 / 2)
		require.Equal(t, 3, store.puts, "only the chunks that were in flight")
		require.Equal(t, f.merger.partitionDelays.shortest, f.merger.partitionDelays.entries[ids[0]].length)
	})
}

// shuffledUploads is a bucket whose uploads end in another order than they start.
type shuffledUploads struct {
	object.Bucket

	puts atomic.Int64
}

func (b *shuffledUploads) Put(ctx context.Context, name string, body io.ReadSeeker, size int64) error {
	if err := pause.For(ctx, time.Duration(3-b.puts.Add(1)%3)*time.Second); err != nil {
		return err
	}
	return b.Bucket.Put(ctx, name, body, size)
}

func (f *fixture) shuffleUploads() {
	f.merger.cfg.Bucket, f.merger.cfg.Connections = &shuffledUploads{Bucket: f.store}, func() int { return 8 }
}

// The keys need two rounds, and the bits of this many records do not fit, so both rounds rewrite the only chunk.
func TestNextRoundReadsWhatTheLastHasWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys, records = 1000, 10_000
		f := newFixture(t, tinyPolicy)
		f.shuffleUploads()
		id := f.createCompacted("t", 1)[0]
		var list []string
		for i := range records {
			list = append(list, fmt.Sprintf("%d=v", i%keys))
		}
		f.upload(batches{id: keyed(list...)})
		f.advance(time.Second)
		f.drainCompaction()
		f.merger.awaitWrites(t.Context(), 0)
		require.EqualValues(t, records, f.partition(id).CompactedEnd)
		require.Equal(t, f.written[id][records-keys:], f.stored(id))
	})
}
