package registry

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// The results of a registration.
const (
	resultCreated      = "created"
	resultExisting     = "existing"
	resultIncompatible = "incompatible"
	resultInvalid      = "invalid"
	resultFailed       = "failed"
)

type metrics struct {
	registrations *prometheus.CounterVec
}

func newMetrics(reg prometheus.Registerer, r *Registry) *metrics {
	f := promauto.With(reg)
	gauge := func(name, help string, value func() int) {
		f.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(value()) })
	}
	gauge("streamhouse_schemas", "Number of schema IDs in the schema registry.",
		func() int { return r.local().NumSchemas() })
	gauge("streamhouse_schema_versions", "Number of versions in the schema registry, including soft-deleted ones. The limit is 100,000.",
		func() int { return r.local().NumVersions() })
	gauge("streamhouse_schema_stored_bytes", "Size in bytes of the compressed schemas and the settings in the schema registry. The limit is 64 MiB.",
		func() int { return int(r.local().StoredBytes()) })
	gauge("streamhouse_schema_unsaved_changes", "Number of changes to the schema registry that are not in the object store yet. The limit is 10,000.",
		func() int { return r.local().NumUnsaved() })
	gauge("streamhouse_schema_cache_bytes", "Estimated size in bytes of the parsed schemas that this node has cached.", r.cache.Bytes)
	m := &metrics{registrations: f.NewCounterVec(prometheus.CounterOpts{
		Name: "streamhouse_schema_registrations_total",
		Help: "Total number of requests to register a schema that this node served, by result: created, existing, incompatible, invalid or failed.",
	}, []string{"result"})}
	for _, result := range []string{resultCreated, resultExisting, resultIncompatible, resultInvalid, resultFailed} {
		m.registrations.WithLabelValues(result)
	}
	return m
}

func (m *metrics) countRegistration(created bool, err error) {
	result := resultExisting
	switch code, _ := CodeOf(err); {
	case code == CodeIncompatible:
		result = resultIncompatible
	case code == CodeInvalidSchema, code == CodeTooLarge, code == CodeInvalidRuleSet:
		result = resultInvalid
	case err != nil:
		result = resultFailed
	case created:
		result = resultCreated
	}
	m.registrations.WithLabelValues(result).Inc()
}
