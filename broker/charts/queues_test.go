package charts

import (
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/stretchr/testify/require"
)

func TestQueueRecordsAreSummedOverTheNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		for _, n := range c.nodes() {
			records := promauto.With(n.cfg.Registry).NewGaugeVec(prometheus.GaugeOpts{Name: "streamhouse_queue_records", Help: "Records."}, []string{"queue", "state"})
			records.WithLabelValues("mailer", "ready").Set(10)
			records.WithLabelValues("mailer", "locked").Set(1)
			records.WithLabelValues("mailer", "blocked").Set(0)
			records.WithLabelValues("mailer", "dead").Set(0)
			records.WithLabelValues("secret", "ready").Set(100)
		}
		c.run(3, func() {})
		require.Equal(t, last{"mailer": 33, "secret": 300}, c.latest("consumer", "queue-lag", Request{}))
		require.Equal(t, last{"ready": 330, "locked": 3, "blocked": 0, "dead": 0}, c.latest("consumer", "queue-records", Request{}))
		require.Equal(t, last{"ready": 30, "locked": 3, "blocked": 0, "dead": 0}, c.latest("consumer", "queue-records", Request{Group: "mailer"}))
		restricted := Request{Visible: func(_, group string) bool { return group != "secret" }}
		require.Equal(t, last{"mailer": 33, other: 300}, c.latest("consumer", "queue-lag", restricted))
	})
}
