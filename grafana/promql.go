package grafana

import (
	"fmt"
	"strings"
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

// quantile returns a query for a percentile of the histogram series that match labels. q is the percentile as two
// digits, such as "99".
func quantile(q, histogram, labels string) query {
	return query{
		expr: fmt.Sprintf("histogram_quantile(0.%s, %s) >= 0 or 0 * %s",
			q, rate("le", histogram+"_bucket"+labels), rate("", histogram+"_count"+labels)),
		legend: "p" + q,
	}
}

func quantiles(histogram, labels string) []query {
	return []query{quantile("50", histogram, labels), quantile("95", histogram, labels), quantile("99", histogram, labels)}
}

// commitQuantiles is like quantiles for a latency that is observed only on success. During an outage, the lack of
// observations does not mean that the cluster is idle, so the result does not fall back to 0.
func commitQuantiles(histogram, labels string) []query {
	queries := quantiles(histogram, labels)
	for i, q := range queries {
		queries[i].expr = ifAllShardsServed(q.expr) + "\nunless on () streamhouse_raft_groups_stalled > 0"
	}
	return queries
}

// sizeQuantiles is like quantiles for sizes of at least 1. Prometheus would interpolate the first bucket from 0.
func sizeQuantiles(histogram, labels string) []query {
	queries := quantiles(histogram, labels)
	for i, q := range queries {
		estimate, idle, _ := strings.Cut(q.expr, " or ")
		queries[i].expr = firstOf("clamp_min("+estimate+", 1)", idle)
	}
	return queries
}

// average returns an expression for the mean of the histogram series that match labels.
func average(by, histogram, labels string) string {
	return fmt.Sprintf("%s / clamp_min(%s, 1e-9)", rate(by, histogram+"_sum"+labels), rate(by, histogram+"_count"+labels))
}

// perMinute is like rate, but per minute, which is easier to read for rare events.
func perMinute(by, selector string) string { return "60 * " + rate(by, selector) }

// highestAge returns an expression for a maximum over all shards that a missing leader can drive up. During an outage, an
// age above 0 is a useful lower limit, whereas 0 proves nothing.
func highestAge(expr string) string { return ifAllShardsServed(firstOf(expr+" > 0", expr)) }
