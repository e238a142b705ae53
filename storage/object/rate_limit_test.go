package object_test

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/object"
)

// Uploads share the rate, send without long pauses, and do not count their waits as the store's latency. An upload
// outside the limit, such as a metadata backup, passes them.
func TestRateLimit(t *testing.T) {
	const uploads, rate, sizeBytes = 4, 10_000, 100_000
	directory, _ := newDirectory(t)
	s3 := object.NewS3InProcess(func(r *http.Request) (*http.Response, error) {
		w := httptest.NewRecorder()
		_, err := io.Copy(io.Discard, r.Body)
		stored(w, r)
		return w.Result(), err
	})
	for name, b := range map[string]object.Bucket{"directory": directory, "s3": s3} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				// A directory's first upload removes old temporary files. On the bubble's clock, those of the others look old.
				require.NoError(t, b.Put(t.Context(), "first", strings.NewReader("x"), 1))
				reg := prometheus.NewRegistry()
				b := object.WithRetry(object.WithMetrics(b, object.NewMetrics(reg)), object.RetryConfig{Tries: 1, IdleTimeout: time.Second})
				limit, start := object.NewRateLimit(rate), time.Now()
				var wg sync.WaitGroup
				for i := range uploads {
					wg.Go(func() {
						ctx, waited := limit.Apply(t.Context())
						err := b.Put(ctx, strings.Repeat("o", i+1), bytes.NewReader(make([]byte, sizeBytes)), sizeBytes)
						assert.Equal(t, time.Since(start), waited())
						assert.NoError(t, err)
					})
				}
				synctest.Wait()
				require.NoError(t, b.Put(t.Context(), "backup", bytes.NewReader(make([]byte, sizeBytes)), sizeBytes))
				require.Zero(t, time.Since(start))
				wg.Wait()
				require.InDelta(t, uploads*sizeBytes/rate, time.Since(start).Seconds(), 0.2)

				families, err := reg.Gather()
				require.NoError(t, err)
				var attempts uint64
				for _, f := range families {
					if f.GetName() != "streamhouse_s3_latency_seconds" {
						continue
					}
					for _, m := range f.GetMetric() {
						attempts += m.GetHistogram().GetSampleCount()
						require.Zero(t, m.GetHistogram().GetSampleSum())
					}
				}
				require.EqualValues(t, uploads+1, attempts)
			})
		})
	}
}

// The other clients also pass the limit on to their transport, where a canceled upload stops waiting.
func TestRateLimitAppliesToEveryService(t *testing.T) {
	for _, url := range []string{gcsURL, azureURL} {
		t.Run(url[:2], func(t *testing.T) {
			isolate(t)
			t.Setenv("AZURE_STORAGE_KEY", "a2V5")
			t.Setenv("GCE_METADATA_HOST", strings.TrimPrefix(serve(t, text(`{"access_token": "t0ken", "expires_in": 3600}`)), "http://"))
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			endpoint, trust := serveTLS(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				_, _ = io.CopyN(io.Discard, r.Body, 20_000)
				cancel()
				_, _ = io.Copy(io.Discard, r.Body)
			}))
			b, err := object.Open(ctx, url+endpoint, trust)
			require.NoError(t, err)
			ctx, waited := object.NewRateLimit(50_000).Apply(ctx)
			require.Error(t, b.Put(ctx, "o", bytes.NewReader(make([]byte, 1<<20)), 1<<20))
			require.Positive(t, waited())
		})
	}
}
