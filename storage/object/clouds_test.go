package object_test

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/object/s3test"
)

// isolate removes all cloud credentials from the environment, and keeps the libraries away from the metadata services.
func isolate(t *testing.T) {
	t.Helper()
	for _, kv := range os.Environ() {
		name, _, _ := strings.Cut(kv, "=")
		if strings.HasPrefix(name, "AWS_") || strings.HasPrefix(name, "AZURE_") || strings.HasPrefix(name, "GOOGLE_") || strings.HasPrefix(name, "IDENTITY_") || name == "STORAGE_EMULATOR_HOST" {
			t.Setenv(name, "") // restores the variable after the test
			require.NoError(t, os.Unsetenv(name))
		}
	}
	s3test.SetCredentials(t)
	t.Setenv("HOME", t.TempDir())
	t.Setenv("GCE_METADATA_HOST", strings.TrimPrefix(serve(t, status(http.StatusForbidden)), "http://"))
	t.Setenv("AZURE_TOKEN_CREDENTIALS", "EnvironmentCredential")
}

func serve(t *testing.T, h http.Handler) (url string) {
	t.Helper()
	srv := httptest.NewServer(h)
	t.Cleanup(srv.Close)
	return srv.URL
}

// serveTLS starts a server that offers HTTP/2, and returns an option that trusts its certificate.
func serveTLS(t *testing.T, h http.Handler) (url string, trust object.Option) {
	t.Helper()
	srv := httptest.NewUnstartedServer(h)
	srv.EnableHTTP2 = true
	srv.StartTLS()
	t.Cleanup(srv.Close)
	config := srv.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
	config.NextProtos = nil
	return srv.URL, object.WithTLS(config)
}

// The URLs of the three services, without the value of the endpoint.
const (
	s3URL    = "s3://bucket/p?region=r&path_style=true&endpoint="
	gcsURL   = "gs://bucket/p?endpoint="
	azureURL = "azblob://bucket/p?account=acme&endpoint="
)

// openScripted returns a bucket without retries, backed by a server with the given responses.
func openScripted(t *testing.T, url string, responses ...http.HandlerFunc) (object.Bucket, *scriptedServer) {
	t.Helper()
	isolate(t)
	t.Setenv("AZURE_STORAGE_KEY", "a2V5")
	s := &scriptedServer{responses: responses}
	b, err := object.Open(t.Context(), url+serve(t, s))
	require.NoError(t, err)
	return b, s
}

// A server that has worked with one release of StreamHouse must accept the requests of the next one.
func TestAzureServiceVersionIsFixed(t *testing.T) {
	versions := make(chan []string, 1)
	b, _ := openScripted(t, azureURL, func(w http.ResponseWriter, r *http.Request) {
		versions <- r.Header.Values("X-Ms-Version")
		azureDeleted(w, r)
	})
	require.NoError(t, calls["delete"](t, b))
	require.Equal(t, []string{"2026-06-06"}, <-versions)
}

func text(body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) }
}

// respond returns a handler with a fixed response. headers holds names and values in turn.
func respond(code int, body string, headers ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		for i := 0; i+1 < len(headers); i += 2 {
			w.Header().Set(headers[i], headers[i+1])
		}
		w.WriteHeader(code)
		_, _ = io.WriteString(w, body)
	}
}

// partial responds with a range of an object.
func partial(contentRange, body string, headers ...string) http.HandlerFunc {
	return respond(http.StatusPartialContent, body, append(headers, "Content-Type", "application/octet-stream", "Content-Range", "bytes "+contentRange)...)
}

// Each service confirms a deletion with one of these responses.
var (
	s3Deleted    = respond(http.StatusNoContent, "", "X-Amz-Request-Id", "1")
	gcsDeleted   = respond(http.StatusNoContent, "", "X-Guploader-Uploadid", "1")
	azureDeleted = respond(http.StatusAccepted, "", "X-Ms-Request-Id", "1")
)

// calls has one call for each method of Bucket.
var calls = map[string]func(*testing.T, object.Bucket) error{
	"put": func(t *testing.T, b object.Bucket) error {
		t.Helper()
		return b.Put(t.Context(), "o", strings.NewReader("123456789"), 9)
	},
	"get": func(t *testing.T, b object.Bucket) error {
		t.Helper()
		_, err := object.RangeReader{Getter: b}.ReadRange(t.Context(), "o", 2, 3)
		return err
	},
	"head": func(t *testing.T, b object.Bucket) error {
		t.Helper()
		_, err := b.Head(t.Context(), "o")
		return err
	},
	"list": func(t *testing.T, b object.Bucket) error {
		t.Helper()
		_, _, err := b.List(t.Context(), "", "")
		return err
	},
	"delete": func(t *testing.T, b object.Bucket) error {
		t.Helper()
		return b.Delete(t.Context(), "o")
	},
}

// requireClass checks that err belongs to the class want and to no other, and that its message fits a log line.
func requireClass(t *testing.T, want, err error) {
	t.Helper()
	require.ErrorIs(t, err, want)
	if want == nil {
		return
	}
	for _, class := range []error{object.ErrExists, object.ErrNotFound, object.ErrDenied, object.ErrThrottled} {
		if class != want { //nolint:errorlint // compares two sentinels
			require.NotErrorIs(t, err, class)
		}
	}
	require.Equal(t, object.MayRetry(want), object.MayRetry(err))
	require.NotContains(t, err.Error(), "\n")
}

// Every service's throttling is reported as such, and the libraries add no attempts to those of WithRetry.
func TestThrottledRequestsAreRetriedByOneLayer(t *testing.T) {
	for url, throttle := range map[string]http.HandlerFunc{
		s3URL: func(w http.ResponseWriter, r *http.Request) {
			s3test.WriteError(w, r, http.StatusServiceUnavailable, "SlowDown")
		},
		gcsURL:   gcsError(http.StatusTooManyRequests, "rateLimitExceeded", "The rate of change requests exceeds the limit."),
		azureURL: azureError(http.StatusServiceUnavailable, "ServerBusy"),
	} {
		for name, call := range calls {
			t.Run(url[:2]+" "+name, func(t *testing.T) {
				b, s := openScripted(t, url, throttle, throttle, throttle, throttle)
				requireClass(t, object.ErrThrottled, call(t, object.WithRetry(b, object.RetryConfig{Tries: 3, MinBackoff: time.Millisecond})))
				require.Len(t, strings.Fields(s.requests()), 3)
			})
		}
	}
}

// Parallel reads each get a connection, and later reads reuse them.
func TestParallelReadsKeepTheirConnections(t *testing.T) {
	const readers = 48
	for _, url := range []string{s3URL, gcsURL, azureURL} {
		t.Run(url[:2], func(t *testing.T) {
			isolate(t)
			t.Setenv("AZURE_STORAGE_KEY", "a2V5")
			var arrived sync.WaitGroup
			var conns atomic.Int32
			srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				arrived.Done()
				arrived.Wait()
				partial("2-4/9", "123")(w, r)
			}))
			srv.Config.ConnState = func(_ net.Conn, s http.ConnState) {
				if s == http.StateNew {
					conns.Add(1)
				}
			}
			srv.Start()
			defer srv.Close()
			b, err := object.Open(t.Context(), url+srv.URL)
			require.NoError(t, err)
			for range 3 {
				arrived.Add(readers)
				errs := make(chan error, readers)
				for range readers {
					go func() { errs <- readToEOF(t, b) }()
				}
				for range readers {
					require.NoError(t, <-errs)
				}
			}
			require.Less(t, int(conns.Load()), 2*readers)
		})
	}
}

func readToEOF(t *testing.T, b object.Bucket) error {
	t.Helper()
	return calls["get"](t, object.WithRetry(b, object.RetryConfig{Tries: 1}))
}

// A truncated download is retried and never returned as a short read, whether or not HTTP notices the truncation.
func TestTruncatedDownloadIsRetried(t *testing.T) {
	for _, url := range []string{s3URL, gcsURL, azureURL} {
		b, s := openScripted(t, url,
			partial("0-9/10", "0123", "Content-Length", "10"),
			partial("0-9/10", "0123"),
			partial("0-9/10", "0123", "Transfer-Encoding", "chunked"),
			partial("0-3/10", "0123"),
			partial("0-9/10", "0123456789"))
		got, err := object.RangeReader{Getter: object.WithRetry(b, object.RetryConfig{MinBackoff: time.Millisecond})}.ReadRange(t.Context(), "o", 0, 64)
		require.NoError(t, err)
		require.Equal(t, "0123456789", string(got))
		require.Len(t, strings.Fields(s.requests()), 5)
	}
}
