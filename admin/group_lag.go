package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/streamhouse/streamhouse/broker/lag"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/slots"
)

func newLagMonitor(cfg *Config) *lag.Monitor {
	return lag.New(lag.Config{
		View: cfg.Metadata.View, Probe: cfg.Router.Probe, Segments: cfg.Segments, Pages: cfg.Broker.Reader().Pages(),
		Coordinator: func(shard uint32) (lag.Coordinator, error) {
			local, ok := cfg.Router.Local(shard)
			if !ok {
				return nil, routing.NoLeader(shard, nil)
			}
			return local.GroupCoordinator(), nil
		},
	})
}

// LagMonitor returns the monitor of the groups that this node coordinates. It does not check permissions.
func (a *Groups) LagMonitor() *lag.Monitor { return a.lagMonitor }

// addLag fills in the lag and the trend of a group's partitions, and its rebalances. It waits for the partitions'
// leaders until probeCtx is done, and returns the errors of the shards that did not respond.
func (a *Groups) addLag(ctx, probeCtx context.Context, g *GroupInfo) (failed map[uint32]error) {
	ids := make([]uint64, len(g.Partitions))
	for i := range g.Partitions {
		ids[i] = g.Partitions[i].id
	}
	var report lag.Report
	var wg sync.WaitGroup
	wg.Go(func() {
		ctx, cancel := lag.WithReportTimeout(ctx)
		defer cancel()
		report, _ = a.router.GroupReport(ctx, a.lagMonitor, g.Shard, g.Name) // without a report, its values are unknown
	})
	var usage locate.UsageByShard
	wg.Go(func() {
		ctx, cancel := context.WithTimeout(probeCtx, routing.QueryTimeout)
		defer cancel()
		usage = a.locator.QueryUsage(ctx, a.locator.UsageQueriesFor(ids))
	})
	failed = a.addHighWatermarks(probeCtx, g.Partitions)
	wg.Wait()

	g.Rebalances = report.Rebalances
	reported, responses := usage.ByPartition(), usage.Responses()
	for i := range g.Partitions {
		p := &g.Partitions[i]
		if s := responses[p.id]; s != nil && s.Reported {
			p.setLogEnd(reported[p.id].Bounds())
		}
		found := report.Partitions[p.id]
		p.LagSeconds, p.Trend, p.Arrived = found.Seconds, found.Trend, found.Arrived
		p.Trend.Outlook = cmp.Or(p.Trend.Outlook, lag.Unknown)
		if p.Lag == 0 {
			p.LagSeconds, p.Trend.Outlook, p.Trend.CatchUpSeconds = new(0.0), lag.CaughtUp, nil
		}
		if p.LacksCommit() { // the report may be missing, or may predate the first record
			p.LagSeconds = nil
			if p.Trend.Outlook != lag.Stalled || p.Arrived.Records == 0 {
				p.Trend = lag.Trend{Outlook: lag.NoCommit, ProduceRate: p.Trend.ProduceRate}
			}
		}
	}
	return failed
}

// setLogEnd adds ends that were queried concurrently with the data end. It keeps the newer of the two results, so that
// a concurrent write does not look like an uncommitted record.
func (p *GroupPartition) setLogEnd(ends shard.Bounds) {
	if p.HighWatermark < 0 {
		return
	}
	if ends.DataEnd > p.HighWatermark {
		p.HighWatermark, p.Lag = ends.DataEnd, group.Lag(p.Committed, p.LogStart, ends.DataEnd, p.gaps)
	}
	p.LogEnd = new(max(ends.HighWatermark, p.HighWatermark))
}

// addHighWatermarks fills in the high watermarks and the lag in records, with one request to each shard.
func (a *Groups) addHighWatermarks(ctx context.Context, partitions []GroupPartition) (failed map[uint32]error) {
	byShard := make(map[uint32][]*GroupPartition)
	for i := range partitions {
		byShard[partitions[i].shard] = append(byShard[partitions[i].shard], &partitions[i])
	}
	failed = make(map[uint32]error)
	var mu sync.Mutex
	var wg sync.WaitGroup
	for number, list := range byShard {
		wg.Go(func() {
			probes := make([]lag.Probe, len(list))
			for i, p := range list {
				probes[i] = lag.Probe{PartitionID: p.id, Offset: -1}
			}
			results, err := a.router.Probe(ctx, number, probes)
			if err != nil {
				mu.Lock()
				defer mu.Unlock()
				failed[number] = err
				return
			}
			for i, p := range list {
				end := results[i].HighWatermark
				p.HighWatermark, p.Lag = max(end, p.LogStart), group.Lag(p.Committed, p.LogStart, end, p.gaps)
			}
		})
	}
	wg.Wait()
	return failed
}

// Totals sums up the partitions that the caller may describe.
func (g *GroupInfo) Totals() (total lag.TopicLag, trend lag.Trend) {
	trends := make([]lag.Trend, len(g.Partitions))
	for i := range g.Partitions {
		total.Add(g.Partitions[i].KnownLag())
		trends[i] = g.Partitions[i].Trend
	}
	return total, lag.Total(trends)
}

// GroupQuery selects and orders consumer groups.
type GroupQuery struct {
	// Search selects the groups whose name contains it, ignoring case. Topic selects the groups that consume a topic.
	// Both may be empty.
	Search, Topic string
	// ByLag sorts by the lag in seconds, in descending order, instead of by name.
	ByLag bool
	// Limit, if it is positive, allows the result to omit the groups after the first Limit.
	Limit int
}

// GroupList is the result of a GroupQuery.
type GroupList struct {
	// Groups covers only the topics that the caller may describe.
	Groups []*lag.Summary
	// Omitted is the number of matching groups that are missing because of GroupQuery.Limit.
	Omitted int
	// UnavailableShards lists the shards whose groups are missing, because their leaders did not respond.
	UnavailableShards []uint32
}

// FindGroups returns the matching consumer groups that the caller may describe. Their lag comes from the last sample of
// each coordinator, so the list costs one request for each shard.
func (a *Groups) FindGroups(ctx context.Context, q GroupQuery) (*GroupList, error) {
	queryCtx, cancel := context.WithTimeout(ctx, routing.QueryTimeout)
	defer cancel()
	view, err := a.locator.ViewWithShards(queryCtx)
	if err != nil {
		return nil, err
	}
	shards := slots.Shards(view)
	// The coordinators can rank their groups only if nothing is filtered out afterward.
	scope, top := a.auth.Scope(ctx), 0
	if q.ByLag && q.Search == "" && q.Topic == "" &&
		scope.AllowsAll(access.Describe, access.Groups) && scope.AllowsAll(access.Describe, access.Topics) {
		top = q.Limit
	}
	found, errs := make([]lag.List, len(shards)), make([]error, len(shards))
	var wg sync.WaitGroup
	for k, number := range shards {
		wg.Go(func() { found[k], errs[k] = a.router.GroupSummaries(queryCtx, a.lagMonitor, number, top) })
	}
	wg.Wait()

	list, search := &GroupList{}, strings.ToLower(q.Search)
	hidden := func(t lag.TopicLag) bool { return !scope.Allows(access.Describe, access.Topic(t.Topic)) }
	seen := make(map[string]bool) // both shards of a move may list a group
	for k, number := range shards {
		if errs[k] != nil {
			list.UnavailableShards = append(list.UnavailableShards, number)
			continue
		}
		list.Omitted += found[k].Omitted
		for i := range found[k].Groups {
			g := &found[k].Groups[i]
			if seen[g.Name] || search != "" && !strings.Contains(strings.ToLower(g.Name), search) || !scope.Allows(access.Describe, access.Group(g.Name)) {
				continue
			}
			seen[g.Name] = true
			if slices.ContainsFunc(g.Topics, hidden) {
				g.Topics = slices.DeleteFunc(slices.Clone(g.Topics), hidden)
			}
			if q.Topic == "" || slices.ContainsFunc(g.Topics, func(t lag.TopicLag) bool { return t.Topic == q.Topic }) {
				list.Groups = append(list.Groups, g)
			}
		}
	}
	if q.ByLag {
		slices.SortFunc(list.Groups, lag.CompareByLag)
	} else {
		slices.SortFunc(list.Groups, func(x, y *lag.Summary) int { return strings.Compare(x.Name, y.Name) })
	}
	return list, nil
}
