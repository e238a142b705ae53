package timesync

import (
	"time"

	"github.com/streamhouse/streamhouse/internal/clustertime"
)

// jumpPause is how long the system clock is distrusted after it jumps. A clock that runs ahead makes all records look
// expired, and correcting it does not bring deleted records back.
const jumpPause = time.Hour

// jumpWatch detects jumps of the system clock. It is not safe for concurrent use.
type jumpWatch struct {
	steps    time.Duration // clustertime.Steps after the last jump
	highest  time.Duration // the highest value of steps so far
	lastJump time.Time     // zero before the first jump
}

// jumped records any jump of the system clock, and reports whether there was one within jumpPause.
func (w *jumpWatch) jumped(now time.Time, steps time.Duration) bool {
	if (steps - w.steps).Abs() > clustertime.Tolerance {
		w.steps, w.highest, w.lastJump = steps, max(w.highest, steps), now
	}
	return !w.lastJump.IsZero() && now.Sub(w.lastJump) <= jumpPause
}
