package changes

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/streamhouse/streamhouse/fsm"
)

var (
	resultLabels = map[fsm.MoveState]string{fsm.MoveFinished: "finished", fsm.MoveCanceled: "canceled"}
	causeLabels  = map[fsm.MoveCause]string{fsm.MoveByOperator: "operator", fsm.MoveByBalancer: "balancer", fsm.MoveByDrain: "drain"}
)

// Metrics counts the moves that RecordMetadata sees. Every node counts all moves of the cluster.
type Metrics struct {
	moves    *prometheus.CounterVec
	duration prometheus.Histogram
}

// NewMetrics registers the metrics. reg may be nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	f := promauto.With(reg)
	m := &Metrics{
		moves: f.NewCounterVec(prometheus.CounterOpts{
			Name: "streamhouse_moves_total",
			Help: "Total number of moves between shards that this node has seen end. Every node counts all moves of the cluster.",
		}, []string{"result", "cause"}),
		duration: f.NewHistogram(prometheus.HistogramOpts{
			Name:    "streamhouse_move_duration_seconds",
			Help:    "Time from the start of a move until it finished, in seconds. Producers pause only for the last part of it.",
			Buckets: []float64{.025, .05, .1, .25, .5, 1, 2.5, 10, 30, 60},
		}),
	}
	for _, result := range resultLabels {
		for _, cause := range causeLabels {
			m.moves.WithLabelValues(result, cause)
		}
	}
	return m
}

func (m *Metrics) countMove(mv *fsm.Move) {
	m.moves.WithLabelValues(resultLabels[mv.State], causeLabels[mv.Cause]).Inc()
	if mv.State == fsm.MoveFinished {
		m.duration.Observe(float64(max(mv.ClosedMs-mv.StartedMs, 0)) / 1000) // The times come from two nodes' clocks.
	}
}
