package observability

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/histogram"
)

func TestHistogramHasOneAccompanyingMetricInEachFormat(t *testing.T) {
	reg := prometheus.NewRegistry()
	histogram.New(reg, histogram.Opts{Name: "delay", Help: "Help.", Start: 1, Count: 2})
	for _, format := range []expfmt.FormatType{expfmt.TypeTextPlain, expfmt.TypeOpenMetrics, expfmt.TypeProtoDelim} {
		w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", http.NoBody)
		r.Header.Set("Accept", string(expfmt.NewFormat(format)))
		MetricsHandler(reg, slog.New(slog.DiscardHandler)).ServeHTTP(w, r)
		present, absent := "delay_squares_total", "delay_native"
		if format == expfmt.TypeProtoDelim {
			present, absent = absent, present
		}
		require.Contains(t, w.Body.String(), present)
		require.NotContains(t, w.Body.String(), absent)
	}
}

// Scrapes beyond the concurrency limit wait for a slot, and are rejected if none becomes free in time.
func TestScrapeLimiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		active, maxActive := 0, 0
		addActive := func(delta int) {
			mu.Lock()
			defer mu.Unlock()
			active += delta
			maxActive = max(maxActive, active)
		}
		h := newScrapeLimiter(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			addActive(1)
			defer addActive(-1)
			<-time.After(2 * time.Second) // a slow response or a slow client
			w.WriteHeader(http.StatusOK)
		}), 3, 3*time.Second)
		codes := make(chan int, 20)
		for range cap(codes) {
			go func() { // the loop below waits for this goroutine
				w := httptest.NewRecorder()
				h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", http.NoBody))
				codes <- w.Code
			}()
		}
		count := make(map[int]int)
		for range cap(codes) {
			count[<-codes]++
		}
		require.Equal(t, map[int]int{http.StatusOK: 6, http.StatusServiceUnavailable: 14}, count)
		require.Equal(t, 3, maxActive)
		require.Empty(t, h.slots)
	})
}
