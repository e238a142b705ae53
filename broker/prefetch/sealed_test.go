package prefetch

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/page/pagetest"
)

// seal returns a sealed copy of a partition, whose pages take a round trip.
func (f *fixture) seal(p *fsm.Partition, pageEntries int) *fsm.Partition {
	var store *pagetest.Store
	f.pages, store = pagetest.NewCache(f.t)
	store.OnGet(func(ctx context.Context, _ string) error { return pause.For(ctx, roundTrip) })
	return store.Seal(f.t, p, len(p.Segments)-1, pageEntries)
}

func TestReplayOfSealedHistoryWaitsOnlyForTheFirstPage(t *testing.T) {
	for _, segmentBytes := range []int{16 * kib, 256 * kib} {
		replay := func(sealed bool) (c cost) {
			synctest.Test(t, func(t *testing.T) {
				const speed = 20e6
				f := newFixture(t, 256*mib)
				p := f.addShard(1, 400, segmentBytes)[0]
				if sealed {
					p = f.seal(p, 100)
				}
				c = f.measure([]*fsm.Partition{p}, speed, func() {
					for offset := int64(0); offset < p.UploadedEnd; {
						s, err := f.pages.Find(t.Context(), p, offset)
						require.NoError(t, err)
						var n int
						n, offset = f.readAt(Request{Partition: p, Segment: s, Offset: offset, MaxBytes: mib, End: p.UploadedEnd})
						f.process(n, speed)
					}
				})
			})
			return c
		}
		plain, sealed := replay(false), replay(true)
		require.InDelta(t, plain.stalled+roundTrip, sealed.stalled, float64(roundTrip/4), "segments of %d bytes", segmentBytes)
		require.Equal(t, plain.gets, sealed.gets)
	}
}

func TestPrepareEscalatesAReadWhosePageDoesNotArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 64*mib)
		p := f.seal(f.addShard(1, 3, kib)[0], 2)
		started := time.Now()
		for !f.Prepare(t.Context(), []Request{request(p, 0, mib)}, mib)[0] {
			require.Less(t, time.Since(started), 3*maxDeferral)
			f.sleep(10 * time.Millisecond)
		}
		require.Greater(t, time.Since(started), maxDeferral)
		gets, _ := f.store.totals()
		require.Zero(t, gets, "a reference has no records to fetch")
	})
}
