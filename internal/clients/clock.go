package clients

import (
	"sync/atomic"
	"time"
)

// tickInterval is the resolution of the times in the table.
const tickInterval = time.Second

// clock saves the data path from reading the time for each request.
type clock struct{ tickMs atomic.Int64 }

func (c *clock) tick() { c.tickMs.Store(nowMs()) }

// isCurrent reports whether ms was set since the last tick. The upper limit covers a wall clock that was set back, and
// ticks that are late.
func (c *clock) isCurrent(ms int64) bool {
	since := ms - c.tickMs.Load()
	return since >= 0 && since <= tickInterval.Milliseconds()
}

// stamp sets *ms to the current time, unless it is current.
func (c *clock) stamp(ms *int64) {
	if !c.isCurrent(*ms) {
		*ms = nowMs()
	}
}

// expire moves *ms before the last tick, so that the next stamp sets it.
func (c *clock) expire(ms *int64) { *ms = min(*ms, c.tickMs.Load()-1) }

func nowMs() int64 { return time.Now().UnixMilli() }
