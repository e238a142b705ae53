// Package clustertime tells the time on which most nodes of the cluster agree.
//
// One node stores a time and another one deletes data by it, so a single wrong clock could lose records. Code that
// stores a time, or compares a stored time with the present, therefore reads this package instead of time.Now. It
// returns the system clock unless that differs from the majority's by more than Tolerance.
//
// The correction belongs to the process, as the system clock does. Package timesync measures it. The times that this
// package returns have no monotonic reading, so timeouts and intervals must use time.Now.
package clustertime

import (
	"sync/atomic"
	"time"
)

// Tolerance is how far two clocks may differ and still agree.
const Tolerance = time.Minute

// Correction is what a node knows about the error of its clock. The zero value changes nothing.
type Correction struct {
	// Steps is the result of the function Steps at the last measurement.
	Steps time.Duration
	// Known is set once a majority has agreed. Offset is how far its time was ahead of the system clock at the last
	// measurement.
	Known  bool
	Offset time.Duration
	// Unconfirmed is set if no majority agreed in the last measurement. Lead is then how far the latest of the clocks
	// was ahead of the system clock. A single node counts its own clock from before a jump as another one.
	Unconfirmed bool
	Lead        time.Duration
	// Doubtful is set if there are signs of a wrong clock, and no majority tells the right time.
	Doubtful bool
}

var (
	start   = time.Now()
	current atomic.Pointer[Correction]
)

// Set replaces the correction of the process.
func Set(c Correction) { current.Store(&c) }

// Steps returns how far the system clock has been set forward since the process started. t is a result of time.Now.
func Steps(t time.Time) time.Duration { return t.Round(0).Sub(start.Round(0)) - t.Sub(start) }

// offset returns what must be added to the system clock. The majority's time advances with the monotonic clock, so a
// step of the system clock has no effect even before the next measurement.
func (c *Correction) offset(steps time.Duration) time.Duration {
	if offset := c.Offset - (steps - c.Steps); c.Known && offset.Abs() > Tolerance {
		return offset
	}
	return 0
}

// stepped reports whether the system clock has been set since the last measurement. The monotonic clock may be the
// wrong one, because it stops while a machine is suspended.
func (c *Correction) stepped(steps time.Duration) bool {
	return (steps - c.Steps).Abs() > Tolerance
}

// At converts a result of time.Now to the cluster's time.
func At(t time.Time) time.Time {
	if c := current.Load(); c != nil {
		return t.Round(0).Add(c.offset(Steps(t)))
	}
	return t.Round(0)
}

// Now returns the cluster's time.
func Now() time.Time { return At(time.Now()) }

// Since returns the time that has passed since a stored time.
func Since(t time.Time) time.Duration { return Now().Sub(t) }

// Latest is like Now, but returns the latest of the clocks if it is unknown which one is right. It dates the events
// from which a deletion counts, so that an error only keeps data longer.
func Latest() time.Time {
	now, c := time.Now(), current.Load()
	if c == nil {
		return now.Round(0)
	}
	steps := Steps(now)
	offset := c.offset(steps)
	if c.Unconfirmed || c.stepped(steps) {
		offset = max(offset, 0, c.Lead-(steps-c.Steps))
	}
	return now.Round(0).Add(offset)
}

// Trusted reports whether Now may decide that something has expired.
func Trusted() bool {
	c := current.Load()
	return c == nil || !c.Doubtful && !c.stepped(Steps(time.Now()))
}
