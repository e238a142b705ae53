package object

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/internal/events"
)

const (
	// unavailableAfter is how long all attempts must fail before the store is reported as unavailable. An isolated
	// failure is simply retried.
	unavailableAfter = 3 * time.Second
	// responseTTL is how long a successful response counts as proof of availability. Check sends no request during that
	// time.
	responseTTL = 2 * time.Second
)

// Monitor tracks the availability of an object store by observing the node's normal requests. It logs once when the
// store becomes unavailable and once when it recovers. It is safe for concurrent use.
type Monitor struct {
	log    *slog.Logger
	events *events.Log

	mu           sync.Mutex
	lastResponse time.Time // time of the last successful response
	failingSince time.Time // time of the first failure since then, or zero
	lastThrottle time.Time // time of the last throttled attempt, or zero
	unavailable  bool      // whether the outage has been logged
}

// NewMonitor returns a monitor for WithMonitor. It also records outages in history, which may be nil.
func NewMonitor(log *slog.Logger, history *events.Log) *Monitor {
	return &Monitor{log: log.With("logger", "objectstore"), events: history}
}

// WithMonitor reports the outcome of every attempt to m. It must be wrapped by WithRetry.
func WithMonitor(b Bucket, m *Monitor) Bucket { return &monitoredBucket{b, m} }

// Check returns an error if the object store is unavailable. It sends a HEAD request for the object name, which must
// exist, unless the latest attempt succeeded within responseTTL.
func (m *Monitor) Check(ctx context.Context, b Bucket, name string) error {
	m.mu.Lock()
	fresh := m.failingSince.IsZero() && time.Since(m.lastResponse) < responseTTL
	m.mu.Unlock()
	if fresh {
		return nil
	}
	if _, err := b.Head(ctx, name); err != nil {
		return fmt.Errorf("check object %s: %w", name, err)
	}
	return nil
}

// ThrottledWithin reports whether the object store throttled an attempt during the last d. Background work uses it to
// pause before retries stop hiding the throttling from clients.
func (m *Monitor) ThrottledWithin(d time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.lastThrottle.IsZero() && time.Since(m.lastThrottle) < d
}

// record records the outcome of one attempt. It ignores canceled attempts, which say nothing about the store.
func (m *Monitor) record(ctx context.Context, err error) {
	if errors.Is(ctx.Err(), context.Canceled) {
		return
	}
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	if errors.Is(err, ErrThrottled) {
		m.lastThrottle = now
	}
	switch {
	case responded(err):
		if m.unavailable {
			m.log.Info("object store is available again after an outage", "away", now.Sub(m.failingSince).Round(time.Millisecond))
			m.events.Record(events.Event{
				Kind: events.KindStorage, Key: "store available",
				Message: fmt.Sprintf("The object store is available to %s again after %s.", events.Witnesses, events.FormatDuration(now.Sub(m.failingSince))),
			})
		}
		m.lastResponse, m.failingSince, m.unavailable = now, time.Time{}, false
	case m.failingSince.IsZero():
		m.failingSince = now
	case !m.unavailable && now.Sub(m.failingSince) >= unavailableAfter:
		m.unavailable = true
		m.log.Warn("object store is unavailable; records stay in the local log, and reads of uploaded records and writes with acks=durable are blocked", "error", err)
		m.events.Record(events.Event{
			Kind: events.KindStorage, Severity: events.Error, Key: "store unavailable",
			Message: fmt.Sprintf("The object store became unavailable to %s. New records stay in the local logs, and uploaded records may be unreadable. "+
				"The error was: %v.", events.Witnesses, err),
		})
	}
}

type monitoredBucket struct {
	Bucket
	m *Monitor
}

// Put implements Bucket.
func (b *monitoredBucket) Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error {
	err := b.Bucket.Put(ctx, name, body, sizeBytes)
	b.m.record(ctx, err)
	return err
}

// Get implements Bucket.
func (b *monitoredBucket) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	r, err := b.Bucket.Get(ctx, name, offset, length)
	b.m.record(ctx, err)
	return r, err
}

// Head implements Bucket.
func (b *monitoredBucket) Head(ctx context.Context, name string) (Attributes, error) {
	a, err := b.Bucket.Head(ctx, name)
	b.m.record(ctx, err)
	return a, err
}
