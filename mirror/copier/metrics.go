package copier

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	bytes, records, errors *prometheus.CounterVec
	memory                 prometheus.Gauge
}

func newMetrics(reg prometheus.Registerer) *metrics {
	f, labels := promauto.With(reg), []string{"mirror"}
	return &metrics{
		bytes: f.NewCounterVec(prometheus.CounterOpts{
			Name: "streamhouse_mirror_copied_bytes_total", Help: "Bytes of batches that this node has copied and committed to the manifest.",
		}, labels),
		records: f.NewCounterVec(prometheus.CounterOpts{
			Name: "streamhouse_mirror_copied_records_total", Help: "Records that this node has copied and committed to the manifest, without markers.",
		}, labels),
		errors: f.NewCounterVec(prometheus.CounterOpts{
			Name: "streamhouse_mirror_copy_errors_total", Help: "Fetches, checks and uploads of a mirror that failed and are retried.",
		}, labels),
		memory: f.NewGauge(prometheus.GaugeOpts{
			Name: "streamhouse_mirror_memory_bytes", Help: "Memory that is reserved for the batches that mirrors are fetching or uploading.",
		}),
	}
}

func (m *metrics) remove(mirror string) {
	for _, v := range []*prometheus.CounterVec{m.bytes, m.records, m.errors} {
		v.DeleteLabelValues(mirror)
	}
}
