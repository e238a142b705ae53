package charts

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/streamhouse/streamhouse/internal/histogram"
	"github.com/streamhouse/streamhouse/internal/sampling"
)

// The queries in this file correspond to the expressions in the grafana module, and return the same values for an idle
// cluster. Arithmetic on a NaN returns NaN, so unknown points stay unknown.

// apply returns f(a[i], b[i]) for each point.
func apply(a, b []float32, f func(a, b float32) float32) []float32 {
	out := make([]float32, len(a))
	for i := range out {
		if out[i] = absent; !isAbsent(a[i]) && !isAbsent(b[i]) {
			out[i] = f(a[i], b[i])
		}
	}
	return out
}

func plus(a, b float32) float32 { return a + b }

// minus never returns a negative number.
func minus(a, b float32) float32 { return max(a-b, 0) }

// over returns 0 if the divisor is 0.
func over(a, b float32) float32 {
	if b == 0 {
		return 0
	}
	return a / b
}

// successRatio returns the share of operations that did not fail, or 1 if there were none.
func successRatio(failed, all float32) float32 { return minus(1, over(failed, all)) }

// formula returns a query for one series that is computed from some fields.
func formula(name string, compute func(in []*result) []float32, fields ...*Field) *query {
	return &query{fields: fields, draw: func(in []*result) []Series { return []Series{{name, compute(in)}} }}
}

// total returns a query for all series of a field together.
func total(name string, f *Field) *query {
	return formula(name, func(in []*result) []float32 { return in[0].total() }, f)
}

// detail returns a query for the series of a field that have the given detail.
func detail(name string, f *Field, value string) *query {
	return formula(name, func(in []*result) []float32 { return in[0].withDetail(value) }, f)
}

// failures returns a query for the errors of all types, except for requests that the client canceled.
func failures(name string, f *Field) *query {
	return formula(name, func(in []*result) []float32 {
		return in[0].column(0, func(errorType string) bool { return errorType != "canceled" })
	}, f)
}

// ratio returns a query for the quotient of two fields.
func ratio(name string, dividend, divisor *Field) *query {
	return formula(name, func(in []*result) []float32 { return apply(in[0].total(), in[1].total(), over) }, dividend, divisor)
}

// cumulative makes a query count from the start of the chart.
func cumulative(q *query) *query {
	q.cumulative = true
	return q
}

// perMinute converts the rates of a query from seconds to minutes.
func perMinute(q *query) *query {
	draw := q.draw
	q.draw = func(in []*result) []Series {
		lines := draw(in)
		for _, line := range lines {
			for i := range line.Values {
				line.Values[i] *= 60
			}
		}
		return lines
	}
	return q
}

// ifAllShardsLed makes the values of a query unknown while the samples lack the leader of a shard. A sum or a maximum
// over the other shards would look healthy.
func ifAllShardsLed(q *query) *query { return withoutLeader(q, func(float32) bool { return false }) }

// zeroIfAllShardsLed is like ifAllShardsLed, but keeps the values above 0. It is for an age, which is then a lower
// limit, and for a latency, whose lack of observations does not mean that the cluster is idle.
func zeroIfAllShardsLed(q *query) *query {
	return withoutLeader(q, func(v float32) bool { return v > 0 })
}

// withoutLeader removes the values that keep rejects from the points that lack the leader of a shard.
func withoutLeader(q *query, keep func(v float32) bool) *query {
	draw, n := q.draw, len(q.fields)
	q.fields = append(q.fields, ledShards, allShards)
	q.draw = func(in []*result) []Series {
		lines, led, all := draw(in[:n]), in[n].total(), in[n+1].total()
		for _, line := range lines {
			for i, v := range line.Values {
				if (isAbsent(led[i]) || led[i] < all[i]) && !keep(v) {
					line.Values[i] = absent
				}
			}
		}
		return lines
	}
	return q
}

// withoutEmpty removes the counters that are never above 0, and the gauges that never exist.
func withoutEmpty(k kind, lines []Series) []Series {
	return slices.DeleteFunc(lines, func(s Series) bool {
		return !slices.ContainsFunc(s.Values, func(v float32) bool { return !isAbsent(v) && k.has(v) })
	})
}

// byDetail returns a query with a series for each detail of a field.
func byDetail(f *Field) *query {
	return &query{fields: []*Field{f}, draw: func(in []*result) (lines []Series) {
		for _, d := range in[0].details() {
			lines = append(lines, Series{d, in[0].withDetail(d)})
		}
		return withoutEmpty(f.schema.kind, lines)
	}}
}

// byNode returns a query with a series for each node. The nodes with the lowest current values share one series.
func byNode(f *Field) *query {
	q := byDetail(f)
	draw := q.draw
	q.perNode, q.draw = true, func(in []*result) []Series {
		lines := draw(in)
		if len(lines) <= maxLines+1 {
			return lines
		}
		last := in[0].points - 1
		slices.SortStableFunc(lines, func(a, b Series) int { return cmp.Compare(b.Values[last], a.Values[last]) })
		rest := Series{other, in[0].newColumn()}
		for _, line := range lines[maxLines:] {
			f.schema.kind.combineInto(rest.Values, line.Values)
		}
		slices.SortFunc(lines[:maxLines], func(a, b Series) int { return cmp.Compare(a.Name, b.Name) })
		return append(lines[:maxLines], rest)
	}
	return q
}

// byName returns a query for the busiest series of a field, and one series for the rest.
func byName(f *Field) *query {
	return &query{
		fields: []*Field{f},
		score:  func(byField []map[sampling.Key]float32) map[sampling.Key]float32 { return byField[0] },
		draw: func(in []*result) (lines []Series) {
			for _, key := range in[0].keys {
				lines = append(lines, Series{legend(f.schema.labels, key), in[0].named[key]})
			}
			return withoutEmpty(f.schema.kind, append(lines, Series{other, in[0].total()}))
		},
	}
}

// legend returns the name of a series.
func legend(labels labelSet, key sampling.Key) string {
	name := key.Topic
	switch {
	case labels == byGroup:
		return key.Group
	case labels == byShard:
		return fmt.Sprintf("shard %d", key.Number)
	case labels&byPartition != 0:
		name = fmt.Sprintf("%s-%d", key.Topic, key.Number)
	}
	if key.Group != "" {
		name += " / " + key.Group
	}
	return name
}

// quantiles returns a query for three percentiles of a histogram.
func quantiles(f *Field) *query {
	return &query{fields: []*Field{f}, draw: func(in []*result) (lines []Series) {
		buckets := make([][]float32, f.width)
		for i := range buckets {
			buckets[i] = in[0].column(i, nil)
		}
		for _, percent := range []int{50, 95, 99} {
			values := make([]float32, in[0].points)
			for point := range values {
				values[point] = quantile(float64(percent)/100, f.scale, buckets, point)
			}
			lines = append(lines, Series{"p" + strconv.Itoa(percent), values})
		}
		return lines
	}}
}

// quantile returns the value of the bucket that holds a quantile, or 0 if there are no observations. Interpolating
// within the bucket would put the p99 of a constant load at the upper bound, up to 41% too high.
func quantile(q float64, scale *histogram.Scale, buckets [][]float32, point int) float32 {
	count := 0.0
	for _, b := range buckets {
		count += float64(b[point])
	}
	if count == 0 || isAbsent(float32(count)) {
		return float32(count)
	}
	// The rates are rounded, which must not push a rank at the end of a bucket into the next one.
	i, rank := 0, q*count*(1-1e-6)
	for ; rank > float64(buckets[i][point]); i++ {
		rank -= float64(buckets[i][point])
	}
	return float32(scale.Value(i))
}
