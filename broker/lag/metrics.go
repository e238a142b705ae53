package lag

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group"
)

// collector exports the lag in seconds.
type collector struct {
	Gauge

	monitor *Monitor
}

// Collector returns a collector of the lag in seconds, with at most limit series, or without a limit if that is 0.
func (m *Monitor) Collector(limit int) prometheus.Collector {
	return collector{monitor: m, Gauge: NewGauge("streamhouse_consumer_lag_seconds",
		"Age of the oldest record that the consumer group has not read, in seconds, or 0 if it has read all records. Absent while the age is unknown. Reported by the group's coordinator.",
		"seconds", limit)}
}

// Collect implements prometheus.Collector. It combines the current committed offsets with the last sample, and does no
// I/O.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	var all []Series
	view, unknown := c.monitor.cfg.View(), 0
	for _, g := range c.monitor.positions() {
		known, n := c.monitor.seriesOf(view, g)
		all, unknown = append(all, known...), unknown+n
	}
	c.Export(ch, all, unknown)
}

func (m *Monitor) seriesOf(view *fsm.View, positions group.Positions) (known []Series, unknown int) {
	nowMs := time.Now().UnixMilli()
	m.mu.Lock()
	defer m.mu.Unlock()
	g := m.groups[positions.Group]
	for id, position := range positions.Partitions {
		p, ok := view.OpenPartition(id)
		if !ok {
			continue
		}
		if g != nil && g.tracks[id] != nil {
			if seconds, ok := g.tracks[id].seconds(placeOf(p, position.Committed), nowMs); ok {
				topic, _, _ := view.PartitionName(id)
				known = append(known, Series{Subscription{positions.Group, topic}, p.Number, seconds})
				continue
			}
		}
		unknown++
	}
	return known, unknown
}
