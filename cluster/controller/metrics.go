package controller

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	actions        *prometheus.CounterVec
	failures       *prometheus.CounterVec
	trims          prometheus.Counter
	objectsMarked  prometheus.Counter
	objectsDeleted prometheus.Counter
	objectsKept    prometheus.Gauge
	scanRequests   prometheus.Counter
}

var actionKinds = []string{"propose", "membership", "transfer"}

func newMetrics(reg prometheus.Registerer) *metrics {
	f := promauto.With(reg)
	m := &metrics{
		actions: f.NewCounterVec(prometheus.CounterOpts{
			Name: "streamhouse_controller_actions_total",
			Help: "Total number of actions that the controller attempted. Only the metadata leader executes actions.",
		}, []string{"action"}),
		failures: f.NewCounterVec(prometheus.CounterOpts{
			Name: "streamhouse_controller_failures_total",
			Help: "Total number of controller actions that failed. Failed actions are retried.",
		}, []string{"action"}),
		trims: f.NewCounter(prometheus.CounterOpts{
			Name: "streamhouse_retention_trims_total",
			Help: "Total number of times that retention advanced the log start offset of a partition.",
		}),
		objectsMarked: f.NewCounter(prometheus.CounterOpts{
			Name: "streamhouse_janitor_objects_dropped_total",
			Help: "Total number of unreferenced objects that were marked for deletion.",
		}),
		objectsDeleted: f.NewCounter(prometheus.CounterOpts{
			Name: "streamhouse_janitor_objects_deleted_total",
			Help: "Total number of objects that the janitor deleted from the object store.",
		}),
		objectsKept: f.NewGauge(prometheus.GaugeOpts{
			Name: "streamhouse_janitor_objects_kept",
			Help: "Number of objects that the metadata leader's last scan found missing from the metadata but did not delete, because they may hold the only copy of some records.",
		}),
		scanRequests: f.NewCounter(prometheus.CounterOpts{
			Name: "streamhouse_janitor_scan_requests_total",
			Help: "Total number of requests with which the janitor and its audit compared the object store with the metadata.",
		}),
	}
	for _, k := range actionKinds {
		m.actions.WithLabelValues(k)
		m.failures.WithLabelValues(k)
	}
	return m
}

func registerOverdueDeletion(reg prometheus.Registerer, seconds func() float64) {
	promauto.With(reg).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streamhouse_janitor_deletion_overdue_seconds",
		Help: "Time in seconds since the grace period ended for the oldest object that is marked for deletion but not deleted yet. Zero on nodes other than the metadata leader.",
	}, seconds)
}
