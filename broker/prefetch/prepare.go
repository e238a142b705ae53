package prefetch

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/storage/cache"
)

const (
	// lookaheadResponses is how many responses of a client with many partitions are fetched in advance.
	lookaheadResponses = 4
	// maxDeferral is how long Prepare reports a read as not ready before it lets the read wait for the store.
	maxDeferral = 500 * time.Millisecond
)

// Prepare starts fetching the records for the reads of one client request, whose response is limited to maxBytes. It
// does not wait, and reports for each read whether its records are in memory.
//
// The caller should serve those reads first. They include the neighbors that a GET has brought along, so the memory
// of the GET is free again before the client's rotation would have reached them. Because a busy client might then never
// wait for a partition whose GETs fail, Prepare also reports one read as ready that it has deferred for too long.
func (h *History) Prepare(ctx context.Context, reqs []Request, maxBytes int) (ready []bool) {
	h.decodeIndexes(ctx, reqs)
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	readers, due := make([]*reader, len(reqs)), make([][]cache.Range, len(reqs))
	for i, req := range reqs { // claim everything before the first GET is planned
		r, _ := h.observeLocked(req, now)
		r.listedWith = len(reqs)
		readers[i], due[i] = r, h.planLocked(r, req, false)
	}

	ready = make([]bool, len(reqs))
	states := make([]cache.State, len(reqs))
	unfilled := int64(maxBytes) // the part of the response for which nothing is in memory or in flight
	for i, r := range readers {
		if states[i] = h.cache.State(r.nextRead); states[i] != cache.Missing {
			unfilled -= r.nextRead[0].Length
		}
	}
	lookahead, overdue := lookaheadResponses*int64(maxBytes), false
	for i, r := range readers {
		switch size := r.nextRead[0].Length; {
		case states[i] != cache.Missing:
		case unfilled > 0:
			h.cache.Fetch(ctx, r.nextRead)
			unfilled -= size
		case lookahead > 0:
			h.cache.Prefetch(ctx, r.nextRead)
		}
		lookahead -= r.nextRead[0].Length
		switch {
		case states[i] == cache.Loaded:
			ready[i], r.deferredSince = true, time.Time{}
		case r.deferredSince.IsZero():
			r.deferredSince = now
		case !overdue && now.Sub(r.deferredSince) > maxDeferral:
			ready[i], overdue = true, true
		}
	}
	for _, ranges := range due {
		h.cache.Prefetch(ctx, ranges)
	}
	return ready
}

// decodeIndexes decodes the indexes that have arrived for reads whose position was estimated. If an estimate was wrong,
// Prepare can then fetch the right batches for all such reads in parallel.
func (h *History) decodeIndexes(ctx context.Context, reqs []Request) {
	var arrived []Request
	h.mu.Lock()
	for _, req := range reqs {
		r := find(h.readers[req.Partition.ID], req.Offset)
		if r != nil && r.estimated && req.Offset > req.Segment.BaseOffset && h.cache.State([]cache.Range{indexOf(req.Segment)}) == cache.Loaded {
			arrived = append(arrived, req)
			r.object = "" // plan again
		}
	}
	h.mu.Unlock()
	for _, req := range arrived {
		_ = h.segments.LoadIndex(ctx, req.Segment.Ref(req.Partition.ID)) // the read reports an error
	}
}
