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

// stamp sets *ms to the current time, unless it has been set since the last tick. It reports whether it did. The upper
// limit covers a wall clock that was set back, and ticks that are late.
func (c *clock) stamp(ms *int64) bool {
	if since := *ms - c.tickMs.Load(); since >= 0 && since <= tickInterval.Milliseconds() {
		return false
	}
	*ms = nowMs()
	return true
}

func nowMs() int64 { return time.Now().UnixMilli() }
