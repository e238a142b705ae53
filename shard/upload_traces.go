package shard

import (
	"slices"
	"sync"

	"go.opentelemetry.io/otel/trace"
)

// maxWaitingTraces limits the span links of one upload.
const maxWaitingTraces = 32

// waitingTraces collects the traces of requests that are waiting for an upload. It is safe for concurrent use.
type waitingTraces struct {
	mu    sync.Mutex
	links []trace.Link // guarded by mu
}

// add records a trace if it is sampled and the limit has not been reached.
func (w *waitingTraces) add(sc trace.SpanContext) {
	if !sc.IsSampled() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.links) < maxWaitingTraces {
		w.links = append(w.links, trace.Link{SpanContext: sc})
	}
}

// putBack prepends links that take returned earlier. If the list then exceeds the limit, the newest links are dropped.
func (w *waitingTraces) putBack(links []trace.Link) {
	w.mu.Lock()
	defer w.mu.Unlock()
	links = append(slices.Clip(links), w.links...)
	w.links = links[:min(len(links), maxWaitingTraces)]
}

// take removes and returns the recorded links.
func (w *waitingTraces) take() []trace.Link {
	w.mu.Lock()
	defer w.mu.Unlock()
	links := w.links
	w.links = nil
	return links
}
