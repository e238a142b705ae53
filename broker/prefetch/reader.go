package prefetch

import (
	"container/list"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/storage/cache"
)

const (
	// leadTime is how long a window lasts at the reader's speed. It covers a request and its hedge several times over.
	leadTime = time.Second
	// maxGrowth limits a window to this multiple of what the reader has consumed recently. A client that reads twice in
	// quick succession looks very fast, but has not shown yet that it will go on.
	maxGrowth = 16
	// maxWindowBytes is enough for about 1 GB/s from S3.
	maxWindowBytes = 128 << 20
	// idleTimeout is how long a reader keeps its claims without a request. Its blocks stay cached after that, but they
	// count as consumed.
	idleTimeout = 5 * time.Second
	// deferralTimeout is how long an idle reader is remembered if its last read was deferred. It is Kafka's default for the
	// longest time between two polls.
	deferralTimeout = 5 * time.Minute
	// maxReaders limits the memory for tracking readers. The least recently seen one is dropped first.
	maxReaders = 16 << 10
)

// reader is a client that reads a partition in order. Clients at the same position share a reader.
type reader struct {
	partitionID uint64
	element     *list.Element // in History.recent; nil once the reader is removed
	seen        time.Time
	reading     int // reads in progress

	// The latest read started at start and ended at next. The two are equal until the read has returned.
	start, next int64
	cost        int64 // of the latest read

	// consumed and busy measure the reader's speed. They are the bytes that it has read and the time that it has spent
	// between reads, and both decay over leadTime. The time within a read does not count, because a reader that waits
	// for the store would look slow and never get the window that ends its waiting.
	consumed float64
	busy     time.Duration
	wanted   int64 // the window in an unlimited cache

	group      *arrivalGroup // or nil
	listedWith int           // number of reads in the latest call of Prepare

	plan
	deferral
	claim cache.Claim
}

// observeLocked returns the reader that a request continues, or a new one, and updates its speed.
func (h *History) observeLocked(req Request, now time.Time) (r *reader, isNew bool) {
	for h.recent.Len() > 0 {
		oldest := h.recent.Back().Value.(*reader)
		if h.recent.Len() < maxReaders && now.Sub(oldest.seen) < idleTimeout {
			break
		}
		if h.recent.Len() < maxReaders && !oldest.deferredSince.IsZero() && now.Sub(oldest.deferredSince) < deferralTimeout {
			// A slow client must still find its deferral, or its read would never be escalated. Only the claim expires.
			h.cache.SetClaim(&oldest.claim, nil)
			oldest.object, oldest.seen = "", now
			h.recent.MoveToFront(oldest.element)
			continue
		}
		h.removeLocked(oldest)
	}
	id := req.Partition.ID
	if r = find(h.readers[id], req.Offset); r == nil {
		r, isNew = &reader{partitionID: id, seen: now, start: req.Offset, next: req.Offset}, true
		r.element = h.recent.PushFront(r)
		h.readers[id] = append(h.readers[id], r)
	}
	h.recent.MoveToFront(r.element)
	r.advance(req.Offset, now)
	h.wantedBytes -= r.wanted
	r.wanted = min(r.wantedWindow(req), h.shareOf(r))
	h.wantedBytes += r.wanted
	return r, isNew
}

// find returns the reader that continues at offset, or nil. A client may use only a part of a response, or ask for it
// again, so an offset within a reader's latest read also continues that reader.
func find(readers []*reader, offset int64) *reader {
	var within *reader
	for _, r := range readers {
		if r.next == offset {
			return r
		}
		if r.start <= offset && offset < r.next {
			within = r
		}
	}
	return within
}

// advance moves the reader to the offset of its next read.
func (r *reader) advance(offset int64, now time.Time) {
	if r.reading == 0 {
		elapsed := now.Sub(r.seen)
		decay := float64(leadTime) / float64(leadTime+elapsed)
		r.consumed, r.busy = r.consumed*decay, time.Duration(float64(r.busy+elapsed)*decay)
	}
	if offset > r.start {
		r.consumed += float64(r.cost) * float64(offset-r.start) / float64(r.next-r.start)
	}
	r.start, r.next, r.cost, r.seen = offset, offset, 0, now
}

// sequential reports whether the reader has continued a read.
func (r *reader) sequential() bool { return r.consumed > 0 }

// wantedWindow returns how many bytes beyond its next read the reader should have in memory or in flight.
func (r *reader) wantedWindow(req Request) int64 {
	if !r.sequential() {
		return 0
	}
	growth := min(float64(leadTime)/float64(max(r.busy, 1)), maxGrowth)
	return min(max(int64(r.consumed*growth), int64(req.MaxBytes)), maxWindowBytes)
}

// shareOf returns the largest window that each member of the reader's crowd can have.
func (h *History) shareOf(r *reader) int64 { return h.cache.PrefetchBytes() / r.crowd() }

// windowLocked returns the reader's window. If the windows do not fit into the cache, all shrink by the same factor,
// so that they still last equally long.
func (h *History) windowLocked(r *reader) int64 {
	if budget := h.cache.PrefetchBytes(); h.wantedBytes > budget {
		return int64(float64(r.wanted) * float64(budget) / float64(h.wantedBytes))
	}
	return r.wanted
}

func (h *History) removeLocked(r *reader) {
	h.cache.SetClaim(&r.claim, nil)
	if r.group != nil {
		r.group.size--
	}
	h.wantedBytes -= r.wanted
	h.recent.Remove(r.element)
	r.element = nil
	if rest := slices.DeleteFunc(h.readers[r.partitionID], func(other *reader) bool { return other == r }); len(rest) > 0 {
		h.readers[r.partitionID] = rest
	} else {
		delete(h.readers, r.partitionID)
	}
}
