// Package storedtime corrects the times that a node has stored while its clock was ahead.
//
// Work that waits for such a time to age would wait until the real time has caught up, which can take years. An event
// has always happened by the moment at which a node first sees its record, so that moment replaces a time in the
// future. The result is never earlier than the real time of the event, whichever clock is wrong.
package storedtime

import (
	"time"

	"github.com/streamhouse/streamhouse/internal/clustertime"
)

// Corrector remembers when it first saw each time that was in the future. K identifies the event, and the stored time
// must change whenever the event recurs. The zero value is ready for use. It is not safe for concurrent use.
type Corrector[K comparable] struct {
	// current holds the events that were queried since the last Sweep, and previous those of the round before.
	current, previous map[event[K]]time.Time
}

type event[K comparable] struct {
	key      K
	storedMs int64
}

// Correct returns the time of a past event in Unix milliseconds: storedMs, or the moment of the first call if that is
// earlier.
func (c *Corrector[K]) Correct(key K, storedMs int64) int64 {
	now, e := time.Now(), event[K]{key, storedMs}
	seen, ok := c.current[e]
	if !ok {
		if seen, ok = c.previous[e]; !ok {
			if storedMs <= clustertime.At(now).UnixMilli() {
				return storedMs
			}
			seen = now
		}
		if c.current == nil {
			c.current = make(map[event[K]]time.Time)
		}
		c.current[e] = seen
	}
	// The age comes from the monotonic clock, so a later step of the wall clock does not make the event look older.
	return min(storedMs, clustertime.At(now).Add(-now.Sub(seen)).UnixMilli())
}

// Sweep forgets the events that were not queried since the previous Sweep. The caller calls it once per round of its
// work.
func (c *Corrector[K]) Sweep() { c.current, c.previous = nil, c.current }
