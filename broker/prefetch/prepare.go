package prefetch

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/storage/cache"
)

const (
	// lookaheadResponses is how many responses of a client with many partitions are fetched in advance.
	lookaheadResponses = 4
	// maxDeferral is how long Prepare reports a read as not ready before it takes the next step; see escalate.
	maxDeferral = 500 * time.Millisecond
)

// Prepare starts fetching the records for the reads of one client request, whose response is limited to maxBytes. It
// does not wait, and reports for each read whether its records are in memory.
//
// The caller should serve those reads first. They include the neighbors that a GET has brought along, so the memory
// of the GET is free again before the client's rotation would have reached them. In each call, Prepare also escalates
// one read that it has deferred for too long, which may make that read ready. That includes the reads whose pages
// have not arrived.
func (h *History) Prepare(ctx context.Context, reqs []Request, maxBytes int) (ready []bool) {
	h.decodeIndexes(ctx, reqs)
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	readers, due := make([]*reader, len(reqs)), make([][]cache.Range, len(reqs))
	for i, req := range reqs { // claim everything before the first GET is planned
		r, _ := h.observeLocked(req, now)
		readers[i], r.listedWith = r, len(reqs)
		if !req.Segment.Sealed() {
			due[i] = h.planLocked(r, req, false)
		}
	}

	ready = make([]bool, len(reqs))
	states := make([]cache.State, len(reqs))
	unfilled := int64(maxBytes) // the part of the response for which nothing is in memory or in flight
	for i, r := range readers {
		if reqs[i].Segment.Sealed() {
			states[i] = cache.Missing
		} else if states[i] = h.cache.State(r.nextRead); states[i] != cache.Missing {
			unfilled -= r.nextRead[0].Length
		}
	}
	lookahead, escalated := lookaheadResponses*int64(maxBytes), false
	for i, r := range readers {
		var size int64
		if !reqs[i].Segment.Sealed() {
			size = r.nextRead[0].Length
		}
		switch {
		case states[i] != cache.Missing || reqs[i].Segment.Sealed():
		case unfilled > 0:
			h.cache.Fetch(ctx, r.nextRead)
			unfilled -= size
		case lookahead > 0:
			h.cache.Prefetch(ctx, r.nextRead)
		}
		lookahead -= size
		switch {
		case states[i] == cache.Loaded:
			ready[i], r.deferral = true, deferral{}
		case r.deferredSince.IsZero():
			r.deferredSince = now
		case !escalated && now.Sub(r.deferredSince) > maxDeferral:
			ready[i], escalated = h.escalate(ctx, r, now), true
		}
	}
	for _, ranges := range due {
		h.cache.Prefetch(ctx, ranges)
	}
	return ready
}

// deferral describes a read that Prepare has reported as not ready.
type deferral struct {
	deferredSince time.Time
	forced        bool // its fetch was started even without room for prefetching
}

// escalate keeps a client whose other partitions always have records from starving a deferred read. The first time, it
// forces the fetch. If that has not helped either, it reports that the read should wait for the object store, so that
// the client learns of an error.
func (h *History) escalate(ctx context.Context, r *reader, now time.Time) (mustWait bool) {
	if r.forced {
		return true
	}
	h.cache.Fetch(ctx, r.nextRead)
	r.deferral = deferral{deferredSince: now, forced: true}
	return false
}

// decodeIndexes decodes the indexes that have arrived for reads whose position was estimated. If an estimate was wrong,
// Prepare can then fetch the right batches for all such reads in parallel.
func (h *History) decodeIndexes(ctx context.Context, reqs []Request) {
	var arrived []Request
	h.mu.Lock()
	for _, req := range reqs {
		r := find(h.readers[req.Partition.ID], req.Offset)
		if r == nil || req.Segment.Sealed() {
			continue
		}
		if r.estimated && req.Offset > req.Segment.BaseOffset && h.cache.State([]cache.Range{indexOf(req.Segment)}) == cache.Loaded {
			arrived = append(arrived, req)
			r.object = "" // plan again
		}
	}
	h.mu.Unlock()
	for _, req := range arrived {
		_ = h.segments.LoadIndex(ctx, req.Segment.Ref(req.Partition.ID)) // the read reports an error
	}
}
