package faultydisk

import (
	"sync"
	"time"
)

// rateLimit models a device that performs one write at a time, in the order of arrival. Idle time earns no credit, so
// the device allows no bursts.
type rateLimit struct {
	mu             sync.Mutex
	bytesPerSecond float64   // guarded by mu; 0 means unlimited
	busyUntil      time.Time // guarded by mu
	written        int64     // guarded by mu
}

// reserve queues a write that arrives at now, and returns how long it takes until the write is complete.
func (l *rateLimit) reserve(now time.Time, bytes int) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.written += int64(bytes)
	if l.bytesPerSecond == 0 {
		return 0
	}
	wait := max(0, l.busyUntil.Sub(now)) + time.Duration(float64(bytes)/l.bytesPerSecond*float64(time.Second))
	l.busyUntil = now.Add(wait)
	return wait
}

// LimitWriteRate limits the combined rate of the writes to all files of the disk. A rate of 0 removes the limit.
func (d *Disk) LimitWriteRate(bytesPerSecond float64) {
	d.rate.mu.Lock()
	defer d.rate.mu.Unlock()
	d.rate.bytesPerSecond = bytesPerSecond
}

// WrittenBytes returns the total size of all writes so far.
func (d *Disk) WrittenBytes() int64 {
	d.rate.mu.Lock()
	defer d.rate.mu.Unlock()
	return d.rate.written
}
