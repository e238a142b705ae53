// Package s3test provides an S3 server for tests. It serves one in-memory bucket on the loopback interface, follows the
// S3 documentation, and can inject faults.
package s3test

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const bucketName = "bucket"

// Server is an S3 server with one bucket. It is safe for concurrent use.
type Server struct {
	// Addr is the listen address.
	Addr   string
	scheme string

	mu       sync.Mutex
	objects  map[string]storedObject
	fault    Fault
	pageSize int
	requests []string
}

type storedObject struct {
	data    []byte
	modTime time.Time
}

// Fault can intercept a request before the server handles it, and reports whether it did. It must be safe for
// concurrent use.
type Fault func(w http.ResponseWriter, r *http.Request) (handled bool)

// Start starts an HTTP server and calls SetCredentials.
func Start(t *testing.T) *Server {
	t.Helper()
	return start(t, func(srv *httptest.Server) string {
		srv.Start()
		return "http"
	})
}

// StartTLS is like Start, but offers HTTP/2 over TLS with a certificate that the AWS SDK trusts.
func StartTLS(t *testing.T) *Server {
	t.Helper()
	return start(t, func(srv *httptest.Server) string {
		srv.EnableHTTP2 = true
		srv.StartTLS()
		caFile := filepath.Join(t.TempDir(), "ca.pem")
		block := &pem.Block{Type: "CERTIFICATE", Bytes: srv.Certificate().Raw}
		require.NoError(t, os.WriteFile(caFile, pem.EncodeToMemory(block), 0o600))
		t.Setenv("AWS_CA_BUNDLE", caFile)
		return "https"
	})
}

func start(t *testing.T, listen func(*httptest.Server) (scheme string)) *Server {
	t.Helper()
	SetCredentials(t)
	s := &Server{objects: make(map[string]storedObject), pageSize: 1000}
	srv := httptest.NewUnstartedServer(s)
	s.scheme = listen(srv)
	s.Addr = srv.Listener.Addr().String()
	t.Cleanup(srv.Close)
	t.Cleanup(srv.CloseClientConnections)
	return s
}

// credentials gives the AWS SDK fixed credentials and disables its other credential sources.
var credentials = map[string]string{
	"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_EC2_METADATA_DISABLED": "true",
	"AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull, "AWS_PROFILE": "", "AWS_SESSION_TOKEN": "",
}

// SetProcessCredentials is SetCredentials for TestMain, because a parallel test cannot change the environment.
func SetProcessCredentials() {
	for name, value := range credentials {
		_ = os.Setenv(name, value) // It fails only for an invalid name.
	}
}

// SetCredentials gives the AWS SDK fixed credentials and disables its other credential sources. A parallel test can
// call it only after SetProcessCredentials.
func SetCredentials(t *testing.T) {
	t.Helper()
	for name, value := range credentials {
		if current, ok := os.LookupEnv(name); !ok || current != value {
			t.Setenv(name, value)
		}
	}
}

// URL returns the object store URL for a prefix in the bucket.
func (s *Server) URL(prefix string) string { return s.URLAt(s.Addr, prefix) }

// URLAt is like URL, for a server that is reached through another address.
func (s *Server) URLAt(addr, prefix string) string {
	q := url.Values{"region": {"eu-west-1"}, "path_style": {"true"}, "endpoint": {s.scheme + "://" + addr}}
	return (&url.URL{Scheme: "s3", Host: bucketName, Path: prefix, RawQuery: q.Encode()}).String()
}

// SetFault sets the fault for subsequent requests. nil restores normal behavior.
func (s *Server) SetFault(f Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = f
}

// SetPageSize sets the maximum number of objects in one page of a listing.
func (s *Server) SetPageSize(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pageSize = n
}

// Requests returns the method and path of every request so far.
func (s *Server) Requests() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]string(nil), s.requests...)
}
