package brokertest

import (
	"context"
	"slices"
	"sync"

	"github.com/streamhouse/streamhouse/broker/prefetch"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/buffers"
	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/page/pagetest"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// History is a fake object store that holds the batches of each object.
type History struct {
	mu    sync.Mutex
	Logs  map[string][]record.Batch
	Errs  map[string]error
	Reads int
	// Indexes holds the lists of transactions of each object.
	Indexes map[string]segment.Lists
	// Hangs makes reads block until their context is done.
	Hangs bool
	// Pages resolves the references that Cluster.Seal creates. It reads from PageStore.
	Pages     *page.Cache
	PageStore *pagetest.Store
}

// Read implements fetch.History.
func (h *History) Read(ctx context.Context, req prefetch.Request) ([]byte, error) {
	s, offset, maxBytes := req.Segment, req.Offset, req.MaxBytes
	if h.hangs() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Reads++
	if err := h.Errs[s.Object]; err != nil {
		return nil, err
	}
	data := readFrom(h.Logs[s.Object], offset, s.EndOffset, maxBytes)
	return buffers.LeaseOf(ctx).Join([][]byte{data}), nil
}

// Set calls f, which may use the fields while reads are running.
func (h *History) Set(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

func (h *History) hangs() (hangs bool) {
	h.Set(func() { hangs = h.Hangs })
	return hangs
}

// Fail sets the error of an object while reads may be running.
func (h *History) Fail(object string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Errs[object] = err
}

// Prepare implements fetch.History. All reads are ready unless the store hangs.
func (h *History) Prepare(_ context.Context, reqs []prefetch.Request, _ int) []bool {
	return slices.Repeat([]bool{!h.hangs()}, len(reqs))
}

// SkipOlder implements fetch.History, with an index entry for each batch.
func (h *History) SkipOlder(_ context.Context, _ uint64, s *fsm.Segment, offset, timestampMs int64) (int64, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, b := range h.Logs[s.Object] {
		if b.NextOffset() > offset && b.MaxTimestamp() >= timestampMs {
			return max(offset, b.BaseOffset()), h.Errs[s.Object]
		}
	}
	return s.EndOffset, h.Errs[s.Object]
}

// FindTime implements fetch.History.
func (h *History) FindTime(_ context.Context, _ uint64, s *fsm.Segment, timestampMs int64) (int64, int64, bool, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.Errs[s.Object]; err != nil {
		return 0, 0, false, err
	}
	return findTime(h.Logs[s.Object], 0, timestampMs)
}

func readFrom(batches []record.Batch, offset, end int64, maxBytes int) []byte {
	var out []byte
	for _, b := range batches {
		if b.NextOffset() <= offset || b.BaseOffset() >= end {
			continue
		}
		if len(out) > 0 && len(out)+len(b) > maxBytes {
			break
		}
		out = append(out, b...)
	}
	return out
}

// findTime returns the first record whose timestamp is at least timestampMs, in the batches from offset start onward.
func findTime(batches []record.Batch, start, timestampMs int64) (offset, foundMs int64, found bool, err error) {
	for _, b := range batches {
		if b.BaseOffset() < start {
			continue
		}
		for rec, err := range b.All() {
			if err != nil {
				return 0, 0, false, err
			}
			if rec.TimestampMs >= timestampMs {
				return rec.Offset, rec.TimestampMs, true, nil
			}
		}
	}
	return 0, 0, false, nil
}
