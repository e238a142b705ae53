package balancer

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	imbalance       prometheus.Gauge
	steps, failures *prometheus.CounterVec
}

func newMetrics(reg prometheus.Registerer) *metrics {
	f := promauto.With(reg)
	m := &metrics{
		imbalance: f.NewGauge(prometheus.GaugeOpts{
			Name: "streamhouse_balancer_imbalance_ratio",
			Help: "Load of the busiest node divided by the mean at the balancer's last check, or 0 if this node does not lead the metadata group.",
		}),
		steps: f.NewCounterVec(prometheus.CounterOpts{
			Name: "streamhouse_balancer_steps_total", Help: "Total number of steps that the balancer on this node has attempted.",
		}, []string{"kind"}),
		failures: f.NewCounterVec(prometheus.CounterOpts{
			Name: "streamhouse_balancer_step_failures_total", Help: "Total number of the balancer's steps that failed or were canceled.",
		}, []string{"kind"}),
	}
	for _, kind := range []StepKind{StepLeader, StepPartitions} {
		m.steps.WithLabelValues(string(kind))
		m.failures.WithLabelValues(string(kind))
	}
	return m
}
