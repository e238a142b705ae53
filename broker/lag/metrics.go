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

var firstCommitWaitDesc = prometheus.NewDesc("streamhouse_consumer_first_commit_wait_seconds",
	"Longest time for which a record has waited in a partition in which the consumer group has no committed offset, in seconds. Only records that arrived after the group started count. Absent if there is none.",
	[]string{"topic", "consumer_group"}, nil)

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) {
	c.Gauge.Describe(ch)
	ch <- firstCommitWaitDesc
}

// Collect implements prometheus.Collector. It combines the current committed offsets with the last sample, and does no
// I/O.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	view, s := c.monitor.cfg.View(), scrape{waits: make(map[Subscription]float64)}
	for _, g := range c.monitor.positions() {
		c.monitor.addSeries(&s, view, g)
	}
	c.Export(ch, s.known, s.unknown)
	for of, seconds := range s.waits {
		ch <- prometheus.MustNewConstMetric(firstCommitWaitDesc, prometheus.GaugeValue, seconds, of.Topic, of.Group)
	}
}

// scrape holds the values of one Collect.
type scrape struct {
	known []Series
	// unknown omits the partitions without a commit. They are normal, and dashboards distrust all groups of a node that
	// reports an unknown series.
	unknown int
	waits   map[Subscription]float64
}

func (m *Monitor) addSeries(s *scrape, view *fsm.View, positions group.Positions) {
	nowMs := time.Now().UnixMilli()
	m.mu.Lock()
	defer m.mu.Unlock()
	g := m.groups[positions.Group]
	for id, position := range positions.Partitions {
		p, ok := view.OpenPartition(id)
		if !ok {
			continue
		}
		if g == nil || g.tracks[id] == nil {
			s.unknown++
			continue
		}
		t, at, of := g.tracks[id], placeOf(p, position.Committed), Subscription{positions.Group, view.TopicOf(p).Name}
		switch seconds, ok := t.seconds(at, nowMs); {
		case ok:
			s.known = append(s.known, Series{of, p.Number, seconds})
		case at.uncommitted && t.arrivals.firstMs != 0:
			s.waits[of] = max(s.waits[of], t.arrived(p, nowMs).Seconds)
		case !at.uncommitted || t.end < 0:
			s.unknown++
		}
	}
}
