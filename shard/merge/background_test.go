package merge

import (
	"cmp"
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/object"
)

// slowUploads is a bucket in which every upload takes the same time.
type slowUploads struct {
	object.Bucket

	putTime time.Duration
	failing int // the number of the upload that fails, from 1

	mu                   sync.Mutex
	puts, inFlight, peak int
}

func (b *slowUploads) Put(ctx context.Context, name string, body io.ReadSeeker, size int64) error {
	b.mu.Lock()
	b.puts, b.inFlight, b.peak = b.puts+1, b.inFlight+1, max(b.peak, b.inFlight+1)
	fails := b.puts == b.failing
	b.mu.Unlock()
	err := pause.For(ctx, b.putTime)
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
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				require.NoError(t, f.merger.Run(ctx))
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
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, f.merger.Run(ctx))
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
