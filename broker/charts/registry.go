package charts

import (
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/streamhouse/streamhouse/internal/histogram"
	"github.com/streamhouse/streamhouse/internal/sampling"
)

// addFunc is like sampling.AddFunc, for any field.
type addFunc func(f *Field, key sampling.Key, values ...float64)

// Registry is a Prometheus registry that remembers which of its collectors the charts need, so that a sample does not
// have to gather all metrics. It is safe for concurrent use.
type Registry struct {
	*prometheus.Registry

	mu         sync.Mutex
	sources    []sampling.Source  // guarded by mu
	collectors []sampledCollector // guarded by mu
}

// sampledCollector is a collector with at least one metric that is sampled.
type sampledCollector struct {
	collector prometheus.Collector
	fields    map[*prometheus.Desc][]*Field
}

// NewRegistry wraps reg. Only collectors that are registered through the wrapper are sampled.
func NewRegistry(reg *prometheus.Registry) *Registry { return &Registry{Registry: reg} }

// Register implements prometheus.Registerer.
func (r *Registry) Register(c prometheus.Collector) error {
	if err := r.Registry.Register(c); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if source, ok := c.(sampling.Source); ok {
		r.sources = append(r.sources, source)
	} else if fields := describedFields(c); len(fields) > 0 {
		r.collectors = append(r.collectors, sampledCollector{c, fields})
	}
	return nil
}

// MustRegister implements prometheus.Registerer.
func (r *Registry) MustRegister(collectors ...prometheus.Collector) {
	for _, c := range collectors {
		if err := r.Register(c); err != nil {
			panic(err)
		}
	}
}

func describedFields(c prometheus.Collector) map[*prometheus.Desc][]*Field {
	fields := make(map[*prometheus.Desc][]*Field)
	for desc := range receive(c.Describe) {
		var name string // a Desc reveals its name only as text
		if _, err := fmt.Sscanf(desc.String(), "Desc{fqName: %q", &name); err == nil && fieldsByMetric[name] != nil {
			fields[desc] = fieldsByMetric[name]
		}
	}
	return fields
}

// receive runs send in a goroutine and returns its channel, which the caller must drain.
func receive[T any](send func(chan<- T)) <-chan T {
	ch := make(chan T, 128)
	go func() {
		defer close(ch)
		send(ch)
	}()
	return ch
}

// sample reports all sampled metrics, and returns how many prometheus.Metric values that took. It omits the series of
// shards for which leads returns false: a former leader exports them until its next survey, which would count them
// twice.
func (r *Registry) sample(add addFunc, leads func(shard uint32) bool) (collected int) {
	r.mu.Lock()
	sources, collectors := slices.Clone(r.sources), slices.Clone(r.collectors)
	r.mu.Unlock()
	for _, s := range sources {
		s.Sample(func(id sampling.Field, key sampling.Key, values ...float64) {
			add(fieldsByID[string(id)], key, values...)
		})
	}
	var m dto.Metric
	var values []float64
	for _, c := range collectors {
		for metric := range receive(c.collector.Collect) {
			collected++
			m.Reset()
			fields := c.fields[metric.Desc()]
			if len(fields) == 0 || metric.Write(&m) != nil {
				continue
			}
			if shard, ok := numberLabel(&m, "shard"); ok && !leads(uint32(shard)) {
				continue
			}
			for _, f := range fields {
				if f.operation != "" && f.operation != label(&m, "operation") {
					continue
				}
				if h, ok := metric.(histogram.Metric); ok {
					values = h.Series.AppendCounts(values[:0], f.scale)
				} else {
					values = append(values[:0], m.GetCounter().GetValue()+m.GetGauge().GetValue())
				}
				add(f, f.keyOf(&m), values...)
			}
		}
	}
	return collected
}

func (f *Field) keyOf(m *dto.Metric) (key sampling.Key) {
	labels := f.schema.labels
	if labels&byTopic != 0 {
		key.Topic = label(m, "topic")
	}
	if f.schema.queues {
		key.Group = label(m, "queue")
	} else if labels&byGroup != 0 {
		key.Group = label(m, "consumer_group")
	}
	if labels&byPartition != 0 {
		key.Number, _ = numberLabel(m, "partition")
	}
	if labels&byShard != 0 {
		key.Number, _ = numberLabel(m, "shard")
	}
	for i, name := range f.details {
		if i > 0 {
			key.Detail += ", "
		}
		key.Detail += label(m, name)
	}
	return key
}

func label(m *dto.Metric, name string) string {
	for _, pair := range m.GetLabel() {
		if pair.GetName() == name {
			return pair.GetValue()
		}
	}
	return ""
}

func numberLabel(m *dto.Metric, name string) (int32, bool) {
	text := label(m, name)
	if text == "" {
		return 0, false
	}
	n, err := strconv.ParseInt(text, 10, 32)
	return int32(n), err == nil
}
