package history

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// The reasons for which entries are unsealed.
const (
	forTrim       = "trim"
	forRelease    = "release"
	forPurge      = "purge"
	forCompaction = "compaction"
)

type metrics struct {
	sealed   prometheus.Counter
	unsealed *prometheus.CounterVec
	errors   prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) *metrics {
	f := promauto.With(reg)
	m := &metrics{
		sealed: f.NewCounter(prometheus.CounterOpts{
			Name: "streamhouse_history_sealed_segments_total",
			Help: "Total number of entries of the manifest that this node moved from memory into pages, as the metadata leader.",
		}),
		unsealed: f.NewCounterVec(prometheus.CounterOpts{
			Name: "streamhouse_history_unsealed_segments_total",
			Help: "Total number of entries of the manifest that this node took out of pages, as the metadata leader.",
		}, []string{"reason"}),
		errors: f.NewCounter(prometheus.CounterOpts{
			Name: "streamhouse_history_errors_total",
			Help: "Total number of failures to seal or unseal entries of the manifest. The work is retried.",
		}),
	}
	for _, why := range []string{forTrim, forRelease, forPurge, forCompaction} {
		m.unsealed.WithLabelValues(why)
	}
	return m
}
