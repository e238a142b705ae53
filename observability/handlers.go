package observability

import (
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"

	"github.com/streamhouse/streamhouse/internal/histogram"
)

// Limits of the metrics handler. A scrape response can be several megabytes, so at most maxScrapes responses are in
// memory at a time. Further requests wait for up to scrapeQueueTimeout and are then rejected.
//
// A scrape that exceeds gatherTimeout fails and releases its slot, but gathering continues in the background. promhttp
// counts these stuck scrapes too, and rejects new ones immediately once there are maxScrapes of them.
const (
	maxScrapes         = 8
	gatherTimeout      = 10 * time.Second
	scrapeQueueTimeout = 5 * time.Second
	scrapeTimeout      = 15 * time.Second
)

// MetricsHandler returns a handler that serves the gatherer's metrics and limits the number of concurrent scrapes.
//
// Only the protobuf format can carry native histograms. The text formats have the sums of squares in their place, so
// each histogram has one accompanying series in either format.
func MetricsHandler(gatherer prometheus.Gatherer, logger *slog.Logger) http.Handler {
	without := func(suffix string) http.Handler {
		return promhttp.HandlerFor(prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
			families, err := gatherer.Gather()
			return slices.DeleteFunc(families, func(f *dto.MetricFamily) bool { return strings.HasSuffix(f.GetName(), suffix) }), err
		}), promhttp.HandlerOpts{
			ErrorLog:            slog.NewLogLogger(logger.Handler(), slog.LevelError),
			ErrorHandling:       promhttp.ContinueOnError,
			MaxRequestsInFlight: maxScrapes,
			Timeout:             gatherTimeout,
			EnableOpenMetrics:   true,
		})
	}
	text, protobuf := without(histogram.NativeSuffix), without(histogram.SquaresSuffix)
	return newScrapeLimiter(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if expfmt.NegotiateAccept(r.Header, expfmt.DefaultOpenMetricsAcceptedFormats()...).FormatType() == expfmt.TypeProtoDelim {
			protobuf.ServeHTTP(w, r)
			return
		}
		text.ServeHTTP(w, r)
	}), maxScrapes, scrapeQueueTimeout)
}

// WithWriteDeadline disconnects a client that does not read its response within timeout.
func WithWriteDeadline(next http.Handler, timeout time.Duration) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(timeout)) // test recorders do not support deadlines
		next.ServeHTTP(w, r)
	})
}

// scrapeLimiter limits the number of concurrent requests. A request holds its slot until the response is written.
// Waiting requests hold only their connection.
type scrapeLimiter struct {
	next         http.Handler
	slots        chan struct{}
	queueTimeout time.Duration
}

func newScrapeLimiter(next http.Handler, limit int, queueTimeout time.Duration) *scrapeLimiter {
	return &scrapeLimiter{next: WithWriteDeadline(next, scrapeTimeout), slots: make(chan struct{}, limit), queueTimeout: queueTimeout}
}

// ServeHTTP implements http.Handler.
func (l *scrapeLimiter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	timer := time.NewTimer(l.queueTimeout)
	defer timer.Stop()
	select {
	case l.slots <- struct{}{}:
	case <-timer.C:
		w.Header().Set("Retry-After", "1")
		http.Error(w, "too many concurrent scrapes", http.StatusServiceUnavailable)
		return
	case <-r.Context().Done():
		return
	}
	defer func() { <-l.slots }()
	l.next.ServeHTTP(w, r)
}
