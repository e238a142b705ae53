package transport

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

func newCorruptRequests(reg prometheus.Registerer) prometheus.Counter {
	return promauto.With(reg).NewCounter(prometheus.CounterOpts{
		Name: "streamhouse_raft_corrupt_requests_total",
		Help: "Total number of Raft requests that this node rejected because of a wrong checksum or an invalid encoding.",
	})
}
