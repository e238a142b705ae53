package grafana_test

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// percentileTolerance is the share by which a percentile may differ from the true one.
const percentileTolerance = 0.2

// span is the range in which a true value lies. A slow machine widens it, instead of failing the test.
type span struct{ low, high float64 }

func exactly[N int | int64 | uint32 | float64](v N) span { return span{float64(v), float64(v)} }

func (s span) plus(o span) span  { return span{s.low + o.low, s.high + o.high} }
func (s span) minus(o span) span { return span{max(s.low-o.high, 0), max(s.high-o.low, 0)} }

// over divides two spans. The quotient is 0 if the divisor is.
func (s span) over(o span) span {
	return span{s.low / max(o.high, 1e-9), s.high / max(o.low, 1e-9)}
}

func (s span) within(share float64) span { return span{s.low * (1 - share), s.high * (1 + share)} }

// has allows for the 32-bit floats of the console.
func (s span) has(v float64) bool { return v >= s.low*(1-1e-5) && v <= s.high*(1+1e-5)+1e-9 }

// figures holds the true values of a panel by legend. A legend format, such as {{node}}, stands for all other series of
// the query with that format.
type figures map[string]span

func merged(all ...figures) figures {
	out := make(figures)
	for _, f := range all {
		maps.Copy(out, f)
	}
	return out
}

func (f figures) each(change func(span) span) figures {
	out := make(figures)
	for legend, s := range f {
		out[legend] = change(s)
	}
	return out
}

func (f figures) times(factor float64) figures {
	return f.each(func(s span) span { return span{s.low * factor, s.high * factor} })
}

func (f figures) within(share float64) figures {
	return f.each(func(s span) span { return s.within(share) })
}

// interval is the time in which something happened.
type interval struct{ from, to time.Time }

func since(from time.Time) interval { return interval{from, time.Now()} }

func (i interval) seconds() float64 { return i.to.Sub(i.from).Seconds() }

// event is something that the load did or observed, such as a batch with its number of records.
type event struct {
	interval

	kind   string
	labels harness.Labels
	value  span
}

// report holds the metrics of all nodes, by node, as the test has scraped them itself.
type report struct {
	interval

	nodes map[string]harness.Metrics
}

// window derives the true figures at one point of a chart.
type window struct {
	// The point includes all events within inner, and none outside of outer.
	inner, outer interval
	// topic is the selected topic, if any.
	topic   string
	events  []event
	reports []report
}

func hasLabels(have, want harness.Labels) bool {
	for name, value := range want {
		if have[name] != value {
			return false
		}
	}
	return true
}

// selected returns the events of a kind that the point includes, and those that it may include.
func (w *window) selected(kind string, labels harness.Labels) (certain, uncertain []event) {
	for _, e := range w.events {
		switch {
		case e.kind != kind || !hasLabels(e.labels, labels) || w.topic != "" && e.labels["topic"] != w.topic:
		case !e.from.Before(w.inner.from) && !e.to.After(w.inner.to):
			certain = append(certain, e)
		case e.to.After(w.outer.from) && e.from.Before(w.outer.to):
			uncertain = append(uncertain, e)
		}
	}
	return certain, uncertain
}

// sums adds up the events of a kind by legend.
func (w *window) sums(format, kind string, labels harness.Labels) figures {
	sums := figures{format: {}}
	certain, uncertain := w.selected(kind, labels)
	for i, e := range slices.Concat(certain, uncertain) {
		if i >= len(certain) {
			e.value.low = 0
		}
		legend := legendOf(format, e.labels)
		sums[legend] = sums[legend].plus(e.value)
	}
	return sums
}

func (w *window) sum(kind string, labels harness.Labels) span { return w.sums("", kind, labels)[""] }

func (w *window) perSecond(s span) span { return s.over(span{w.inner.seconds(), w.outer.seconds()}) }

func (w *window) rates(format, kind string, labels harness.Labels) figures {
	return w.sums(format, kind, labels).each(w.perSecond)
}

// age returns the time since something happened. A node may report an age that it has computed a few seconds earlier.
func (w *window) age(i interval) span {
	return span{max(w.inner.to.Sub(i.to).Seconds()-3, 0), w.outer.to.Sub(i.from).Seconds() + 0.01}
}

// percentiles returns the p50, p95 and p99 of the values of some events, with their tolerance. The true values together
// may exceed the events' by excess.
func (w *window) percentiles(kind string, labels harness.Labels, excess float64) figures {
	certain, uncertain := w.selected(kind, labels)
	all := slices.Concat(certain, uncertain)
	out := figures{"p50": {}, "p95": {}, "p99": {}}
	if len(all) == 0 {
		return out
	}
	var lows, highs []float64
	for _, e := range all {
		lows, highs = append(lows, e.value.low), append(highs, e.value.high)
	}
	// An uncertain event moves a percentile no further than an extreme value would.
	lowest, highest := slices.Min(lows), slices.Max(highs)
	for i := len(certain); i < len(all); i++ {
		lows[i], highs[i] = lowest, highest
	}
	slices.Sort(lows)
	slices.Sort(highs)
	for legend, q := range map[string]float64{"p50": 0.5, "p95": 0.95, "p99": 0.99} {
		// If the rank is a whole number, the values on both sides of it are percentiles.
		rank := q * float64(len(all))
		below, above := int(math.Ceil(rank-0.05))-1, min(int(rank+0.05), len(all)-1)
		s := span{lows[max(below, 0)], highs[above] + excess}
		if len(certain) == 0 {
			s.low = 0
		}
		out[legend] = s.within(percentileTolerance)
	}
	return out
}

// sample is the value of a series.
type sample struct {
	labels harness.Labels
	value  float64
}

// samples returns the series of a metric by their labels. The prefix streamhouse_ is optional, and _sum selects the sum
// of a histogram or a summary.
func (r *report) samples(metric string) map[string]sample {
	out := make(map[string]sample)
	metric = strings.TrimSuffix(metric, "_sum")
	for node, m := range r.nodes {
		for _, s := range cmp.Or(m["streamhouse_"+metric], m[metric]).GetMetric() {
			labels := harness.Labels{"node": node}
			for _, l := range s.GetLabel() {
				labels[l.GetName()] = l.GetValue()
			}
			value := s.GetCounter().GetValue() + s.GetGauge().GetValue() + s.GetHistogram().GetSampleSum() + s.GetSummary().GetSampleSum()
			out[fmt.Sprint(labels)] = sample{labels, value}
		}
	}
	return out
}

// values combines the series of a metric by legend.
func (r *report) values(format, metric string, combine func(a, b float64) float64) map[string]float64 {
	out := make(map[string]float64)
	for _, s := range r.samples(metric) {
		legend := legendOf(format, s.labels)
		out[legend] = combine(out[legend], s.value)
	}
	return out
}

func add(a, b float64) float64 { return a + b }

// reported returns the sums of a gauge in the last two reports, between which the point lies. It is for the figures
// that only the nodes know. It proves that a panel shows its metric correctly, and TestMetricsAreExact checks the
// metric.
func (w *window) reported(format, metric string) figures { return w.combined(format, metric, add) }

// highest is like reported for the highest value.
func (w *window) highest(format, metric string) figures { return w.combined(format, metric, math.Max) }

func (w *window) combined(format, metric string, combine func(a, b float64) float64) figures {
	out := make(figures)
	before := w.reports[len(w.reports)-2].values(format, metric, combine)
	for legend, v := range w.reports[len(w.reports)-1].values(format, metric, combine) {
		out[legend] = span{min(v, before[legend]), max(v, before[legend])}
	}
	return out
}

// increases is like reported for the increase of a counter.
func (w *window) increases(format, metric string, labels harness.Labels) figures {
	before := func(t time.Time) map[string]sample {
		for _, r := range slices.Backward(w.reports) {
			if !r.to.After(t) {
				return r.samples(metric)
			}
		}
		return nil
	}
	after := func(t time.Time) map[string]sample {
		i := slices.IndexFunc(w.reports[:len(w.reports)-1], func(r report) bool { return !r.from.Before(t) })
		if i < 0 {
			i = len(w.reports) - 1
		}
		return w.reports[i].samples(metric)
	}
	outerStart, innerStart, innerEnd := before(w.outer.from), after(w.inner.from), before(w.inner.to)
	out := make(figures)
	for id, end := range after(w.outer.to) {
		if !hasLabels(end.labels, labels) {
			continue
		}
		increase := span{0, max(end.value-outerStart[id].value, 0)}
		if start, ok := innerStart[id]; ok { // Prometheus misses the first increase of a new series.
			increase.low = max(innerEnd[id].value-start.value, 0)
		}
		legend := legendOf(format, end.labels)
		out[legend] = out[legend].plus(increase)
	}
	return out
}

func (w *window) reportedRates(format, metric string) figures {
	return w.increases(format, metric, nil).each(w.perSecond)
}

func (w *window) reportedPerMinute(format, metric string) figures {
	return w.reportedRates(format, metric).times(60)
}
