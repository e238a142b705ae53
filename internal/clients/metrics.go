package clients

import (
	"maps"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// maxSeries limits the clients that have their own metric series.
const maxSeries = 1000

// exportedCounts holds the first counters, which are those that the metrics export by client.
type exportedCounts [readBytes + 1]int64

var (
	clientsDesc = prometheus.NewDesc("streamhouse_clients",
		"Number of clients, by user and name, that were active on this node in the last minute.", nil, nil)
	findingsDesc = prometheus.NewDesc("streamhouse_client_findings",
		"Number of clients that have a finding on this node.", []string{"finding"}, nil)
	seriesDescs = [len(exportedCounts{})]*prometheus.Desc{
		requests:     seriesDesc("streamhouse_client_requests_total", "Total number of requests of a client."),
		failures:     seriesDesc("streamhouse_client_errors_total", "Total number of failed requests of a client."),
		writtenBytes: seriesDesc("streamhouse_client_written_bytes_total", "Total number of bytes that a client has written."),
		readBytes:    seriesDesc("streamhouse_client_read_bytes_total", "Total number of bytes that a client has read."),
	}
	otherSeries = identity{Other, Other}
)

func seriesDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc(name, help+" Requires --metrics-clients.", []string{"user", "client"}, nil)
}

// exportLocked adds what the rows have counted since its last call to their series, and removes the series of the
// clients that have no row. The caller holds sampleMu.
func (t *Table) exportLocked(rows []*Row) {
	if t.cfg.Metrics.All() { // no pattern
		return
	}
	present := make(map[identity]bool, len(t.series))
	for _, r := range rows {
		var growth exportedCounts
		r.mu.Lock()
		for c := range growth {
			if !r.evicted { // Table.other has inherited the rest.
				growth[c], r.exported[c] = r.totals[c]-r.exported[c], r.totals[c]
			}
		}
		r.mu.Unlock()
		if growth != (exportedCounts{}) {
			series := t.seriesLocked(r.identity())
			for c, n := range growth {
				series[c] += n
			}
		}
		if t.series[r.identity()] != nil {
			present[r.identity()] = true
		}
	}
	t.seriesLocked(otherSeries)
	maps.DeleteFunc(t.series, func(who identity, _ *exportedCounts) bool { return !present[who] && who != otherSeries })
}

func (t *Table) seriesLocked(who identity) *exportedCounts {
	if series := t.series[who]; series != nil {
		return series
	}
	if who != otherSeries {
		other := t.seriesLocked(otherSeries)
		if len(t.series) > maxSeries || t.cfg.Metrics.Label(who.name) == Other {
			return other
		}
	}
	t.series[who] = new(exportedCounts)
	return t.series[who]
}

// collector exports the metrics of a table.
type collector struct{ table *Table }

var _ prometheus.Collector = collector{}

// Describe implements prometheus.Collector.
func (collector) Describe(ch chan<- *prometheus.Desc) {
	ch <- clientsDesc
	ch <- findingsDesc
	for _, d := range seriesDescs {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	for _, m := range c.table.metrics() {
		ch <- m
	}
}

func (t *Table) metrics() []prometheus.Metric {
	t.sampleMu.Lock()
	defer t.sampleMu.Unlock()
	rows := t.allRows()
	active := len(activitiesLocked(rows, time.Now()))
	out := []prometheus.Metric{prometheus.MustNewConstMetric(clientsDesc, prometheus.GaugeValue, float64(active))}
	for i := range mistakes {
		found := 0
		for _, all := range t.conditions {
			if all[i].found {
				found++
			}
		}
		out = append(out, prometheus.MustNewConstMetric(findingsDesc, prometheus.GaugeValue, float64(found), mistakes[i].kind))
	}
	t.exportLocked(rows)
	for who, series := range t.series {
		user, name := escape(who.user), escape(who.name)
		for c, n := range series {
			out = append(out, prometheus.MustNewConstMetric(seriesDescs[c], prometheus.CounterValue, float64(n), user, name))
		}
	}
	return out
}
