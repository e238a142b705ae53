package charts

import (
	"context"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// nodeTimeout limits one request to another node. A node that fails the first request of a chart gets no second one.
	nodeTimeout = time.Second
	// staleTicks is the age at which a node's newest sample no longer holds back the end of a chart.
	staleTicks = windowTicks + 2
)

// Peer is the part of nodev1.NodeServiceClient that serves samples.
type Peer interface {
	RankSamples(context.Context, *nodev1.RankSamplesRequest, ...grpc.CallOption) (*nodev1.RankSamplesResponse, error)
	ReadSamples(context.Context, *nodev1.ReadSamplesRequest, ...grpc.CallOption) (*nodev1.ReadSamplesResponse, error)
	GetTopicRates(context.Context, *nodev1.GetTopicRatesRequest, ...grpc.CallOption) (*nodev1.GetTopicRatesResponse, error)
}

// localPeer serves a sampler's own node without an RPC.
type localPeer struct{ sampler *Sampler }

func (p localPeer) RankSamples(_ context.Context, req *nodev1.RankSamplesRequest, _ ...grpc.CallOption) (*nodev1.RankSamplesResponse, error) {
	return p.sampler.RankSamples(req)
}

func (p localPeer) ReadSamples(_ context.Context, req *nodev1.ReadSamplesRequest, _ ...grpc.CallOption) (*nodev1.ReadSamplesResponse, error) {
	return p.sampler.ReadSamples(req)
}

func (p localPeer) GetTopicRates(context.Context, *nodev1.GetTopicRatesRequest, ...grpc.CallOption) (*nodev1.GetTopicRatesResponse, error) {
	return p.sampler.GetTopicRates(), nil
}

// ClusterConfig configures a Cluster.
type ClusterConfig struct {
	// NodeID and Sampler belong to this node.
	NodeID  string
	Sampler *Sampler
	// Nodes returns the ids of all nodes of the cluster.
	Nodes func() []string
	// Peer returns the client for another node, or false if the node is known to be down.
	Peer func(nodeID string) (Peer, bool)
}

// Cluster combines the samples of all nodes. It is safe for concurrent use.
type Cluster struct {
	cfg   ClusterConfig
	rates rateCache
}

// NewCluster returns a Cluster. It starts no goroutines.
func NewCluster(cfg ClusterConfig) *Cluster {
	return &Cluster{cfg: cfg, rates: rateCache{wanted: make(chan struct{}, 1)}}
}

// callNodes calls the nodes concurrently and returns their responses. The response of a node that fails is nil. That
// includes a node of an older release, which returns UNIMPLEMENTED.
func callNodes[R any](ctx context.Context, c *Cluster, nodes []string, call func(ctx context.Context, i int, p Peer) (*R, error)) []*R {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	responses := make([]*R, len(nodes))
	var wg sync.WaitGroup
	for i, id := range nodes {
		wg.Go(func() {
			p, ok := Peer(localPeer{c.cfg.Sampler}), true
			if id != c.cfg.NodeID {
				p, ok = c.cfg.Peer(id)
			}
			if !ok {
				return
			}
			if res, err := call(ctx, i, p); err == nil {
				responses[i] = res
			}
		})
	}
	wg.Wait()
	return responses
}

// Request selects the panels of a dashboard.
type Request struct {
	// Dashboard is one of the names that Dashboards returns.
	Dashboard string
	// Panels lists the ids of the panels to return. If it is empty, all are returned.
	Panels []string
	// Range is the time to cover, at most MaxRange.
	Range time.Duration
	// Topic and Group restrict the series that have such a label.
	Topic, Group string
	// OnlyFiltered omits the series that neither Topic nor Group restricts, and the panels that have no others.
	OnlyFiltered bool
	// Visible reports whether the names of a series may be shown; either can be empty. Hidden series count as "(other)".
	Visible func(topic, group string) bool
}

// Dashboard holds the values of some panels. Point i of each series belongs to the time Start + i*Step.
type Dashboard struct {
	Start  time.Time
	Step   time.Duration
	Points int
	// MissingNodes lists the nodes whose samples are not included.
	MissingNodes []string
	// LateNodes lists the nodes whose samples start later than the others', because they have restarted or joined.
	LateNodes []LateNode
	Panels    []Panel
}

// LateNode is a node that has no samples before Since.
type LateNode struct {
	ID    string
	Since time.Time
}

// source is a node that has samples.
type source struct {
	id string
	// offset is the number of ticks by which the node's clock is ahead. first and last are ticks of this node's clock.
	offset, first, last int64
	rankings            []*nodev1.SampleRanking
}

// Dashboard computes the requested panels in two rounds. In the first, each node names its newest sample and its
// busiest series. In the second, all nodes return the same points of the same series. A single round would understate
// a series on the nodes where it is not among the busiest, and the newest point while some node has not sampled it yet.
func (c *Cluster) Dashboard(ctx context.Context, req Request) (*Dashboard, error) {
	if req.Range < Interval || req.Range > MaxRange {
		return nil, reason.Invalid("range_ms", "the range is %s; expected %s to %s", req.Range, Interval, MaxRange)
	}
	if len(req.Group) > maxGroupBytes || !utf8.ValidString(req.Group) {
		return nil, reason.Invalid("group", "group %.64q has no charts; expected at most %d bytes of UTF-8", req.Group, maxGroupBytes)
	}
	p, err := newPlan(req)
	if err != nil {
		return nil, err
	}
	nodes, now := c.cfg.Nodes(), time.Now()
	sources, starting := c.rank(ctx, nodes, &nodev1.RankSamplesRequest{TimeMs: now.UnixMilli(), Topic: req.Topic, Group: req.Group, Fields: p.rankedFields()})
	last := tickOf(now.Truncate(Interval))
	sources = slices.DeleteFunc(sources, func(s source) bool { return s.last < last-staleTicks })
	ids := make([]string, len(sources))
	for i, s := range sources {
		ids[i], last = s.id, min(last, s.last)
	}

	ticks := int32(req.Range / Interval)
	step := (ticks + maxPoints - 1) / maxPoints
	points := ticks / step
	selections := p.selections(sources)
	responses := callNodes(ctx, c, ids, func(ctx context.Context, i int, peer Peer) (*nodev1.ReadSamplesResponse, error) {
		return peer.ReadSamples(ctx, &nodev1.ReadSamplesRequest{
			LastTick: last + sources[i].offset, StepTicks: step, Points: points, Topic: req.Topic, Group: req.Group, Selections: selections,
		})
	})
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	d := &Dashboard{Start: timeOf(last - int64((points-1)*step)), Step: time.Duration(step) * Interval, Points: int(points)}
	parts := make(map[string]*nodev1.ReadSamplesResponse)
	oldest := last
	for i, res := range responses {
		if len(res.GetResults()) == len(selections) && len(res.GetSeconds()) == d.Points {
			parts[ids[i]], oldest = res, min(oldest, sources[i].first)
		}
	}
	for _, s := range sources {
		if parts[s.id] != nil && s.first > max(oldest+windowTicks, tickOf(d.Start)) {
			d.LateNodes = append(d.LateNodes, LateNode{s.id, timeOf(s.first)})
		}
	}
	d.MissingNodes = slices.DeleteFunc(slices.Clone(nodes), func(id string) bool { return parts[id] != nil || slices.Contains(starting, id) })
	d.Panels = p.evaluate(parts, d.Points)
	return d, nil
}

// rank returns the nodes that have samples. If there are none because the cluster has just started, it returns the
// nodes that are about to take their first sample instead, which should not be reported as missing.
func (c *Cluster) rank(ctx context.Context, nodes []string, req *nodev1.RankSamplesRequest) (sources []source, starting []string) {
	responses := callNodes(ctx, c, nodes, func(ctx context.Context, _ int, p Peer) (*nodev1.RankSamplesResponse, error) {
		return p.RankSamples(ctx, req)
	})
	for i, res := range responses {
		switch offset := res.GetClockOffset(); {
		case res == nil:
		case res.GetLastTick() == 0:
			starting = append(starting, nodes[i])
		case len(res.GetRankings()) == len(req.GetFields()):
			sources = append(sources, source{nodes[i], offset, res.GetFirstTick() - offset, res.GetLastTick() - offset, res.GetRankings()})
		}
	}
	if len(sources) > 0 {
		return sources, nil
	}
	return nil, starting
}
