package admin

import (
	"context"
	"slices"
	"sync"

	"github.com/streamhouse/streamhouse/broker/charts"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
)

// Gaps says why figures are absent from a result. Both lists are sorted.
type Gaps struct {
	// Nodes lists the nodes that did not report their figures.
	Nodes []string
	// Shards lists the shards whose leader is unknown or did not report the usage of its partitions.
	Shards []uint32
}

// gaps lists the shards that did not report. It adds to missingNodes their leaders of an older release, and their
// replicas that are down.
func (a *Topics) gaps(view *fsm.View, usage locate.UsageByShard, missingNodes []string) Gaps {
	g := Gaps{Nodes: slices.Clone(missingNodes)}
	for number, s := range usage {
		if s.Reported {
			continue
		}
		g.Shards = append(g.Shards, number)
		for _, node := range locate.ReplicaNodes(view, number) {
			if node == s.Leader || !a.locator.Alive(node) {
				g.Nodes = append(g.Nodes, node)
			}
		}
	}
	slices.Sort(g.Shards)
	slices.Sort(g.Nodes)
	g.Nodes = slices.Compact(g.Nodes)
	return g
}

// queryUsageAndRates runs both queries at the same time, so that a frozen node delays the caller only once.
func (a *Topics) queryUsageAndRates(ctx context.Context, queries locate.UsageQueries) (usage locate.UsageByShard, rates *charts.TopicRates) {
	var wg sync.WaitGroup
	wg.Go(func() { rates = a.charts.TopicRates(ctx) })
	usage = a.locator.QueryUsage(ctx, queries)
	wg.Wait()
	return usage, rates
}
