package broker

import (
	"maps"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/streamhouse/streamhouse/internal/sampling"
)

// errorCounters counts errors by topic, error type and optionally consumer group. Every topic exports all error types
// from the start, so that rate() sees the first error. Almost all of these series stay at 0, and a CounterVec would
// spend several kilobytes per topic on them. errorCounters therefore allocates a counter only on first use. It is safe
// for concurrent use.
type errorCounters struct {
	desc    *prometheus.Desc
	field   sampling.Field
	types   []string
	byGroup bool
	vec     *prometheus.CounterVec // creates the counters; not registered itself

	mu sync.Mutex
	// used holds the allocated counters by topic and group, and then by error type. The inner maps are replaced, never
	// modified.
	used map[topicGroup]map[string]prometheus.Counter // guarded by mu
}

var (
	_ prometheus.Collector = (*errorCounters)(nil)
	_ sampling.Source      = (*errorCounters)(nil)
)

// newErrorCounters creates the counters and registers them unless reg is nil. The labels must be in this order: topic,
// consumer group (optional), error type.
func newErrorCounters(reg prometheus.Registerer, field sampling.Field, opts prometheus.CounterOpts, labels, types []string) *errorCounters {
	c := &errorCounters{
		desc: prometheus.NewDesc(opts.Name, opts.Help, labels, nil), field: field, types: types, byGroup: slices.Contains(labels, "consumer_group"),
		vec: prometheus.NewCounterVec(opts, labels), used: make(map[topicGroup]map[string]prometheus.Counter),
	}
	if reg != nil {
		reg.MustRegister(c)
	}
	return c
}

// add starts exporting all error types for a topic and group.
func (c *errorCounters) add(pair topicGroup) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := c.used[pair]; !ok {
		c.used[pair] = nil
	}
}

func (c *errorCounters) remove(pair topicGroup) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for errType := range c.used[pair] {
		c.vec.DeleteLabelValues(c.labels(pair, errType)...)
	}
	delete(c.used, pair)
}

// WithLabelValues returns one counter, like CounterVec.WithLabelValues.
func (c *errorCounters) WithLabelValues(values ...string) prometheus.Counter {
	pair, errType := topicGroup{topic: values[0]}, values[len(values)-1]
	if c.byGroup {
		pair.group = values[1]
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.used[pair][errType] == nil {
		counters := map[string]prometheus.Counter{errType: c.vec.WithLabelValues(values...)}
		maps.Copy(counters, c.used[pair])
		c.used[pair] = counters
	}
	return c.used[pair][errType]
}

func (c *errorCounters) labels(pair topicGroup, errType string) []string {
	if c.byGroup {
		return []string{pair.topic, pair.group, errType}
	}
	return []string{pair.topic, errType}
}

// Sample implements sampling.Source.
func (c *errorCounters) Sample(add sampling.AddFunc) {
	allocated := make(map[sampling.Key]prometheus.Counter)
	c.mu.Lock()
	for pair, counters := range c.used {
		for errType, counter := range counters {
			allocated[sampling.Key{Topic: pair.topic, Group: pair.group, Detail: errType}] = counter
		}
	}
	c.mu.Unlock()
	for key, counter := range allocated {
		var m dto.Metric
		if counter.Write(&m) == nil {
			add(c.field, key, m.GetCounter().GetValue())
		}
	}
}

// Describe implements prometheus.Collector.
func (c *errorCounters) Describe(ch chan<- *prometheus.Desc) { ch <- c.desc }

// Collect implements prometheus.Collector.
func (c *errorCounters) Collect(ch chan<- prometheus.Metric) {
	c.mu.Lock()
	used := maps.Clone(c.used)
	c.mu.Unlock()
	for pair, counters := range used {
		for _, counter := range counters {
			ch <- counter
		}
		for _, errType := range c.types {
			if counters[errType] == nil {
				ch <- prometheus.MustNewConstMetric(c.desc, prometheus.CounterValue, 0, c.labels(pair, errType)...)
			}
		}
	}
}
