package vitals

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/streamhouse/streamhouse/internal/fitness"
)

type metrics struct {
	throttled prometheus.Counter
}

// registerMetrics exports the state that the node announces, so that the alerts agree with the status.
func registerMetrics(m *Monitor) *metrics {
	cfg := &m.cfg
	f := promauto.With(cfg.Registerer)
	state := func() fitness.State { return cfg.Gossip.Fitness(cfg.NodeID) }
	for _, cause := range (fitness.AllCauses &^ fitness.Events).List() {
		f.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "streamhouse_node_unfit", Help: "Whether the node is unfit to lead for this cause (1) or not (0).",
			ConstLabels: prometheus.Labels{"cause": cause.String()},
		}, func() float64 { return oneIf(state().Faults.Has(cause)) })
	}
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streamhouse_node_recovering", Help: "Whether the node gets no leaderships, or one at a time, after a fault (1) or not (0).",
	}, func() float64 { return oneIf(state().Phase != fitness.Trusted) })
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streamhouse_node_relapses", Help: "Number of times in a row that the node has failed again soon after a recovery.",
	}, func() float64 { return float64(state().Relapses) })
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streamhouse_node_cordoned", Help: "Whether an operator keeps leaders off the node (1) or not (0).",
	}, func() float64 { return oneIf(cfg.Cordoned()) })
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streamhouse_raft_groups_stalled", Help: "Number of Raft groups that the node leads and that make no progress although they have work.",
	}, func() (stalled float64) {
		for _, r := range cfg.Replicas() {
			stalled += oneIf(r.Stalled())
		}
		return stalled
	})
	for _, r := range resources {
		f.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "streamhouse_node_busy", Help: "Whether the node's own work saturates this resource (1) or not (0).",
			ConstLabels: prometheus.Labels{"resource": r.name},
		}, func() float64 { return oneIf(m.busy(m.recentLoad()).Has(r.cause)) })
	}
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streamhouse_cpu_limit_cores", Help: "CPU limit of the node's container, in cores. It is 0 if there is none.",
	}, func() float64 { return m.recentLoad().cpuLimit })
	return &metrics{throttled: f.NewCounter(prometheus.CounterOpts{
		Name: "streamhouse_cpu_throttled_seconds_total", Help: "Total time for which the CPU limit of its container has stopped the node.",
	})}
}

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}
