package broker

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/streamhouse/streamhouse/broker/registry"
)

// validationCounters counts the results of schema validation. A topic has series from its creation with validation,
// or from its first validated record, until it is deleted. Metrics.mu guards byTopic.
type validationCounters struct {
	vec     *prometheus.CounterVec
	byTopic map[string][]prometheus.Counter // indexed by registry.Result
}

func newValidationCounters(f promauto.Factory) validationCounters {
	c := validationCounters{byTopic: make(map[string][]prometheus.Counter), vec: f.NewCounterVec(prometheus.CounterOpts{
		Name: "streamhouse_schema_validations_total",
		Help: "Total number of records that this node received for topics with schema validation, by result.",
	}, []string{"topic", "result"})}
	c.add("")
	return c
}

func (c validationCounters) add(topic string) {
	if c.byTopic[topic] != nil {
		return
	}
	for result := range registry.NumResults {
		c.byTopic[topic] = append(c.byTopic[topic], c.vec.WithLabelValues(topic, result.String()))
	}
}

func (c validationCounters) remove(topic string) {
	for result := range c.byTopic[topic] {
		c.vec.DeleteLabelValues(topic, registry.Result(result).String()) //nolint:gosec // below NumResults
	}
	delete(c.byTopic, topic)
}

// countValidated counts the records of a batch under a label that addTopic has returned.
func (m *Metrics) countValidated(topic string, counts registry.Counts) {
	m.mu.RLock()
	counters := m.validations.byTopic[topic]
	m.mu.RUnlock()
	if counters == nil {
		m.mu.Lock()
		if m.topics[topic] == nil { // The topic has been deleted.
			topic = ""
		}
		m.validations.add(topic)
		counters = m.validations.byTopic[topic]
		m.mu.Unlock()
	}
	for result, counter := range counters {
		if counts[result] > 0 {
			counter.Add(float64(counts[result]))
		}
	}
}
