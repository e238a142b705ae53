//go:build !linux

package harness

import "time"

// preciseTimer uses Go's timers, which may fire a millisecond late.
type preciseTimer struct{}

func newPreciseTimer() (*preciseTimer, error) { return &preciseTimer{}, nil }

func (*preciseTimer) waitUntil(due time.Time) error {
	<-time.After(time.Until(due))
	return nil
}

func (*preciseTimer) close() {}
