package kafka

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/streamhouse/streamhouse/broker/inflight"
)

// fetchMetrics describe the fetch responses that consumers have yet to read.
type fetchMetrics struct {
	stalled     prometheus.Gauge
	evicted     prometheus.Counter
	rereadBytes prometheus.Counter
	timedOut    prometheus.Counter
	unavailable prometheus.Counter
}

// newFetchMetrics creates the metrics and registers them with reg, which may be nil.
func newFetchMetrics(reg prometheus.Registerer, responses *inflight.Limiter) fetchMetrics {
	f := promauto.With(reg)
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streamhouse_kafka_fetch_memory_bytes", Help: "Memory reserved for the records of Kafka fetch responses, in bytes. Limited by --max-inflight-bytes.",
	}, func() float64 { return float64(responses.Bytes()) })
	aborted := f.NewCounterVec(prometheus.CounterOpts{
		Name: "streamhouse_kafka_fetch_aborted_total", Help: "Total number of Kafka connections closed in the middle of a fetch response, by reason.",
	}, []string{"reason"})
	return fetchMetrics{
		stalled: f.NewGauge(prometheus.GaugeOpts{
			Name: "streamhouse_kafka_fetch_stalled_connections", Help: "Number of Kafka connections with a fetch response that is waiting for the consumer to read it.",
		}),
		evicted: f.NewCounter(prometheus.CounterOpts{
			Name: "streamhouse_kafka_fetch_evicted_total", Help: "Total number of Kafka fetch responses whose unsent records were evicted from memory.",
		}),
		rereadBytes: f.NewCounter(prometheus.CounterOpts{
			Name: "streamhouse_kafka_fetch_reread_bytes_total", Help: "Total bytes of evicted records that were read again.",
		}),
		timedOut: aborted.WithLabelValues("timeout"), unavailable: aborted.WithLabelValues("unavailable"),
	}
}

// registerShareSessionGauge registers the number of share sessions with reg, which may be nil.
func registerShareSessionGauge(reg prometheus.Registerer, sessions *shareSessions) {
	promauto.With(reg).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streamhouse_kafka_share_sessions", Help: "Number of share sessions that Kafka consumers of queues have open on this node.",
	}, func() float64 { return float64(sessions.count()) })
}

// forwardMetrics count the group requests that this node has forwarded to a new coordinator.
type forwardMetrics struct {
	// succeeded counts the requests that a coordinator served, even if the response carries an error code.
	succeeded prometheus.Counter
	failed    prometheus.Counter
}

// newForwardMetrics creates the metrics and registers them with reg, which may be nil.
func newForwardMetrics(reg prometheus.Registerer) forwardMetrics {
	requests := promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
		Name: "streamhouse_kafka_forwarded_requests_total",
		Help: "Total number of Kafka group requests that this node forwarded to the group's new coordinator, by result.",
	}, []string{"result"})
	return forwardMetrics{succeeded: requests.WithLabelValues("ok"), failed: requests.WithLabelValues("failed")}
}

// newStaleConnectionCounter creates the metric of the connection rule and registers it with reg, which may be nil.
func newStaleConnectionCounter(reg prometheus.Registerer) prometheus.Counter {
	return promauto.With(reg).NewCounter(prometheus.CounterOpts{
		Name: "streamhouse_transaction_connections_closed_total",
		Help: "Total number of Kafka connections closed because a transactional request may have been delayed on an abandoned connection.",
	})
}

// newLookupConnectionCounter creates the metric of failedLookups and registers it with reg, which may be nil.
func newLookupConnectionCounter(reg prometheus.Registerer) prometheus.Counter {
	return promauto.With(reg).NewCounter(prometheus.CounterOpts{
		Name: "streamhouse_kafka_lookup_connections_closed_total",
		Help: "Total number of Kafka connections closed so that the client looks for a coordinator or a leader again.",
	})
}

// newLeaderlessCounter creates the metric of Metadata responses without a leader and registers it with reg, which may be nil.
func newLeaderlessCounter(reg prometheus.Registerer) prometheus.Counter {
	return promauto.With(reg).NewCounter(prometheus.CounterOpts{
		Name: "streamhouse_kafka_leaderless_responses_total",
		Help: "Total number of Kafka Metadata responses in which a partition had no leader.",
	})
}

func registerDecodedGauge(reg prometheus.Registerer, decoded *inflight.Limiter) {
	promauto.With(reg).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streamhouse_kafka_decoded_bytes", Help: "Memory reserved for decoded Kafka requests and their results, in bytes.",
	}, func() float64 { return float64(decoded.Bytes()) })
}
