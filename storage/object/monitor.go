package object

import (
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
	// promptResponse is the longest time for a response that is such a proof. A slow store would otherwise pass or fail a
	// check depending on when its last response has arrived.
	promptResponse = 500 * time.Millisecond
	// slowResponse is the time for a small request from which the store must be compared with what other nodes see.
	slowResponse = 2 * time.Second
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
	lastResponse   time.Time // time of the last prompt and successful response
	lastSlow       time.Time // time of the last slow response
	outageSince    time.Time // start of the outage that has been logged, or zero
	lastForeignLog time.Time
	operations     operationHealth
	checkFailed    bool // whether a check has failed since the last successful response
	uploads        uploadHealth
}

// NewMonitor returns a monitor for WithMonitor. It also records outages in history, which may be nil.
func NewMonitor(log *slog.Logger, history *events.Log) *Monitor {
	return &Monitor{log: log.With("logger", "objectstore"), events: history, operations: make(operationHealth)}
}

// WithMonitor reports the outcome of every attempt to m. It must be wrapped by WithRetry.
func WithMonitor(b Bucket, m *Monitor) Bucket { return &monitoredBucket{b, m} }

// Check returns an error if the object store is unavailable, or if the uploads or downloads of records keep failing. It
// sends a HEAD request for the object name, which must exist, unless a request has succeeded promptly within
// responseTTL and none is failing. Check also repeats each kind of request whose last attempt has failed.
func (m *Monitor) Check(ctx context.Context, b Bucket, name string) error {
	m.mu.Lock()
	failed := maps.Clone(m.operations)
	_, failing := failed.oldest(time.Now())
	fresh := !failing && time.Since(m.lastResponse) < responseTTL
	m.mu.Unlock()
	var err error
	if !fresh {
		_, err = b.Head(ctx, name)
	}
	headFailed := !responded(err) && !isCanceled(ctx)
	repeats := func(op string) bool { return failed[op].err != nil && !errors.Is(failed[op].err, ErrThrottled) }
	if err == nil && (repeats(opGet) || repeats(opGetRecords)) {
		_, err = RangeReader{b}.ReadRange(ctx, name, 0, chunkBytes)
	}
	if err == nil && repeats(opList) {
		_, _, err = b.List(ctx, probePrefix, "")
	}
	if err == nil && repeats(opDelete) {
		err = b.Delete(ctx, probePrefix+"missing")
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		m.checkFailed = m.checkFailed || headFailed
		return fmt.Errorf("check object %s: %w", name, err)
	}
	if f := m.operations[opGetRecords]; f.hasLasted() && time.Since(f.last) <= uploadFailureTTL {
		return fmt.Errorf("downloads of records keep failing: %w", f.err)
	}
	return m.uploads.problem(time.Now())
}

// Failing reports whether some kind of request has been failing, hanging or very slow for a few seconds.
// uploadBytes is the size of the smallest upload that keeps failing, or 0.
func (m *Monitor) Failing() (failing bool, uploadBytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if m.uploads.problem(now) != nil {
		return true, m.uploads.smallestBytes
	}
	f, failed := m.operations.oldest(now)
	return failed && now.Sub(f.first) >= unavailableAfter || m.uploads.hanging(now) || now.Sub(m.lastSlow) < 2*unavailableAfter, 0
}

// isCanceled reports whether the caller canceled an attempt, which says nothing about the store. The idle timeout also
// cancels, but means that the store hangs.
func isCanceled(ctx context.Context) bool {
	return errors.Is(ctx.Err(), context.Canceled) && !errors.Is(context.Cause(ctx), errIdle)
}

// record records the outcome of one attempt. latency is the time that the store took to respond.
func (m *Monitor) record(ctx context.Context, op string, latency time.Duration, err error) {
	if isCanceled(ctx) {
		return
	}
	err = idleError(ctx, err)
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	if foreignStatus(err) != 0 && now.Sub(m.lastForeignLog) >= foreignLogInterval {
		m.lastForeignLog = now
		m.log.Warn("received a response that is not the object store's own; treating it as an outage", "operation", op, "error", err)
	}
	if responded(err) {
		m.operations.succeed(op)
	} else {
		m.operations.fail(op, now, err)
	}
	if op == opList || op == opDelete { // Clients do not depend on them.
		return
	}
	if responded(err) {
		m.recordResponseLocked(now, latency)
	}
	f, failed := m.operations.oldest(now)
	switch uploadErr := m.uploads.problem(now); {
	case uploadErr != nil:
		m.startOutageLocked(m.uploads.first, uploadErr)
	case !failed:
		m.endOutageLocked(now)
	case f.hasLasted():
		m.startOutageLocked(f.first, f.err)
	}
}

func (m *Monitor) recordResponseLocked(now time.Time, latency time.Duration) {
	if m.checkFailed { // The uploads failed in a general outage, which is over.
		m.uploads.err, m.checkFailed = nil, false
	}
	switch {
	case latency >= slowResponse:
		m.lastSlow = now
	case latency <= promptResponse:
		m.lastResponse = now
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
	started, waitedBefore := time.Now(), rateLimitWait(ctx)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.uploads.start(started)
	return func(err error) {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.uploads.inFlight--; !isCanceled(ctx) {
			limited := rateLimitWait(ctx) - waitedBefore // The operator's limit is no delay of the store.
			m.uploads.record(started.Add(limited), time.Now(), sizeBytes, idleError(ctx, err))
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
	start, waitedBefore := time.Now(), rateLimitWait(ctx)
	err := b.Bucket.Put(ctx, name, body, sizeBytes)
	end(err)
	latency := time.Since(start) - (rateLimitWait(ctx) - waitedBefore)
	if sizeBytes > smallUploadBytes { // Its size may be what took the time.
		latency = min(latency, promptResponse)
	}
	b.m.throttling.record(requestKey{op: opPut, name: name}, err)
	b.m.record(ctx, opPut, latency, err)
	return err
}

// Get implements Bucket.
func (b *monitoredBucket) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	start := time.Now()
	r, err := b.Bucket.Get(ctx, name, offset, length)
	op, latency := getOperation(name), time.Since(start)
	b.m.throttling.record(requestKey{opGet, name, offset, length}, err)
	if err != nil {
		b.m.record(ctx, op, latency, err)
		return nil, err
	}
	return &monitoredBody{ReadCloser: r, record: func(err error) { b.m.record(ctx, op, latency, err) }}, nil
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
	start := time.Now()
	a, err := b.Bucket.Head(ctx, name)
	b.m.throttling.record(requestKey{op: opHead, name: name}, err)
	b.m.record(ctx, opHead, time.Since(start), err)
	return a, err
}

// List implements Bucket.
func (b *monitoredBucket) List(ctx context.Context, prefix, token string) (page []Attributes, next string, err error) {
	page, next, err = b.Bucket.List(ctx, prefix, token)
	b.m.record(ctx, opList, 0, err)
	return page, next, err
}

// Delete implements Bucket.
func (b *monitoredBucket) Delete(ctx context.Context, name string) error {
	err := b.Bucket.Delete(ctx, name)
	b.m.deleteThrottling.record(requestKey{op: opDelete, name: name}, err)
	b.m.record(ctx, opDelete, 0, err)
	return err
}
