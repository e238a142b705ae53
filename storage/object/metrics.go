package object

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"go.opentelemetry.io/otel/trace"

	"github.com/streamhouse/streamhouse/internal/histogram"
	"github.com/streamhouse/streamhouse/internal/tracing"
)

// The values of the operation label.
const (
	opPut    = "PUT"
	opGet    = "GET"
	opHead   = "HEAD"
	opList   = "LIST"
	opDelete = "DELETE"
)

var operations = []string{opPut, opGet, opHead, opList, opDelete}

// The values of the error_type label.
const (
	errorRetry  = "retry"  // the attempt failed and will be retried
	errorFailed = "failed" // the attempt failed and will not be retried
)

// Metrics counts the requests to an object store. It is safe for concurrent use.
type Metrics struct {
	requests *prometheus.CounterVec
	errors   *prometheus.CounterVec
	latency  *histogram.Vec
}

// NewMetrics registers the metrics and initializes all series to 0. reg may be nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	f := promauto.With(reg)
	m := &Metrics{
		requests: f.NewCounterVec(prometheus.CounterOpts{
			Name: "streamhouse_s3_requests_total", Help: "Total number of requests to the object store, including retries.",
		}, []string{"operation"}),
		errors: f.NewCounterVec(prometheus.CounterOpts{
			Name: "streamhouse_s3_errors_total", Help: "Total number of failed object store requests, by whether they were retried (retry) or not (failed).",
		}, []string{"operation", "error_type"}),
		latency: histogram.NewVec(reg, histogram.Opts{
			Name: "streamhouse_s3_latency_seconds", Help: "Duration of object store requests, including failed ones, in seconds.",
			Label: "operation", Start: 0.001, Count: 16,
		}),
	}
	for _, op := range operations {
		m.requests.WithLabelValues(op)
		m.latency.With(op)
		m.errors.WithLabelValues(op, errorRetry)
		m.errors.WithLabelValues(op, errorFailed)
	}
	return m
}

// begin counts an attempt and returns a function that records its duration, with its trace as an exemplar. The
// duration excludes the waits for a RateLimit, which say nothing about the store.
func (m *Metrics) begin(ctx context.Context, op string) (end func()) {
	start, waited := time.Now(), rateLimitWait(ctx)
	m.requests.WithLabelValues(op).Inc()
	sc := trace.SpanContextFromContext(ctx)
	return func() {
		took := max(time.Since(start)-(rateLimitWait(ctx)-waited), 0)
		tracing.Observe(m.latency.With(op), took.Seconds(), sc)
	}
}

func (m *Metrics) countError(op, kind string) { m.errors.WithLabelValues(op, kind).Inc() }

// responded reports whether err is nil or an expected result, such as ErrNotFound, that does not indicate a failure of
// the object store.
func responded(err error) bool {
	return err == nil || errors.Is(err, ErrExists) || errors.Is(err, ErrNotFound) || errors.Is(err, ErrInvalidName)
}

// WithMetrics counts and times every request. Errors are counted by the enclosing WithRetry, which knows whether a
// failed request will be retried.
func WithMetrics(b Bucket, m *Metrics) Bucket { return &meteredBucket{b, m} }

type meteredBucket struct {
	Bucket
	m *Metrics
}

// Put implements Bucket.
func (c *meteredBucket) Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error {
	defer c.m.begin(ctx, opPut)()
	return c.Bucket.Put(ctx, name, body, sizeBytes)
}

// Get implements Bucket. The measured duration ends when the reader is closed.
func (c *meteredBucket) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	end := c.m.begin(ctx, opGet)
	r, err := c.Bucket.Get(ctx, name, offset, length)
	if err != nil {
		end()
		return nil, err
	}
	return &meteredReader{ReadCloser: r, end: sync.OnceFunc(end)}, nil
}

type meteredReader struct {
	io.ReadCloser
	end func()
}

// Close implements io.Closer.
func (r *meteredReader) Close() error {
	r.end()
	return r.ReadCloser.Close()
}

// Head implements Bucket.
func (c *meteredBucket) Head(ctx context.Context, name string) (Attributes, error) {
	defer c.m.begin(ctx, opHead)()
	return c.Bucket.Head(ctx, name)
}

// List implements Bucket.
func (c *meteredBucket) List(ctx context.Context, prefix, token string) (page []Attributes, next string, err error) {
	defer c.m.begin(ctx, opList)()
	return c.Bucket.List(ctx, prefix, token)
}

// Delete implements Bucket.
func (c *meteredBucket) Delete(ctx context.Context, name string) error {
	defer c.m.begin(ctx, opDelete)()
	return c.Bucket.Delete(ctx, name)
}
