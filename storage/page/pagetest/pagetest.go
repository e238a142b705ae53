// Package pagetest seals manifests for the tests of their readers.
package pagetest

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
)

// Store is a bucket for pages that counts its GETs. It is safe for concurrent use.
type Store struct {
	object.Bucket

	mu    sync.Mutex
	gets  int
	pages int
	onGet func(ctx context.Context, name string) error
}

// NewCache returns a cache in front of an empty store. It is closed when the test ends.
func NewCache(t *testing.T) (*page.Cache, *Store) {
	t.Helper()
	s := &Store{Bucket: object.NewMemory()}
	c := page.NewCache(s, nil)
	t.Cleanup(c.Close)
	return c, s
}

// Get implements object.Getter.
func (s *Store) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	s.mu.Lock()
	s.gets++
	onGet := s.onGet
	s.mu.Unlock()
	if onGet != nil {
		if err := onGet(ctx, name); err != nil {
			return nil, err
		}
	}
	return s.Bucket.Get(ctx, name, offset, length)
}

// OnGet makes each GET call f first, which may delay it or make it fail. f may be nil.
func (s *Store) OnGet(f func(ctx context.Context, name string) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.onGet = f
}

// Gets returns the number of GETs, without those of Write and Seal.
func (s *Store) Gets() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gets
}

// Write stores a new page in a generation, and returns the reference to it.
func (s *Store) Write(t *testing.T, generation uint32, partitionID uint64, entries []fsm.PageEntry) fsm.Segment {
	t.Helper()
	s.mu.Lock()
	s.pages++
	name := fmt.Sprintf("%spages/%d%s", fsm.GenerationPrefix("c1", generation), s.pages, fsm.PageSuffix)
	s.mu.Unlock()
	_, err := page.Write(t.Context(), s.Bucket, name, partitionID, entries)
	require.NoError(t, err)
	return fsm.NewReference(name, entries)
}

// Seal returns a copy of p in which the first n segments are sealed, in pages of at most pageEntries.
func (s *Store) Seal(t *testing.T, p *fsm.Partition, n, pageEntries int) *fsm.Partition {
	t.Helper()
	sealed := *p
	sealed.Segments = nil
	for run := range slices.Chunk(p.Segments[:n], pageEntries) {
		entries := make([]fsm.PageEntry, len(run))
		for i := range run {
			entries[i] = fsm.PageEntry{Segment: run[i], ObjectBytes: run[i].SizeBytes, ObjectSegments: 1}
		}
		sealed.Segments = append(sealed.Segments, s.Write(t, 1, p.ID, entries))
	}
	sealed.Segments = append(sealed.Segments, p.Segments[n:]...)
	return &sealed
}

// Lose deletes both copies of a page.
func (s *Store) Lose(t *testing.T, name string) {
	t.Helper()
	for _, objectName := range page.Copies(name) {
		require.NoError(t, s.Delete(t.Context(), objectName))
	}
}
