package charts

import (
	"slices"

	"github.com/streamhouse/streamhouse/internal/sampling"
)

// A Kafka fetch request names no group, so its records are served under an empty group name. As in the Grafana
// dashboards, a group under whose name nothing is served is therefore shown with the rate at which its committed
// offsets advance, and that rate is subtracted from the series in which its reads were counted.

// throughputByGroup returns a query with a series for each topic and group, and one per topic for the remaining reads.
func throughputByGroup() *query {
	return &query{
		fields: []*Field{servedRecords, committedRecords},
		score:  readerScores,
		draw:   func(in []*result) []Series { return withoutEmpty(counter, readers(in[0], in[1])) },
	}
}

// totalThroughput returns a query for the total read rate.
func totalThroughput(name string) *query {
	q := throughputByGroup()
	q.draw = func(in []*result) []Series {
		served := in[0]
		sum, named := served.total(), served.named // the reads without a group include those of Kafka groups
		if served.byGroup {
			sum, named = readRate(sum, in[1].total()), make(map[sampling.Key][]float32)
			for _, key := range served.keys {
				named[key] = readRate(served.named[key], in[1].named[key])
			}
		}
		for _, key := range served.keys {
			for i, v := range named[key] {
				if !isAbsent(v) { // the unknown points of a named series are included in the rest
					sum[i] += v
				}
			}
		}
		return []Series{{name, sum}}
	}
	return q
}

// readerScores ranks the readers, and avoids showing a topic's reads without a group if Kafka groups account for them.
func readerScores(byField []map[sampling.Key]float32) map[sampling.Key]float32 {
	scores := byField[0]
	for key, committed := range byField[1] {
		if scores[key] > 0 {
			continue
		}
		scores[key] = committed
		if noGroup := (sampling.Key{Topic: key.Topic}); scores[noGroup] > 0 {
			scores[noGroup] = minus(scores[noGroup], committed)
		}
	}
	return scores
}

// readRate returns the rate at which a group is served, or its commit rate wherever that is 0.
func readRate(served, committed []float32) []float32 {
	rate := slices.Clone(served)
	for i := range rate {
		if rate[i] == 0 {
			rate[i] = committed[i]
		}
	}
	return rate
}

// readers returns the named series, followed by the rest.
func readers(served, committed *result) (lines []Series) {
	servedRest := served.total()
	rest := slices.Clone(servedRest)
	if served.byGroup {
		rest = readRate(rest, committed.total())
	}
	rates := make(map[sampling.Key][]float32)
	for _, key := range served.keys {
		rates[key] = slices.Clone(served.named[key])
	}
	for _, key := range served.keys {
		if key.Group == "" {
			continue
		}
		rates[key] = readRate(served.named[key], committed.named[key])
		if served.byGroup {
			continue
		}
		for i, rate := range rates[key] {
			noGroup := sampling.Key{Topic: key.Topic}
			countedIn, limit := rates[noGroup], served.named[noGroup]
			if countedIn == nil || isAbsent(countedIn[i]) {
				countedIn, limit = rest, servedRest
			}
			if served.named[key][i] == 0 && rate > 0 {
				rates[key][i] = min(rate, limit[i]) // A reset or a mirror advances offsets without reads.
				countedIn[i] = minus(countedIn[i], rate)
			}
		}
	}
	for _, key := range served.keys {
		lines = append(lines, Series{legend(byTopic|byGroup, key), rates[key]})
	}
	return append(lines, Series{other, rest})
}
