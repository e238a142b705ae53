package observability

import (
	"bytes"
	"fmt"
	"io"
	"sync"
	"time"
)

const (
	// outputBufferBytes limits the lines that wait for an output. Lines that must not be dropped may use
	// outputReserveBytes in addition.
	outputBufferBytes  = 4 << 20
	outputReserveBytes = 12 << 20
	// outputBlockedAfter is how long a line must have waited before its output counts as blocked.
	outputBlockedAfter = 2 * time.Second
	// capacityPollInterval is the time between two checks of a full buffer.
	capacityPollInterval = 10 * time.Millisecond
	// outputFlushTimeout limits Flush.
	outputFlushTimeout = 2 * time.Second
	// callerWaitBudget limits the time that callers spend waiting for their lines in each second.
	callerWaitBudget = 10 * time.Millisecond
)

// Output is a limited buffer in front of a writer that can block or fail, such as stderr. It is safe for concurrent use.
//
// A goroutine writes the lines in order, and exists only while there are any. Flush joins it, unless it is stuck in a
// write, which cannot be canceled. A line whose write fails stays in the buffer until the next line or Flush.
type Output struct {
	w io.Writer
	// onResume is called with the number of dropped lines once the buffer has capacity again. It may write to the Output.
	onResume func(dropped uint64)

	mu         sync.Mutex
	lines      []pendingLine // the first line may be in flight
	bytes      int           // size of lines
	drained    chan struct{} // closed when the goroutine ends; nil if there is none
	writeErr   error         // result of the last write
	writeStart time.Time     // zero unless a write is in flight
	dropped    uint64
	reported   uint64        // the part of dropped that onResume has received
	waited     time.Duration // the callers' total wait since waitsSince
	waitsSince time.Time
}

type pendingLine struct {
	text   []byte
	queued time.Time
}

// NewOutput returns an Output that writes to w.
func NewOutput(w io.Writer) *Output { return &Output{w: w, onResume: func(uint64) {}} }

// Write queues one complete line, or drops it if the buffer is full. It never blocks or fails.
func (o *Output) Write(line []byte) (int, error) {
	o.enqueue(line, outputBufferBytes)
	return len(line), nil
}

// Reserve returns a writer whose lines are still queued while others are dropped. The reserve is limited too, so the
// caller must stop producing such lines while Stalled returns an error.
func (o *Output) Reserve() io.Writer { return reserveWriter{o, outputReserveBytes} }

type reserveWriter struct {
	output       *Output
	reserveBytes int
}

// Write implements io.Writer.
func (r reserveWriter) Write(line []byte) (int, error) {
	r.output.enqueue(line, outputBufferBytes+r.reserveBytes)
	return len(line), nil
}

func (o *Output) enqueue(line []byte, limitBytes int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.bytes+len(line) > limitBytes {
		o.dropped++
	} else {
		o.lines = append(o.lines, pendingLine{bytes.Clone(line), time.Now()})
		o.bytes += len(line)
	}
	o.startLocked()
}

func (o *Output) startLocked() {
	if o.drained == nil && len(o.lines) > 0 {
		o.drained = make(chan struct{})
		go o.drain()
	}
}

// drain writes lines until the buffer is empty or a write fails. Each line has its own write, so that lines stay intact
// in a pipe that several processes share.
func (o *Output) drain() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.lines) > 0 {
		text := o.lines[0].text
		o.writeStart = time.Now()
		o.mu.Unlock()
		n, err := o.w.Write(text)
		o.mu.Lock()
		o.writeStart = time.Time{}
		if o.writeErr = err; err != nil {
			o.lines[0].text, o.bytes = text[n:], o.bytes-n
			break
		}
		o.lines[0] = pendingLine{}
		o.lines, o.bytes = o.lines[1:], o.bytes-len(text)
		if unreported := o.dropped - o.reported; unreported > 0 && o.bytes <= outputBufferBytes/2 {
			o.reported = o.dropped
			o.mu.Unlock()
			o.onResume(unreported)
			o.mu.Lock()
		}
	}
	close(o.drained)
	o.drained = nil
}

// awaitCapacity paces a burst to the speed of a working output. It waits while the reserve is in use, but no longer than
// outputBlockedAfter, and not for an output that fails or is stalled.
func (o *Output) awaitCapacity() {
	for start := time.Now(); time.Since(start) < outputBlockedAfter; <-time.After(capacityPollInterval) {
		if !o.Full() || o.Failed() != nil || o.Stalled() != nil {
			return
		}
	}
}

// awaitBriefly waits until the queued lines are written, as long as that is cheap. Nothing can flush the buffer after a
// panic in another package's goroutine or after SIGKILL, and the last lines before those matter the most.
func (o *Output) awaitBriefly() {
	start := time.Now()
	o.mu.Lock()
	if start.Sub(o.waitsSince) >= time.Second {
		o.waitsSince, o.waited = start, 0
	}
	drained, limit := o.drained, callerWaitBudget-max(o.waited, o.delayLocked())
	o.mu.Unlock()
	if limit <= 0 {
		return
	}
	awaitClosed(drained, limit)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waited += time.Since(start)
}

// Flush waits until the buffer is empty or a write fails, but no longer than outputFlushTimeout.
func (o *Output) Flush() {
	o.mu.Lock()
	o.startLocked()
	drained := o.drained
	o.mu.Unlock()
	awaitClosed(drained, outputFlushTimeout)
}

func awaitClosed(c <-chan struct{}, timeout time.Duration) {
	if c == nil {
		return
	}
	select {
	case <-c:
	case <-time.After(timeout):
	}
}

// delayLocked returns how long the oldest line has waited.
func (o *Output) delayLocked() time.Duration {
	if len(o.lines) == 0 {
		return 0
	}
	return time.Since(o.lines[0].queued)
}

// Err returns why the output is blocked, or nil if it keeps up.
func (o *Output) Err() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if delay := o.delayLocked(); o.writeErr == nil && delay >= outputBlockedAfter {
		return fmt.Errorf("a line has waited %s to be written", delay.Round(time.Second))
	}
	return o.writeErr
}

// Stalled returns an error while a write hangs. Unlike Err, it returns nil for an output that is slow or fails.
func (o *Output) Stalled() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if delay := time.Since(o.writeStart); !o.writeStart.IsZero() && delay >= outputBlockedAfter {
		return fmt.Errorf("a write has been in flight for %s", delay.Round(time.Second))
	}
	return nil
}

// Failed returns the error of the last write.
func (o *Output) Failed() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.writeErr
}

// Full reports whether the reserve is in use.
func (o *Output) Full() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.bytes > outputBufferBytes
}

// Dropped returns the total number of lines that did not fit in the buffer.
func (o *Output) Dropped() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.dropped
}
