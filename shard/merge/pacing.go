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
	// slowdownFactor divides the configured rate while writes are delayed.
	slowdownFactor = 4
	// maxSlowdown is how long work may be due before the merger stops slowing down. It is half of the time at which the alert
	// MergesBehind starts, so that the slowdown never causes it.
	maxSlowdown = 30 * time.Minute
)

// setRates derives the merger's two rates from a survey. Users are promised when deadlines and compaction delete their
// records. All work takes turns, so no job may slow down while any of that is due.
func (m *Merger) setRates(shards []*Shard) {
	var uploadedBytes int64
	urgent := m.pass != nil
	for _, s := range shards {
		uploadedBytes += s.uploadedBytes
		for _, reason := range Reasons {
			due := s.Due[reason]
			urgent = urgent || due.Items > 0 && (reason == Deadline || reason == Compact || secondsSince(due.SinceMs) > maxSlowdown.Seconds())
		}
	}
	floor := max(inflowFactor*uploadedBytes/int64(inflowWindow.Seconds()), 1)
	m.rate, m.reducedRate = max(m.cfg.BytesPerSecond, floor), max(m.cfg.BytesPerSecond/slowdownFactor, floor)
	if urgent {
		m.reducedRate = m.rate
	}
	if uploadedBytes > 0 {
		m.cfg.MustSlowDown() // Keep the answer current between jobs. Otherwise, most jobs would start at the full rate.
	}
}

// pace blocks until a request of the given size may start. The goroutines of a job may call it concurrently.
func (m *Merger) pace(ctx context.Context, bytes int64) error {
	if m.reducedRate == m.rate || !m.cfg.MustSlowDown() {
		return m.pacer.wait(ctx, bytes, m.rate)
	}
	m.metrics.slowedBytes.Add(float64(bytes))
	return m.pacer.wait(ctx, bytes, m.reducedRate)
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

// delay returns how long the next request would wait.
func (p *pacer) delay() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Until(p.next)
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
