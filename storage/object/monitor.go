package object

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"strings"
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
	// foreignLogInterval is the minimum time between two log lines about responses that are not the store's own.
	foreignLogInterval = time.Minute
)

// Monitor tracks the availability of an object store by observing the node's normal requests. It logs once when the
// store becomes unavailable and once when it recovers. It is safe for concurrent use.
type Monitor struct {
	log    *slog.Logger
	events *events.Log

	throttling, deleteThrottling throttling

	mu             sync.Mutex
	lastResponse   time.Time // time of the last successful response
	failingSince   time.Time // time of the first failure since then, or zero
	outageSince    time.Time // start of the outage that has been logged, or zero
	lastForeignLog time.Time
	// foreign holds the operations whose latest attempt got a response that is not the store's own.
	foreign     map[string]bool
	checkFailed bool // whether a check has failed since the last successful response
	uploads     uploadHealth
}

// NewMonitor returns a monitor for WithMonitor. It also records outages in history, which may be nil.
func NewMonitor(log *slog.Logger, history *events.Log) *Monitor {
	return &Monitor{log: log.With("logger", "objectstore"), events: history, foreign: make(map[string]bool)}
}

// WithMonitor reports the outcome of every attempt to m. It must be wrapped by WithRetry.
func WithMonitor(b Bucket, m *Monitor) Bucket { return &monitoredBucket{b, m} }

// Check returns an error if the object store is unavailable, or if the uploads of records keep failing. It sends a HEAD
// request for the object name, which must exist, unless the latest attempt succeeded within responseTTL. A gateway may
// intercept only some methods, so Check also tries each kind of request that last got a foreign response.
func (m *Monitor) Check(ctx context.Context, b Bucket, name string) error {
	m.mu.Lock()
	fresh := m.failingSince.IsZero() && time.Since(m.lastResponse) < responseTTL
	foreign := maps.Clone(m.foreign)
	m.mu.Unlock()
	var err error
	if !fresh {
		_, err = b.Head(ctx, name)
	}
	headFailed := !responded(err) && !isCanceled(ctx)
	if err == nil && foreign[opGet] {
		_, err = RangeReader{b}.ReadRange(ctx, name, 0, chunkBytes)
	}
	if err == nil && foreign[opList] {
		_, _, err = b.List(ctx, probePrefix, "")
	}
	if err == nil && foreign[opDelete] {
		err = b.Delete(ctx, probePrefix+"missing")
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		m.checkFailed = m.checkFailed || headFailed
		return fmt.Errorf("check object %s: %w", name, err)
	}
	return m.uploads.problem(time.Now())
}

// Failing reports whether the node's requests, or only its uploads, have been failing or hanging for a few seconds.
// uploadBytes is the size of the smallest upload that keeps failing, or 0.
func (m *Monitor) Failing() (failing bool, uploadBytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if m.uploads.problem(now) != nil {
		return true, m.uploads.smallestBytes
	}
	return !m.failingSince.IsZero() && now.Sub(m.failingSince) >= unavailableAfter || m.uploads.hanging(now), 0
}

// isCanceled reports whether the caller canceled an attempt, which says nothing about the store. The idle timeout also
// cancels, but means that the store hangs.
func isCanceled(ctx context.Context) bool {
	return errors.Is(ctx.Err(), context.Canceled) && !errors.Is(context.Cause(ctx), errIdle)
}

// record records the outcome of one attempt.
func (m *Monitor) record(ctx context.Context, op string, err error) {
	if isCanceled(ctx) {
		return
	}
	err = idleError(ctx, err)
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.foreign[op] = foreignStatus(err) != 0; m.foreign[op] && now.Sub(m.lastForeignLog) >= foreignLogInterval {
		m.lastForeignLog = now
		m.log.Warn("received a response that is not the object store's own; treating it as an outage", "operation", op, "error", err)
	}
	if op == opList || op == opDelete { // Clients do not depend on them.
		return
	}
	if responded(err) {
		if m.checkFailed { // The uploads failed in a general outage, which is over.
			m.uploads.err = nil
		}
		m.lastResponse, m.failingSince, m.checkFailed = now, time.Time{}, false
	} else {
		m.failingSince = cmp.Or(m.failingSince, now)
	}
	switch uploadErr := m.uploads.problem(now); {
	case uploadErr != nil:
		m.startOutageLocked(m.uploads.first, uploadErr)
	case responded(err):
		m.endOutageLocked(now)
	case now.Sub(m.failingSince) >= unavailableAfter:
		m.startOutageLocked(m.failingSince, err)
	}
}

func (m *Monitor) startOutageLocked(since time.Time, err error) {
	if !m.outageSince.IsZero() {
		return
	}
	m.outageSince = since
	m.log.Warn("object store is unavailable; records stay in the local log, and reads of uploaded records and writes with acks=durable are blocked", "error", err)
	m.events.Record(events.Event{
		Kind: events.KindStorage, Severity: events.Error, Key: "store unavailable",
		Message: fmt.Sprintf("The object store became unavailable to %s. New records stay in the local logs, and uploaded records may be unreadable. "+
			"The error was: %v.", events.Witnesses, err),
	})
}

func (m *Monitor) endOutageLocked(now time.Time) {
	if m.outageSince.IsZero() {
		return
	}
	duration := now.Sub(m.outageSince)
	m.outageSince = time.Time{}
	m.log.Info("object store is available again after an outage", "away", duration.Round(time.Millisecond))
	m.events.Record(events.Event{
		Kind: events.KindStorage, Key: "store available",
		Message: fmt.Sprintf("The object store is available to %s again after %s.", events.Witnesses, events.FormatDuration(duration)),
	})
}

// startUpload records the start of an upload of records, and returns a function that records its outcome.
func (m *Monitor) startUpload(ctx context.Context, sizeBytes int64) (end func(error)) {
	started := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.uploads.start(started)
	return func(err error) {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.uploads.inFlight--; !isCanceled(ctx) {
			m.uploads.record(started, time.Now(), sizeBytes, idleError(ctx, err))
		}
	}
}

type monitoredBucket struct {
	Bucket
	m *Monitor
}

// Put implements Bucket.
func (b *monitoredBucket) Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error {
	end := func(error) {}
	if strings.HasSuffix(name, segmentSuffix) {
		end = b.m.startUpload(ctx, sizeBytes)
	}
	err := b.Bucket.Put(ctx, name, body, sizeBytes)
	end(err)
	b.m.throttling.record(requestKey{op: opPut, name: name}, err)
	b.m.record(ctx, opPut, err)
	return err
}

// Get implements Bucket.
func (b *monitoredBucket) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	r, err := b.Bucket.Get(ctx, name, offset, length)
	b.m.throttling.record(requestKey{opGet, name, offset, length}, err)
	if err != nil {
		b.m.record(ctx, opGet, err)
		return nil, err
	}
	return &monitoredBody{ReadCloser: r, record: func(err error) { b.m.record(ctx, opGet, err) }}, nil
}

// monitoredBody records the outcome of a download when it is closed, because a body can break or hang after its headers.
type monitoredBody struct {
	io.ReadCloser
	record func(error)
	err    error
}

// Read implements io.Reader.
func (b *monitoredBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil && err != io.EOF { // a wrapped io.EOF means a broken connection
		b.err = err
	}
	return n, err
}

// Close implements io.Closer.
func (b *monitoredBody) Close() error {
	b.record(b.err)
	return b.ReadCloser.Close()
}

// Head implements Bucket.
func (b *monitoredBucket) Head(ctx context.Context, name string) (Attributes, error) {
	a, err := b.Bucket.Head(ctx, name)
	b.m.throttling.record(requestKey{op: opHead, name: name}, err)
	b.m.record(ctx, opHead, err)
	return a, err
}

// List implements Bucket.
func (b *monitoredBucket) List(ctx context.Context, prefix, token string) (page []Attributes, next string, err error) {
	page, next, err = b.Bucket.List(ctx, prefix, token)
	b.m.record(ctx, opList, err)
	return page, next, err
}

// Delete implements Bucket.
func (b *monitoredBucket) Delete(ctx context.Context, name string) error {
	err := b.Bucket.Delete(ctx, name)
	b.m.deleteThrottling.record(requestKey{op: opDelete, name: name}, err)
	b.m.record(ctx, opDelete, err)
	return err
}
