package scrub

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	bytes     *prometheus.CounterVec
	corrupt   *prometheus.CounterVec
	objects   prometheus.Gauge
	rewritten prometheus.Counter
	compared  prometheus.Counter
	diverged  prometheus.Gauge
	rounds    prometheus.Counter
	progress  prometheus.Gauge
	lost      *prometheus.GaugeVec
}

func newMetrics(reg prometheus.Registerer) *metrics {
	f := promauto.With(reg)
	m := &metrics{
		bytes: f.NewCounterVec(prometheus.CounterOpts{
			Name: "streamhouse_scrub_bytes_total",
			Help: "Total size of the logs and objects that the scrubber has read and verified, in bytes.",
		}, []string{"kind"}),
		corrupt: f.NewCounterVec(prometheus.CounterOpts{
			Name: "streamhouse_scrub_damaged_total",
			Help: "Total number of times that the scrubber found a corrupt replica or object.",
		}, []string{"kind"}),
		objects: f.NewGauge(prometheus.GaugeOpts{
			Name: "streamhouse_scrub_damaged_objects",
			Help: "Number of corrupt or missing objects and pages that this node has found and that were not repaired at the last check. The value survives a restart.",
		}),
		rewritten: f.NewCounter(prometheus.CounterOpts{
			Name: "streamhouse_scrub_rewritten_objects_total",
			Help: "Total number of times that this node rebuilt segments of a corrupt object from its log.",
		}),
		compared: f.NewCounter(prometheus.CounterOpts{
			Name: "streamhouse_scrub_compared_entries_total",
			Help: "Total number of log entries on this node that were compared with at least one other replica.",
		}),
		diverged: f.NewGauge(prometheus.GaugeOpts{
			Name: "streamhouse_scrub_diverged_replicas",
			Help: "Number of replicas on this node whose log differed from other replicas at the last comparison.",
		}),
		rounds: f.NewCounter(prometheus.CounterOpts{
			Name: "streamhouse_scrub_rounds_total",
			Help: "Total number of completed scrub rounds. A round reads all data that this node is responsible for, except for sealed objects.",
		}),
		progress: f.NewGauge(prometheus.GaugeOpts{
			Name: "streamhouse_scrub_sealed_progress_ratio",
			Help: "Fraction of the sealed segments of the partitions that this node leads that the scrubber's current pass has checked. It is 0 while unknown.",
		}),
		lost: f.NewGaugeVec(prometheus.GaugeOpts{
			Name: "streamhouse_history_lost_segments",
			Help: "Number of segments that cannot be read because both copies of their page are corrupt or missing. A node reports at most 100 ranges.",
		}, []string{"topic", "partition", "offsets", "page"}),
	}
	for _, kind := range []string{"log", "object"} {
		m.bytes.WithLabelValues(kind)
		m.corrupt.WithLabelValues(kind)
	}
	return m
}
