package upload

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	bytes, connectionWait, rateWait prometheus.Counter
}

func newMetrics(reg prometheus.Registerer, s *Scheduler, bytesPerSecond int64) *metrics {
	f := promauto.With(reg)
	f.NewGauge(prometheus.GaugeOpts{
		Name: "streamhouse_upload_limit_bytes_per_second", Help: "The value of --upload-bytes-per-second, which is 0 if there is no limit.",
	}).Set(float64(bytesPerSecond))
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streamhouse_background_yielding",
		Help: "Whether this node holds back background work because of slow commits or a recent outage of the object store (1) or not (0).",
	}, func() float64 {
		if s.Yielding() {
			return 1
		}
		return 0
	})
	wait := f.NewCounterVec(prometheus.CounterOpts{
		Name: "streamhouse_upload_wait_seconds_total",
		Help: "Time for which the uploads of shards, merges and mirrors have waited for a connection or for the rate limit, in seconds.",
	}, []string{"reason"})
	return &metrics{
		bytes: f.NewCounter(prometheus.CounterOpts{
			Name: "streamhouse_upload_bytes_total", Help: "Size of the objects that shards, merges and mirrors have uploaded, in bytes.",
		}),
		connectionWait: wait.WithLabelValues("connection"), rateWait: wait.WithLabelValues("rate_limit"),
	}
}
