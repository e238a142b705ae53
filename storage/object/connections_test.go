package object_test

import (
	"encoding/pem"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/object"
)

// Each parallel upload gets its own connection from a server that offers HTTP/2, and later uploads reuse them. The
// response with which the service throttles reduces their number.
func TestParallelUploadsUseOwnConnections(t *testing.T) {
	const uploads, rounds = 8, 3
	for url, throttle := range map[string]http.HandlerFunc{
		s3URL:    respond(503, "<Error><Code>SlowDown</Code></Error>", "X-Amz-Request-Id", "1"),
		gcsURL:   respond(429, `{"error": {"code": 429, "message": "m", "errors": [{"reason": "rateLimitExceeded"}]}}`, "X-Guploader-Uploadid", "1"),
		azureURL: respond(503, "", "X-Ms-Request-Id", "1", "X-Ms-Error-Code", "ServerBusy"),
	} {
		t.Run(url[:2], func(t *testing.T) {
			isolate(t)
			t.Setenv("AZURE_STORAGE_KEY", "a2V5")
			t.Setenv("GCE_METADATA_HOST", strings.TrimPrefix(serve(t, text(`{"access_token": "t0ken", "expires_in": 3600}`)), "http://"))
			arrived, proceed := make(chan string), make(chan struct{})
			srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				assert.Equal(t, 1, r.ProtoMajor)
				arrived <- r.RemoteAddr
				<-proceed
				throttle(w, r)
			}))
			srv.EnableHTTP2 = true
			srv.StartTLS()
			defer srv.Close()
			caFile := filepath.Join(t.TempDir(), "ca.pem")
			require.NoError(t, os.WriteFile(caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: srv.Certificate().Raw}), 0o600))
			t.Setenv("AWS_CA_BUNDLE", caFile)
			b, err := object.Open(t.Context(), url+srv.URL, object.WithTLS(srv.Client().Transport.(*http.Transport).TLSClientConfig))
			require.NoError(t, err)

			monitor, addrs := object.NewMonitor(slog.New(slog.DiscardHandler), nil), make(map[string]bool)
			for range rounds {
				var wg sync.WaitGroup
				for range uploads {
					wg.Go(func() { assert.ErrorIs(t, calls["put"](t, object.WithMonitor(b, monitor)), object.ErrThrottled) })
					addrs[<-arrived] = true
				}
				for range uploads {
					proceed <- struct{}{}
				}
				wg.Wait()
			}
			require.GreaterOrEqual(t, len(addrs), uploads)
			require.LessOrEqual(t, len(addrs), 2*uploads) // On a slow machine, net/http may give up some connections.
			require.Less(t, monitor.Connections(), uploads)
		})
	}
}
