package httpapi

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// metrics describe the API's requests. The operation label is a route's id, and never contains anything from a request.
type metrics struct {
	requests *prometheus.CounterVec
	duration *prometheus.HistogramVec
	streams  prometheus.Gauge
}

// newMetrics creates the metrics and registers them with reg, which may be nil.
func newMetrics(reg prometheus.Registerer) metrics {
	f := promauto.With(reg)
	return metrics{
		requests: f.NewCounterVec(prometheus.CounterOpts{
			Name: "streamhouse_http_requests_total", Help: "Total number of completed requests to the HTTP API, by operation and status code.",
		}, []string{"operation", "code"}),
		duration: f.NewHistogramVec(prometheus.HistogramOpts{
			Name: "streamhouse_http_request_duration_seconds", Help: "Duration of requests to the HTTP API, other than streams, in seconds.",
			Buckets: prometheus.ExponentialBuckets(0.001, 4, 8),
		}, []string{"operation"}),
		streams: f.NewGauge(prometheus.GaugeOpts{
			Name: "streamhouse_http_streams_active", Help: "Number of open streams of server-sent events, such as tails and searches.",
		}),
	}
}
