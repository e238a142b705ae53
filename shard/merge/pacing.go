package merge

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// minRequestBytes is the least that a request counts toward the rate, which also limits the rate of small requests.
	minRequestBytes = 64 << 10
	// inflowFactor is how many bytes the merger may read and write for each byte that is uploaded, if that is more than
	// the configured rate. With a fixed rate below the inflow, it would never catch up.
	inflowFactor = 3
	// slowdownFactor divides the configured rate while the merger delays writes.
	slowdownFactor = 4
)

// pace blocks until a request of the given size may start. Deadlines and compaction never slow down, because users are
// promised when their records are deleted.
func (m *Merger) pace(ctx context.Context, reason Reason, bytes int64) error {
	floor := max(inflowFactor*m.inflow.Load(), 1)
	rate := max(m.cfg.BytesPerSecond, floor)
	if slow := max(m.cfg.BytesPerSecond/slowdownFactor, floor); slow < rate && (reason == Merge || reason == DeadBytes) && m.cfg.DelaysWrites() {
		rate = slow
		m.metrics.slowedBytes.Add(float64(bytes))
	}
	return m.pacer.wait(ctx, bytes, rate)
}

// pacer spaces out requests so that their bytes stay within a rate. It is safe for concurrent use.
type pacer struct {
	mu   sync.Mutex
	next time.Time // when the next request may start
}

// wait blocks until a request of the given size may start.
func (p *pacer) wait(ctx context.Context, bytes, bytesPerSecond int64) error {
	p.mu.Lock()
	delay := max(time.Until(p.next), 0)
	p.next = time.Now().Add(delay + time.Duration(float64(max(bytes, minRequestBytes))/float64(bytesPerSecond)*float64(time.Second)))
	p.mu.Unlock()
	return pause.For(ctx, delay)
}

// delays postpones the work on whatever has failed, for twice as long after each failure. Nothing is skipped permanently,
// because an operator may have fixed the cause.
type delays[K comparable] struct {
	shortest, longest time.Duration
	entries           map[K]delay
}

type delay struct {
	until  time.Time
	length time.Duration
}

func newDelays[K comparable](shortest, longest time.Duration) *delays[K] {
	return &delays[K]{shortest, longest, make(map[K]delay)}
}

func (d *delays[K]) fail(key K) { d.failFor(key, 0) }

// failFor is like fail, with a higher minimum for the delay.
func (d *delays[K]) failFor(key K, atLeast time.Duration) {
	length := min(max(2*d.entries[key].length, d.shortest, atLeast), d.longest)
	d.entries[key] = delay{time.Now().Add(length), length}
}

// has reports whether the key has failed recently, even if its delay has ended.
func (d *delays[K]) has(key K) bool {
	_, ok := d.entries[key]
	return ok
}

func (d *delays[K]) reset(key K) { delete(d.entries, key) }

func (d *delays[K]) active(key K) bool {
	entry, ok := d.entries[key]
	return ok && time.Now().Before(entry.until)
}

// prune forgets the keys that have not failed again for some time.
func (d *delays[K]) prune() {
	maps.DeleteFunc(d.entries, func(_ K, entry delay) bool { return time.Since(entry.until) > max(entry.length, time.Minute) })
}
