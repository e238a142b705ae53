package grafana

import (
	"fmt"
	"math"
	"strings"

	"github.com/streamhouse/streamhouse/internal/histogram"
)

// Every expression must return a correct number while the cluster is idle:
//   - The rate of an existing counter is 0.
//   - The quantile of no observations is NaN, so quantile falls back to 0.
//   - An average divides by clamp_min(count, 1e-9), which gives 0 without observations. A real rate is never that low.
//   - A success rate is computed as 1 minus the failure rate, so that it is 1 when there are no requests.
//
// An expression must return nothing if its figure is unknown. Many gauges are absent or 0 on followers, so without a
// leader their sum or maximum would look healthy.

const (
	// servedShards counts the shards whose leader reports its gauges. Older releases export only the second metric.
	servedShards    = "sum(max by (shard) (streamhouse_shard_serving or streamhouse_shard_leader))"
	allShardsServed = servedShards + " >= max(streamhouse_shards)"
)

// ifAllShardsServed restricts an expression to the times at which every shard has a leader. If expr lists alternatives,
// only the last one is restricted.
func ifAllShardsServed(expr string) string { return expr + "\nand on () " + allShardsServed }

// ifMetadataLed restricts an expression to the times at which the metadata leader is scraped.
func ifMetadataLed(expr string) string { return expr + "\nand on () streamhouse_metadata_leader == 1" }

// firstOf returns an expression that takes each series from the first alternative that has it.
func firstOf(alternatives ...string) string { return strings.Join(alternatives, "\nor ") }

// rate returns an expression for the per-second rate of the selected counters, summed by the labels in by.
func rate(by, selector string) string {
	if by == "" {
		return fmt.Sprintf("sum(rate(%s[$__rate_interval]))", selector)
	}
	return fmt.Sprintf("sum by (%s) (rate(%s[$__rate_interval]))", by, selector)
}

// roughLabel marks a percentile that comes from the classic buckets, and roughLegend shows that mark.
const (
	roughLabel  = "precision"
	roughLegend = " {{" + roughLabel + "}}"
)

// percentile returns an expression for a percentile of the histogram series that match labels, grouped by the labels in
// by. It returns nothing without observations. The native histogram is used if Prometheus has it for all those series.
func percentile(percent int, by, name, labels string) string {
	q := float64(percent) / 100
	series := func(suffix string) string { return name + suffix + labels }
	ifAllHave := func(suffix, expr string) string {
		return fmt.Sprintf("(%s\nunless on (%s) (%s unless %s))", expr, by, series("_count"), series(suffix))
	}
	estimate := func(rates string) string { return fmt.Sprintf("histogram_quantile(%g, %s) >= 0", q, rates) }

	// Interpolating in a classic bucket suits widely spread values, but misses similar ones by up to the bucket's width.
	// Cantelli's inequality limits the distance of a quantile from the mean, in standard deviations. The median of the
	// estimate and both limits is the estimate, or the limit that it exceeds.
	count := rate(by, series("_count"))
	mean := average(by, name, labels)
	deviation := fmt.Sprintf("sqrt(abs(%s / clamp_min(%s, 1e-9) - (%s) ^ 2))", rate(by, series(histogram.SquaresSuffix)), count, mean)
	limit := func(sign string, odds float64) string {
		return labeled(fmt.Sprintf("%s %s %.3g * %s", mean, sign, math.Sqrt(odds), deviation), "limit", sign)
	}
	limits := ifAllHave(histogram.SquaresSuffix, "("+firstOf(limit("-", (1-q)/q), limit("+", q/(1-q)))+")")
	classic := estimate(rate(strings.TrimPrefix(by+", le", ", "), series("_bucket")))
	rough := fmt.Sprintf("quantile by (%s) (0.5, %s)\nand %s > 0", by, firstOf(classic, limits), count)

	native := ifAllHave(histogram.NativeSuffix, estimate(rate(by, series(histogram.NativeSuffix))))
	return firstOf(native, "on ("+by+") "+labeled(rough, roughLabel, "(rough)"))
}

// labeled adds a label to the series of an expression.
func labeled(expr, label, value string) string {
	return fmt.Sprintf(`label_replace(%s, %q, %q, "", "")`, expr, label, value)
}

// quantile returns a query for a percentile of the histogram series that match labels.
func quantile(percent int, legend, name, labels string) query {
	return query{firstOf(percentile(percent, "", name, labels), "on () 0 * "+rate("", name+"_count"+labels)), legend + roughLegend}
}

func quantiles(name, labels string) []query {
	return []query{quantile(50, "p50", name, labels), quantile(95, "p95", name, labels), quantile(99, "p99", name, labels)}
}

// commitQuantiles is like quantiles for a latency that is observed only on success. During an outage, the lack of
// observations does not mean that the cluster is idle, so the result does not fall back to 0.
func commitQuantiles(name, labels string) []query {
	queries := quantiles(name, labels)
	for i, q := range queries {
		queries[i].expr = ifAllShardsServed(q.expr) + "\nunless on () streamhouse_raft_groups_stalled > 0"
	}
	return queries
}

// sizeQuantiles is like quantiles for whole numbers.
func sizeQuantiles(name, labels string) []query {
	queries := quantiles(name, labels)
	for i, q := range queries {
		queries[i].expr = "round(" + q.expr + ")"
	}
	return queries
}

// average returns an expression for the mean of the histogram series that match labels.
func average(by, name, labels string) string {
	return fmt.Sprintf("%s / clamp_min(%s, 1e-9)", rate(by, name+"_sum"+labels), rate(by, name+"_count"+labels))
}

// perMinute is like rate, but per minute, which is easier to read for rare events.
func perMinute(by, selector string) string { return "60 * " + rate(by, selector) }

// highestAge returns an expression for a maximum over all shards that a missing leader can drive up. During an outage, an
// age above 0 is a useful lower limit, whereas 0 proves nothing.
func highestAge(expr string) string { return ifAllShardsServed(firstOf(expr+" > 0", expr)) }
