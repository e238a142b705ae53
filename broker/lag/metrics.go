package lag

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group"
)

var secondsDesc = prometheus.NewDesc("streamhouse_consumer_lag_seconds",
	"Age of the oldest record that the consumer group has not read, in seconds, or 0 if it has read all records. Absent while the age is unknown. Reported by the group's coordinator.",
	[]string{"topic", "partition", "consumer_group"}, nil)

var _ prometheus.Collector = (*Monitor)(nil)

// Describe implements prometheus.Collector.
func (*Monitor) Describe(ch chan<- *prometheus.Desc) { ch <- secondsDesc }

// Collect implements prometheus.Collector. It combines the current committed offsets with the last sample, and does no
// I/O.
func (m *Monitor) Collect(ch chan<- prometheus.Metric) {
	view := m.cfg.View()
	for _, g := range m.positions() {
		for _, metric := range m.metricsOf(view, g) {
			ch <- metric
		}
	}
}

func (m *Monitor) metricsOf(view *fsm.View, positions group.Positions) (metrics []prometheus.Metric) {
	nowMs := time.Now().UnixMilli()
	m.mu.Lock()
	defer m.mu.Unlock()
	g := m.groups[positions.Group]
	if g == nil {
		return nil
	}
	for id, position := range positions.Partitions {
		p, ok := view.Partition(id)
		if !ok || g.tracks[id] == nil {
			continue
		}
		topic, number, _ := view.PartitionName(id)
		if seconds, ok := g.tracks[id].seconds(placeOf(p, position.Committed), nowMs); ok {
			metrics = append(metrics, prometheus.MustNewConstMetric(secondsDesc, prometheus.GaugeValue, seconds, topic, strconv.Itoa(int(number)), positions.Group))
		}
	}
	return metrics
}
