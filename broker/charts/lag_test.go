package charts

import (
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/stretchr/testify/require"
)

func TestLagOfAGroupIsUnknownWhileAPartitionHasNoCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		gauge := func(name string) *prometheus.GaugeVec {
			opts := prometheus.GaugeOpts{Name: name, Help: "A test metric."}
			return promauto.With(c.n1.cfg.Registry).NewGaugeVec(opts, []string{"topic", "consumer_group"})
		}
		lag, uncommitted := gauge("streamhouse_consumer_lag"), gauge(withoutCommit)
		lag.WithLabelValues("orders", "billing").Set(3)
		lag.WithLabelValues("orders", "tailer").Set(1)
		uncommitted.WithLabelValues("orders", "tailer").Set(1)
		c.run(1, func() {})
		require.Equal(t, last{"orders / billing": 3}, c.latest("overview", "consumer-lag", Request{}))
		c.run(1, uncommitted.Reset)
		require.Equal(t, last{"orders / billing": 3, "orders / tailer": 1}, c.latest("overview", "consumer-lag", Request{}))
	})
}
