package object_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/object/s3test"
)

// scriptedServer serves its scripted responses in order, and returns 404 when none is left.
type scriptedServer struct {
	mu        sync.Mutex
	responses []http.HandlerFunc
	methods   []string
}

func (f *scriptedServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	f.mu.Lock()
	f.methods = append(f.methods, r.Method)
	respond := status(http.StatusNotFound)
	if len(f.responses) > 0 {
		respond, f.responses = f.responses[0], f.responses[1:]
	}
	f.mu.Unlock()
	respond(w, r)
}

// requests returns the methods of the requests so far.
func (f *scriptedServer) requests() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return strings.Join(f.methods, " ")
}

func status(code int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
}

func size(n int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Amz-Request-Id", "1")
		w.Header().Set("Content-Length", fmt.Sprint(n))
	}
}

func s3Error(status int, code string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) { s3test.WriteError(w, r, status, code) }
}

// stored confirms an upload by repeating its checksum.
func stored(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("ETag", `"opaque"`)
	w.Header().Set("X-Amz-Checksum-Crc32", r.Header.Get("X-Amz-Checksum-Crc32"))
}

// hang blocks until the client disconnects.
func hang(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

// abortConnection aborts the connection instead of responding.
func abortConnection(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

// startS3 returns a bucket with retries, metrics and the given idle timeout, backed by a server with the given
// responses.
func startS3(t *testing.T, idleTimeout time.Duration, responses ...http.HandlerFunc) (object.Bucket, *scriptedServer, *prometheus.Registry) {
	t.Helper()
	s3test.SetCredentials(t)
	f := &scriptedServer{responses: responses}
	srv := httptest.NewServer(f)
	t.Cleanup(srv.Close)
	b, err := object.Open(t.Context(), "s3://bucket/prefix?region=eu-west-1&path_style=true&endpoint="+srv.URL)
	require.NoError(t, err)
	reg := prometheus.NewPedanticRegistry()
	m := object.NewMetrics(reg)
	return object.WithRetry(object.WithMetrics(b, m), object.RetryConfig{
		Tries: 3, MinBackoff: time.Millisecond, MaxBackoff: 2 * time.Millisecond, IdleTimeout: idleTimeout, Metrics: m,
	}), f, reg
}

// Unlike a small test server, real object stores throttle, fail, and respond late or never. See only-minio-tested in
// docs/internals/traps.md.
func TestS3PutFaults(t *testing.T) {
	t.Parallel()
	body := bytes.NewReader([]byte("12345"))
	exists := s3Error(412, "PreconditionFailed")
	for name, tt := range map[string]struct {
		responses []http.HandlerFunc
		want      error
		requests  string
		retries   int
		failed    int
	}{
		"immediate success":  {[]http.HandlerFunc{stored}, nil, "PUT", 0, 0},
		"slow down":          {[]http.HandlerFunc{status(503), status(500), stored}, nil, "PUT PUT PUT", 2, 0},
		"retries exhausted":  {[]http.HandlerFunc{status(503), status(503), status(503)}, object.ErrUnavailable, "PUT PUT PUT", 2, 1},
		"denied":             {[]http.HandlerFunc{s3Error(403, "AccessDenied")}, object.ErrDenied, "PUT", 0, 1},
		"already exists":     {[]http.HandlerFunc{exists}, object.ErrExists, "PUT", 0, 0},
		"concurrent creates": {[]http.HandlerFunc{s3Error(409, "ConditionalRequestConflict"), exists, size(4)}, object.ErrExists, "PUT PUT HEAD", 1, 0},
		"response lost":      {[]http.HandlerFunc{abortConnection, exists, size(5)}, nil, "PUT PUT HEAD", 1, 0},
		"never responds":     {[]http.HandlerFunc{hang, hang, hang}, context.DeadlineExceeded, "PUT PUT PUT", 2, 1},
		"response lost, and the object has a different size": {[]http.HandlerFunc{abortConnection, exists, size(6)}, object.ErrExists, "PUT PUT HEAD", 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			idleTimeout := time.Minute
			if strings.Contains(name, "never") {
				idleTimeout = 2 * time.Second // long enough for a request to arrive on a busy machine
			}
			b, f, reg := startS3(t, idleTimeout, tt.responses...)
			require.ErrorIs(t, b.Put(t.Context(), "o", body, 5), tt.want)
			require.Equal(t, tt.requests, f.requests())
			require.NoError(t, testutil.GatherAndCompare(reg, strings.NewReader(fmt.Sprintf(`
				# HELP streamhouse_s3_errors_total Total number of failed object store requests, by whether they were retried (retry) or not (failed).
				# TYPE streamhouse_s3_errors_total counter
				streamhouse_s3_errors_total{error_type="failed",operation="DELETE"} 0
				streamhouse_s3_errors_total{error_type="failed",operation="GET"} 0
				streamhouse_s3_errors_total{error_type="failed",operation="HEAD"} 0
				streamhouse_s3_errors_total{error_type="failed",operation="LIST"} 0
				streamhouse_s3_errors_total{error_type="failed",operation="PUT"} %d
				streamhouse_s3_errors_total{error_type="retry",operation="DELETE"} 0
				streamhouse_s3_errors_total{error_type="retry",operation="GET"} 0
				streamhouse_s3_errors_total{error_type="retry",operation="HEAD"} 0
				streamhouse_s3_errors_total{error_type="retry",operation="LIST"} 0
				streamhouse_s3_errors_total{error_type="retry",operation="PUT"} %d
			`, tt.failed, tt.retries)), "streamhouse_s3_errors_total"))
		})
	}
}

// Every PUT tells S3 not to overwrite an existing object. See zombie-upload in docs/internals/traps.md.
func TestS3PutIsConditional(t *testing.T) {
	conditions := make(chan string, 1)
	b, _, _ := startS3(t, time.Minute, func(w http.ResponseWriter, r *http.Request) {
		conditions <- r.Header.Get("If-None-Match")
		s3test.WriteError(w, r, http.StatusPreconditionFailed, "PreconditionFailed")
	})
	require.ErrorIs(t, b.Put(t.Context(), "o", bytes.NewReader([]byte("12345")), 5), object.ErrExists)
	require.Equal(t, "*", <-conditions)
}

// A request that the caller cancels, for example during a leader transfer, is not a failure of the store.
func TestS3CanceledRequestIsNotFailure(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	b, _, reg := startS3(t, time.Minute, func(w http.ResponseWriter, r *http.Request) {
		cancel()
		hang(w, r)
	})
	require.ErrorIs(t, b.Put(ctx, "o", bytes.NewReader([]byte("12345")), 5), context.Canceled)
	families, err := reg.Gather()
	require.NoError(t, err)
	for _, f := range families {
		if f.GetName() == "streamhouse_s3_errors_total" {
			require.Len(t, f.GetMetric(), 10)
			for _, m := range f.GetMetric() {
				require.Zero(t, m.GetCounter().GetValue(), m)
			}
		}
	}
}

// Each page of a listing is a separate request and is retried separately.
func TestS3ListIsCountedByPage(t *testing.T) {
	srv := s3test.Start(t)
	srv.SetPageSize(2)
	b, err := object.Open(t.Context(), srv.URL("prefix"))
	require.NoError(t, err)
	for _, name := range []string{"a", "b", "c"} {
		require.NoError(t, b.Put(t.Context(), name, strings.NewReader(name), 1))
	}
	lists := 0
	srv.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		lists++
		if lists == 2 {
			s3test.WriteError(w, r, http.StatusServiceUnavailable, "SlowDown")
		}
		return lists == 2
	})
	reg := prometheus.NewPedanticRegistry()
	m := object.NewMetrics(reg)
	var names []string
	require.NoError(t, object.Walk(t.Context(), object.WithRetry(object.WithMetrics(b, m), object.RetryConfig{MinBackoff: time.Millisecond}), "",
		func(a object.Attributes) error {
			names = append(names, a.Name)
			return nil
		}))
	require.Equal(t, []string{"a", "b", "c"}, names)
	require.Equal(t, 3, lists)
	families, err := reg.Gather()
	require.NoError(t, err)
	for _, mf := range families {
		for _, m := range mf.GetMetric() {
			if mf.GetName() == "streamhouse_s3_requests_total" && m.GetLabel()[0].GetValue() == "LIST" {
				require.InDelta(t, 3, m.GetCounter().GetValue(), 0)
			}
		}
	}
}
