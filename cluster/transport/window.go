package transport

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// The window of a pipeline is the number of requests that may be in flight. It is small on a fast link, where entries
// that wait for a slot share the next request and its fsync. On a slow link, that wait would add a noticeable part of a
// round trip, so the window grows by minWindow for each millisecond.
const (
	minWindow = 8
	// MaxWindow is the window on a link with a round trip of 7 ms or more.
	MaxWindow = 64
	// maxWindowBytes limits the entries in flight once minWindow requests are. The large requests for a lagging follower
	// are read from the log, and stay in memory until they are acknowledged.
	maxWindowBytes = 16 << 20
)

// window tracks the requests in flight in a pipeline. It is safe for concurrent use.
type window struct {
	roundTrip       atomic.Int64 // a time.Duration; 0 until the first heartbeat
	requests, bytes atomic.Int64
}

// observe updates the round trip with the duration of a heartbeat. A busy node responds late, which says nothing about
// the link, so the estimate drops at once but rises by at most a quarter.
func (w *window) observe(took time.Duration) {
	if last := time.Duration(w.roundTrip.Load()); last > 0 {
		took = min(took, last+last/4)
	}
	w.roundTrip.Store(int64(took))
}

func (w *window) size() int64 {
	return min(minWindow*(1+time.Duration(w.roundTrip.Load()).Milliseconds()), MaxWindow)
}

// add counts a request that was sent if sign is 1, or one that has completed if sign is -1.
func (w *window) add(a *raft.AppendEntriesRequest, sign int64) {
	var bytes int64
	for _, e := range a.Entries {
		bytes += int64(len(e.Data))
	}
	w.bytes.Add(sign * bytes)
	w.requests.Add(sign)
}

func (w *window) full() bool {
	requests := w.requests.Load()
	return requests >= w.size() || requests >= minWindow && w.bytes.Load() >= maxWindowBytes
}

// observeRoundTrip passes the duration of a heartbeat to the follower's pipeline. The pipeline's own requests are no
// measure of the link, because they wait for each other and for the follower's disk.
func (r *RaftTransport) observeRoundTrip(id raft.ServerID, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.pipelines {
		if p.follower == id {
			p.window.observe(took)
		}
	}
}

// Window returns the number of requests that may be in flight to the nearest follower, whose responses complete a
// quorum of three replicas.
func (r *RaftTransport) Window() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.pipelines) == 0 {
		return minWindow
	}
	size := int64(MaxWindow)
	for _, p := range r.pipelines {
		size = min(size, p.window.size())
	}
	return int(size)
}
