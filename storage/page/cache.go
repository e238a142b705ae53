package page

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"
	"unsafe"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/lru"
	"github.com/streamhouse/streamhouse/storage/object"
)

// A consumer of thousands of partitions needs a few entries of thousands of pages, whereas a search by time goes
// through one whole page. The cache therefore keeps many small blocks of entries, and only the last few pages as a
// whole.
const (
	blockEntries    = 64
	blockCacheBytes = 48 << 20
	pageCacheBytes  = 16 << 20
	// maxDownloads limits the pages that are downloaded and decoded concurrently.
	maxDownloads = 32
)

// Cache resolves page references. It is safe for concurrent use. A nil Cache works for partitions without references.
type Cache struct {
	bucket    object.Getter
	onDamaged func(name string)

	pages  *lru.Cache[string, []fsm.PageEntry]
	blocks *lru.Cache[blockKey, block]

	ctx       context.Context //nolint:containedctx // Readers share a download, so it must not end with any of them.
	cancel    context.CancelFunc
	wg        sync.WaitGroup
	downloads chan struct{} // semaphore

	mu       sync.Mutex
	inFlight map[string]*flight // by page name
}

// blockKey identifies the block of a page with the offsets in [from, to). Without offsets, it identifies the page's
// directory. A position would not identify a block, because a page that is rebuilt keeps its name but omits the entries
// that are no longer referenced.
type blockKey struct {
	page     string
	from, to int64
}

// block holds either entries, or a directory: the offsets at which the blocks of a page start, and the page's end.
type block struct {
	entries []fsm.PageEntry
	bounds  []int64
}

// flight is the download of a page.
type flight struct {
	offsets []int64 // whose blocks are wanted; guarded by Cache.mu

	done    chan struct{} // closed when the fields below are set
	entries []fsm.PageEntry
	err     error
}

// NewCache returns an empty cache. onDamaged is called with the name of a page that has a corrupt or missing copy. It
// must not block, and may be nil.
func NewCache(b object.Getter, onDamaged func(name string)) *Cache {
	c := &Cache{
		bucket: b, onDamaged: onDamaged, pages: lru.New[string, []fsm.PageEntry](), blocks: lru.New[blockKey, block](),
		downloads: make(chan struct{}, maxDownloads), inFlight: make(map[string]*flight),
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// Close cancels the downloads in flight, and waits for them. Later ones fail. Close is idempotent.
func (c *Cache) Close() {
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	c.wg.Wait()
}

// Find returns the segment that holds offset, which is never a page reference. It returns nil if there is none.
func (c *Cache) Find(ctx context.Context, p *fsm.Partition, offset int64) (*fsm.Segment, error) {
	s, ok := p.FindSegment(offset)
	if !ok || !s.Sealed() {
		return s, nil
	}
	entries, err := c.load(ctx, p.ID, s, offset)
	if err != nil {
		return nil, err
	}
	return new(entries[0].Segment), nil // The copy does not keep a whole page in memory.
}

// Peek is like fsm.Partition.FindSegment, but resolves a page reference if the entry is cached. Otherwise it returns
// the reference, and starts to download the page.
func (c *Cache) Peek(p *fsm.Partition, offset int64) (*fsm.Segment, bool) {
	s, ok := p.FindSegment(offset)
	if !ok || !s.Sealed() {
		return s, ok
	}
	if entries := c.cached(s, offset); len(entries) > 0 {
		return &entries[0].Segment, true
	}
	c.start(p.ID, s.Object, offset)
	return s, true
}

// Scan iterates over a partition's segments, from the first one that ends after offset. It resolves a page reference if
// resolve is nil or returns true, and yields the reference itself otherwise. If a page cannot be read, Scan yields its
// reference with the error, and stops.
func (c *Cache) Scan(
	ctx context.Context, p *fsm.Partition, offset int64, resolve func(ref *fsm.Segment) bool,
) iter.Seq2[*fsm.Segment, error] {
	return func(yield func(*fsm.Segment, error) bool) {
		for i := p.SegmentIndex(offset); i < len(p.Segments); i++ {
			s := &p.Segments[i]
			if !s.Sealed() || resolve != nil && !resolve(s) {
				if !yield(s, nil) {
					return
				}
				continue
			}
			for next := max(offset, s.BaseOffset); next < s.EndOffset; {
				entries, err := c.load(ctx, p.ID, s, next)
				if err != nil {
					yield(s, err)
					return
				}
				for k := range entries {
					if next = entries[k].EndOffset; !yield(&entries[k].Segment, nil) {
						c.cached(s, entries[k].BaseOffset) // The caller is likely to read this segment next.
						return
					}
				}
			}
		}
	}
}

// Ahead is like Scan, but never waits. It stops at the first sealed entry that is not cached, and starts to download
// it.
func (c *Cache) Ahead(p *fsm.Partition, offset int64) iter.Seq[*fsm.Segment] {
	return func(yield func(*fsm.Segment) bool) {
		for i := p.SegmentIndex(offset); i < len(p.Segments); i++ {
			s := &p.Segments[i]
			if !s.Sealed() && !yield(s) {
				return
			}
			for next := max(offset, s.BaseOffset); s.Sealed() && next < s.EndOffset; {
				entries := c.cached(s, next)
				if len(entries) == 0 {
					c.start(p.ID, s.Object, next)
					return
				}
				for k := range entries {
					if next = entries[k].EndOffset; !yield(&entries[k].Segment) {
						return
					}
				}
			}
		}
	}
}

// load returns consecutive entries of a reference, starting with the one that holds offset.
func (c *Cache) load(ctx context.Context, partitionID uint64, ref *fsm.Segment, offset int64) ([]fsm.PageEntry, error) {
	entries, ok := c.pages.Get(ref.Object)
	if ok {
		c.addBlock(ref.Object, entries, offset)
	} else if entries = c.cached(ref, offset); len(entries) == 0 {
		f := c.start(partitionID, ref.Object, offset)
		select {
		case <-f.done:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if entries = f.entries; f.err != nil {
			return nil, describe(partitionID, ref, f.err)
		}
	}
	if entries = between(entries, offset, ref.EndOffset); len(entries) == 0 || entries[0].BaseOffset > offset {
		return nil, describe(partitionID, ref, fmt.Errorf("%s: %w: it has no entry for offset %d", ref.Object, ErrCorrupt, offset))
	}
	return entries, nil
}

// cached returns the entries of a reference from the one that holds offset to the end of its block, or none.
func (c *Cache) cached(ref *fsm.Segment, offset int64) []fsm.PageEntry {
	d, _ := c.blocks.Get(blockKey{page: ref.Object})
	if i, _ := slices.BinarySearch(d.bounds, offset+1); i > 0 && i < len(d.bounds) {
		if b, ok := c.blocks.Get(blockKey{ref.Object, d.bounds[i-1], d.bounds[i]}); ok {
			return between(b.entries, offset, ref.EndOffset)
		}
	}
	entries, _ := c.pages.Get(ref.Object)
	return between(c.addBlock(ref.Object, entries, offset), offset, ref.EndOffset)
}

// addBlock caches and returns the block of a page that holds offset, if there is one.
func (c *Cache) addBlock(name string, entries []fsm.PageEntry, offset int64) []fsm.PageEntry {
	i := indexOf(entries, offset)
	if i == len(entries) || entries[i].BaseOffset > offset {
		return nil
	}
	if _, ok := c.blocks.Get(blockKey{page: name}); !ok {
		d := block{bounds: []int64{entries[0].BaseOffset}}
		for chunk := range slices.Chunk(entries, blockEntries) {
			d.bounds = append(d.bounds, chunk[len(chunk)-1].EndOffset)
		}
		c.blocks.Add(blockKey{page: name}, d, overheadBytes+8*len(d.bounds), blockCacheBytes)
	}
	first := i - i%blockEntries
	entries = entries[first:min(first+blockEntries, len(entries))]
	key := blockKey{name, entries[0].BaseOffset, entries[len(entries)-1].EndOffset}
	b, ok := c.blocks.Get(key)
	if !ok {
		b.entries = slices.Clone(entries)
		c.blocks.Add(key, b, memoryOf(b.entries), blockCacheBytes)
	}
	return b.entries
}

// overheadBytes approximates the memory of an element of a cache, besides its value.
const overheadBytes = 256

func memoryOf(entries []fsm.PageEntry) int {
	bytes := overheadBytes + cap(entries)*int(unsafe.Sizeof(fsm.PageEntry{}))
	for i := range entries {
		bytes += len(entries[i].Object)
	}
	return bytes
}

// start returns the download of a page, which will also cache the block that holds offset.
func (c *Cache) start(partitionID uint64, name string, offset int64) *flight {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.inFlight[name]
	if f == nil {
		f = &flight{done: make(chan struct{})}
		if f.err = c.ctx.Err(); f.err != nil {
			close(f.done)
			return f
		}
		c.inFlight[name] = f
		c.wg.Go(func() { c.run(f, partitionID, name) }) // joined by Close
	}
	if len(f.offsets) < blockEntries && !slices.Contains(f.offsets, offset) {
		f.offsets = append(f.offsets, offset)
	}
	return f
}

func (c *Cache) run(f *flight, partitionID uint64, name string) {
	c.downloads <- struct{}{}
	var damaged bool
	f.entries, damaged, f.err = readEither(name, func(name string) ([]fsm.PageEntry, error) {
		return download(c.ctx, c.bucket, name, partitionID)
	})
	<-c.downloads
	if damaged && c.onDamaged != nil {
		c.onDamaged(name)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if f.err == nil {
		c.pages.Add(name, f.entries, memoryOf(f.entries), pageCacheBytes)
		c.blocks.Remove(blockKey{page: name}) // The page may have been rebuilt since the last download.
		for _, offset := range f.offsets {
			c.addBlock(name, f.entries, offset)
		}
	}
	delete(c.inFlight, name)
	close(f.done)
}
