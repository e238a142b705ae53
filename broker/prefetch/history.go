package prefetch

import (
	"container/list"
	"context"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/buffers"
	"github.com/streamhouse/streamhouse/storage/aborts"
	"github.com/streamhouse/streamhouse/storage/cache"
	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

const (
	// indexCacheBytes limits the memory for decoded segment indexes.
	indexCacheBytes = 16 << 20
	// tinyBytes is the size up to which a read goes on to the next segment. For so few bytes, the extra copy is cheaper
	// than another request from the client.
	tinyBytes = 64 << 10
)

// Request is a read of one partition's uploaded records.
type Request struct {
	Partition *fsm.Partition
	// Segment contains Offset. Only Prepare accepts a page reference, which means that the page is being downloaded.
	Segment  *fsm.Segment
	Offset   int64
	MaxBytes int
	// End is the offset from which the reader no longer needs the object store, for example because the local log has
	// the records. Segments from there on are not fetched.
	End int64
}

// History reads segments through a block cache. It is safe for concurrent use.
type History struct {
	cache    *cache.Cache
	pages    *page.Cache
	segments *segment.Reader

	mu          sync.Mutex
	readers     map[uint64][]*reader // by partition id
	recent      list.List            // of *reader, most recently seen first
	wantedBytes int64                // sum of the windows that the readers would get in an unlimited cache
	arrivals    arrivals
}

// New returns a History that reads through c, and resolves sealed history through pages.
func New(c *cache.Cache, pages *page.Cache) *History {
	return &History{cache: c, pages: pages, segments: segment.NewReader(c, indexCacheBytes), readers: make(map[uint64][]*reader)}
}

// Read returns batches as segment.Reader.Read does for req.Segment, and prefetches the records that follow. If the
// segment is tiny, the result may also include the next segments.
func (h *History) Read(ctx context.Context, req Request) ([]byte, error) {
	r := h.begin(ctx, req)
	got, err := h.read(ctx, req)
	h.end(ctx, r, req, got)
	return got.data, err
}

// result is what a read has returned.
type result struct {
	data []byte
	next int64 // the offset at which the reader continues
	cost int64 // how much of the window the read has used; see costOf
}

func (h *History) read(ctx context.Context, req Request) (result, error) {
	p, s := req.Partition, req.Segment
	lease := buffers.LeaseOf(ctx)
	if s.SizeBytes <= tinyBytes { // the response must not hold both the parts and their concatenation
		ctx = buffers.WithLease(ctx, nil)
	}
	data, err := h.segments.Read(ctx, s.Ref(p.ID), req.Offset, req.MaxBytes)
	if err != nil {
		return result{next: req.Offset}, err
	}
	if len(data) == 0 {
		return result{next: s.EndOffset}, nil
	}
	got := result{data: data, next: record.Share(data).End, cost: int64(len(data))}
	if got.next < s.EndOffset || s.SizeBytes > tinyBytes {
		return got, nil
	}
	parts, size := [][]byte{data}, len(data)
	got.cost = costOf(got.cost)
	for i, s := range h.segmentsFrom(p, s, req.End, maxSegments) {
		if i == 0 {
			continue
		}
		if s.SizeBytes > tinyBytes || size+int(s.SizeBytes) > req.MaxBytes || h.cache.State([]cache.Range{indexOf(s), dataOf(s)}) != cache.Loaded {
			break
		}
		data, err := h.segments.Read(ctx, s.Ref(p.ID), s.BaseOffset, req.MaxBytes-size)
		if err != nil {
			break // the read that starts in this segment reports the error
		}
		parts, size = append(parts, data), size+len(data)
		got.next, got.cost = record.Share(data).End, got.cost+costOf(int64(len(data)))
	}
	if len(parts) > 1 {
		got.data = lease.Join(parts)
	}
	return got, nil
}

// begin finds the reader of a request. It starts the requests for the index, the batches and the window together, so
// that the read does not wait for them one after the other.
func (h *History) begin(ctx context.Context, req Request) *reader {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	r, isNew := h.observeLocked(req, now)
	r.reading++
	r.deferral = deferral{}
	if isNew {
		h.arrivals.join(r, req.Segment.Object, now)
	}
	due := h.planLocked(r, req, isNew && r.crowd() > 1)
	h.cache.Fetch(ctx, r.nextRead)
	h.cache.Prefetch(ctx, due)
	return r
}

// end records where a read has ended, and moves the reader's window.
func (h *History) end(ctx context.Context, r *reader, req Request, got result) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r.reading--
	if r.element == nil || r.start != req.Offset || got.next == req.Offset {
		return // the reader has expired, another client at the same position has moved it, or the read has failed
	}
	r.next, r.cost, r.seen = got.next, got.cost, time.Now()
	r.unplanned += got.cost
	h.recent.MoveToFront(r.element)
	ok := got.next < req.End
	if ok && got.next >= req.Segment.EndOffset {
		req.Segment, ok = h.pages.Peek(req.Partition, got.next)
	}
	switch {
	case !ok || fsm.IsLost(req.Segment.Object):
		h.removeLocked(r)
	case !req.Segment.Sealed(): // Otherwise the next read moves the window, once the page has arrived.
		req.Offset = got.next
		h.cache.Prefetch(ctx, h.planLocked(r, req, false))
	}
}

// minSkipBytes is the distance below which a scan is faster than a jump, which discards what was fetched ahead.
const minSkipBytes = 2 << 20

// SkipOlder returns an offset up to which the records of a segment from offset on are older than timestampMs.
func (h *History) SkipOlder(ctx context.Context, partitionID uint64, s *fsm.Segment, offset, timestampMs int64) (int64, error) {
	return h.segments.SkipOlder(ctx, s.Ref(partitionID), offset, timestampMs, minSkipBytes)
}

// FindTime returns the first record of a segment whose timestamp is at least timestampMs.
func (h *History) FindTime(ctx context.Context, partitionID uint64, s *fsm.Segment, timestampMs int64) (offset, foundMs int64, found bool, err error) {
	return h.segments.FindTime(ctx, s.Ref(partitionID), timestampMs)
}

// Aborted returns the aborted ranges that the segments of p list for the offsets in [from, to); see aborts.Collect.
func (h *History) Aborted(ctx context.Context, p *fsm.Partition, from, to int64) (ranges []record.AbortedRange, complete bool, err error) {
	return aborts.Collect(ctx, h.segments, h.pages, p, from, to)
}
