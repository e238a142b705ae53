package page_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/page/pagetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// plainPartition returns a partition with n segments of ten offsets each.
func plainPartition(n int64) *fsm.Partition {
	p := &fsm.Partition{ID: 1, UploadedEnd: 10 * n}
	for i := range n {
		p.Segments = append(p.Segments, fsm.Segment{Object: fmt.Sprint("o", i), BaseOffset: 10 * i, EndOffset: 10*i + 10, SizeBytes: 1})
	}
	return p
}

func scanAll(t *testing.T, c *page.Cache, p *fsm.Partition, offset int64, resolve func(*fsm.Segment) bool) (all []fsm.Segment) {
	t.Helper()
	for s, err := range c.Scan(t.Context(), p, offset, resolve) {
		require.NoError(t, err)
		all = append(all, *s)
	}
	return all
}

func TestCacheResolvesEverySegment(t *testing.T) {
	c, store := pagetest.NewCache(t)
	plain := plainPartition(310)
	sealed := store.Seal(t, plain, 300, 150)
	for offset := int64(-1); offset <= plain.UploadedEnd; offset++ {
		want, _ := plain.FindSegment(offset)
		got, err := c.Find(t.Context(), sealed, offset)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	require.Equal(t, plain.Segments[70:], scanAll(t, c, sealed, 705, nil))
	require.Equal(t, sealed.Segments, scanAll(t, c, sealed, 0, func(*fsm.Segment) bool { return false }))
	require.Equal(t, 2, store.Gets())
	require.Equal(t, plain.Segments, scanAll(t, nil, plain, 0, nil), "a partition without references needs no cache")
}

func TestCacheIgnoresEntriesOutsideTheReference(t *testing.T) {
	c, store := pagetest.NewCache(t)
	p := store.Seal(t, plainPartition(4), 4, 4)
	p.Segments[0].BaseOffset, p.Segments[0].EndOffset = 10, 30
	require.Equal(t, plainPartition(4).Segments[1:3], scanAll(t, c, p, 0, nil))
}

// A rebuilt page lacks the entries that were trimmed, so the others are at new positions.
func TestCacheFollowsARebuiltPage(t *testing.T) {
	const trimmed = 30
	c, store := pagetest.NewCache(t)
	plain := plainPartition(300)
	p := store.Seal(t, plain, 300, 300)
	name := p.Segments[0].Object
	_, err := c.Find(t.Context(), p, 0)
	require.NoError(t, err)
	c.EvictPage(name)

	entries, err := page.Read(t.Context(), store, &fsm.Reference{Segment: p.Segments[0], PartitionID: p.ID})
	require.NoError(t, err)
	store.Lose(t, name)
	_, err = page.Write(t.Context(), store, name, p.ID, entries[trimmed:])
	require.NoError(t, err)
	p.Segments[0] = fsm.NewReference(name, entries[trimmed:])

	require.Equal(t, plain.Segments[trimmed:], scanAll(t, c, p, 0, nil))
	c.EvictPage(name)
	gets := store.Gets()
	for i := trimmed; i < len(plain.Segments); i++ {
		s, err := c.Find(t.Context(), p, plain.Segments[i].BaseOffset)
		require.NoError(t, err)
		require.Equal(t, plain.Segments[i], *s)
	}
	var ahead []fsm.Segment
	for s := range c.Ahead(p, 0) {
		ahead = append(ahead, *s)
	}
	require.Equal(t, plain.Segments[trimmed:], ahead)
	require.LessOrEqual(t, store.Gets(), gets+1, "the blocks of the rebuilt page must be cached")
}

func TestAheadAndPeekDownloadInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, store := pagetest.NewCache(t)
		plain := plainPartition(5)
		p := store.Seal(t, plain, 4, 2)
		s, _ := c.Peek(p, 15)
		require.True(t, s.Sealed())
		synctest.Wait()
		s, _ = c.Peek(p, 15)
		require.Equal(t, plain.Segments[1], *s)
		for _, n := range []int{2, 5} {
			var got []fsm.Segment
			for s := range c.Ahead(p, 0) {
				got = append(got, *s)
			}
			require.Equal(t, plain.Segments[:n], got)
			synctest.Wait()
		}
		require.Equal(t, 2, store.Gets())
	})
}

func TestEitherCopySuffices(t *testing.T) {
	errDown := errors.New("the store is down")
	states := []string{"intact", "missing", "corrupt", "failing"}
	for i := range len(states) * len(states) {
		first, second := states[i/len(states)], states[i%len(states)]
		t.Run(first+" and "+second, func(t *testing.T) {
			_, store := pagetest.NewCache(t)
			var reported atomic.Bool
			c := page.NewCache(store, func(string) { reported.Store(true) })
			defer c.Close()
			p := store.Seal(t, plainPartition(4), 4, 2)
			copies := page.Copies(p.Segments[0].Object)
			stateOf := map[string]string{copies[0]: first, copies[1]: second}
			for name, state := range stateOf {
				if state == "missing" || state == "corrupt" {
					require.NoError(t, store.Delete(t.Context(), name))
				}
				if state == "corrupt" {
					require.NoError(t, store.Put(t.Context(), name, strings.NewReader("junk"), 4))
				}
			}
			store.OnGet(func(_ context.Context, name string) error { return map[string]error{"failing": errDown}[stateOf[name]] })

			_, findErr := c.Find(t.Context(), p, 0)
			_, readErr := page.Read(t.Context(), store, &fsm.Reference{Segment: p.Segments[0], PartitionID: p.ID})
			for _, err := range []error{findErr, readErr} {
				switch {
				case first == "intact" || second == "intact":
					require.NoError(t, err)
				case first == "failing" || second == "failing":
					require.ErrorIs(t, err, errDown)
					require.False(t, page.Damaged(err))
				default:
					require.True(t, page.Damaged(err))
					require.Equal(t, reason.CorruptData, reason.Of(err).Reason)
					require.ErrorContains(t, err, "from offset 0 to 19")
				}
			}
			require.Equal(t, first == "missing" || first == "corrupt", reported.Load())
			require.Len(t, scanAll(t, c, p, 20, nil), 2, "the other page is not affected")
			if store.OnGet(nil); first == "failing" || second == "failing" {
				require.Len(t, scanAll(t, c, p, 0, nil), 4, "a failure is not cached")
			}
		})
	}
}

func TestReadRejectsAPageWithOtherEntries(t *testing.T) {
	_, store := pagetest.NewCache(t)
	ref := store.Seal(t, plainPartition(2), 2, 2).Segments[0]
	ref.Page.Hash++
	_, err := page.Read(t.Context(), store, &fsm.Reference{Segment: ref, PartitionID: 1})
	require.ErrorIs(t, err, page.ErrCorrupt)
}

func TestSharedDownloadOutlivesACanceledReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, store := pagetest.NewCache(t)
		p, release := store.Seal(t, plainPartition(2), 2, 2), make(chan struct{})
		store.OnGet(func(ctx context.Context, _ string) error { <-release; return ctx.Err() })
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for _, ctx := range []context.Context{ctx, t.Context()} {
			wg.Go(func() {
				_, err := c.Find(ctx, p, 0)
				assert.Equal(t, ctx.Err(), err)
			})
			synctest.Wait()
		}
		cancel()
		synctest.Wait()
		close(release)
		wg.Wait()
		require.Equal(t, 1, store.Gets())
	})
}

func TestCloseEndsDownloads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, store := pagetest.NewCache(t)
		p := store.Seal(t, plainPartition(50), 50, 1)
		store.OnGet(func(ctx context.Context, _ string) error { <-ctx.Done(); return ctx.Err() })
		var wg sync.WaitGroup
		for i := range int64(50) {
			wg.Go(func() {
				_, err := c.Find(t.Context(), p, 10*i)
				assert.ErrorIs(t, err, context.Canceled)
			})
		}
		synctest.Wait()
		require.Equal(t, page.MaxDownloads, store.Gets())
		c.Close()
		wg.Wait()
		c.Close()
		_, err := c.Find(t.Context(), p, 0)
		require.ErrorIs(t, err, context.Canceled)
	})
}

// A consumer of 2,000 partitions keeps its place in each page, although the whole pages do not fit.
func TestCacheIsBoundedWithManyPages(t *testing.T) {
	const pages, entries = 2000, 192
	_, store := pagetest.NewCache(t)
	one := store.Seal(t, plainPartition(entries), entries, entries)
	shared := page.NewCache(aliases{store, one.Segments[0].Object}, nil)
	defer shared.Close()
	readAll := func(offset int64) {
		for i := range pages {
			p := &fsm.Partition{ID: one.ID, Segments: []fsm.Segment{one.Segments[0]}}
			p.Segments[0].Object = fmt.Sprint(i, fsm.PageSuffix)
			s, err := shared.Find(t.Context(), p, offset)
			require.NoError(t, err)
			require.Equal(t, offset, s.BaseOffset)
		}
		require.LessOrEqual(t, shared.SizeBytes(), 64<<20)
	}
	readAll(0)
	readAll(630)
	require.Equal(t, pages, store.Gets())
	readAll(640)
	readAll(1280)
}

// aliases serves the same page under every name.
type aliases struct {
	store *pagetest.Store
	name  string
}

func (a aliases) Get(ctx context.Context, _ string, offset, length int64) (io.ReadCloser, error) {
	return a.store.Get(ctx, a.name, offset, length)
}
