package charts

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/internal/sampling"
)

// testNode is a sampler whose metrics a test sets directly.
type testNode struct {
	*Sampler

	values  map[fieldKey][]float64
	skew    time.Duration                   // how far the node's clock is ahead
	failure func(ctx context.Context) error // if set, every request fails with its result
}

type fieldKey struct {
	field *Field
	key   sampling.Key
}

func newTestNode() *testNode {
	n := &testNode{values: make(map[fieldKey][]float64)}
	n.Sampler = NewSampler(SamplerConfig{
		Shards: func() []uint32 { return []uint32{0} }, Leads: func(shard uint32) bool { return shard == 0 },
		LedPartitions: func() int { return 2 },
	})
	n.cfg.Registry.MustRegister(n)
	return n
}

func (*testNode) Describe(chan<- *prometheus.Desc) {}
func (*testNode) Collect(chan<- prometheus.Metric) {}

func (n *testNode) Sample(add sampling.AddFunc) {
	for k, values := range n.values {
		add(sampling.Field(k.field.id), k.key, values...)
	}
}

func (n *testNode) set(f *Field, key sampling.Key, values ...float64) {
	n.values[fieldKey{f, key}] = values
}

// count adds one interval of the given rate to a counter.
func (n *testNode) count(f *Field, key sampling.Key, perSecond float64) {
	if n.values[fieldKey{f, key}] == nil {
		n.set(f, key, 0)
	}
	n.values[fieldKey{f, key}][0] += perSecond * Interval.Seconds()
}

// remote serves a node like the RPCs do, including the encoding of the responses.
type remote struct{ node *testNode }

func transmit[R any, P interface {
	*R
	proto.Message
}](ctx context.Context, n *testNode, res P) (P, error) {
	if n.failure != nil {
		return nil, n.failure(ctx)
	}
	encoded, err := proto.Marshal(res)
	if err != nil {
		return nil, err
	}
	received := P(new(R))
	return received, proto.Unmarshal(encoded, received)
}

func (r remote) RankSamples(ctx context.Context, req *nodev1.RankSamplesRequest, _ ...grpc.CallOption) (*nodev1.RankSamplesResponse, error) {
	req = proto.CloneOf(req)
	req.TimeMs -= r.node.skew.Milliseconds() // all nodes of a test read the same clock
	res, err := r.node.RankSamples(req)
	if err != nil {
		return nil, err
	}
	return transmit(ctx, r.node, res)
}

func (r remote) ReadSamples(ctx context.Context, req *nodev1.ReadSamplesRequest, _ ...grpc.CallOption) (*nodev1.ReadSamplesResponse, error) {
	res, err := r.node.ReadSamples(req)
	if err != nil {
		return nil, err
	}
	return transmit(ctx, r.node, res)
}

func (r remote) GetTopicRates(ctx context.Context, _ *nodev1.GetTopicRatesRequest, _ ...grpc.CallOption) (*nodev1.GetTopicRatesResponse, error) {
	return transmit(ctx, r.node, r.node.GetTopicRates())
}

// testCluster has the nodes n1, n2 and n3, and serves requests on n1. Tests run it in a synctest bubble.
type testCluster struct {
	*Cluster

	tb         testing.TB
	n1, n2, n3 *testNode
}

func newTestCluster(tb testing.TB) *testCluster {
	tb.Helper()
	c := &testCluster{tb: tb, n1: newTestNode(), n2: newTestNode(), n3: newTestNode()}
	c.Cluster = NewCluster(ClusterConfig{
		NodeID: "n1", Sampler: c.n1.Sampler,
		Nodes: func() []string { return []string{"n1", "n2", "n3"} },
		Peer: func(id string) (Peer, bool) {
			return remote{map[string]*testNode{"n2": c.n2, "n3": c.n3}[id]}, true
		},
	})
	for _, n := range c.nodes() {
		n.sample(tickOf(time.Now()), 0)
	}
	return c
}

func (c *testCluster) nodes() []*testNode { return []*testNode{c.n1, c.n2, c.n3} }

// run lets the given number of intervals pass. In each, it calls work and then samples the given nodes, or all nodes.
func (c *testCluster) run(ticks int, work func(), nodes ...*testNode) {
	if nodes == nil {
		nodes = c.nodes()
	}
	for range ticks {
		<-time.After(Interval)
		work()
		for _, n := range nodes {
			n.sample(tickOf(time.Now().Add(n.skew)), Interval)
		}
	}
}

func showAll(string, string) bool { return true }

// query returns one panel. The range defaults to one minute, which has 12 points.
func (c *testCluster) query(dashboard, panel string, req Request) (*Dashboard, Panel) {
	c.tb.Helper()
	req.Dashboard, req.Panels = dashboard, []string{panel}
	if req.Range == 0 {
		req.Range = time.Minute
	}
	if req.Visible == nil {
		req.Visible = showAll
	}
	d, err := c.Dashboard(c.tb.Context(), req)
	require.NoError(c.tb, err)
	require.Len(c.tb, d.Panels, 1)
	return d, d.Panels[0]
}

// null stands for an unknown point in expectations.
const null = -1

// lines returns the series of a panel by name.
func (p Panel) lines() map[string][]float32 {
	lines := make(map[string][]float32)
	for _, s := range p.Series {
		lines[s.Name] = slices.Clone(s.Values)
		for i, v := range s.Values {
			if isAbsent(v) {
				lines[s.Name][i] = null
			}
		}
	}
	return lines
}

// latest returns the last point of each series.
func (c *testCluster) latest(dashboard, panel string, req Request) map[string]float32 {
	c.tb.Helper()
	_, p := c.query(dashboard, panel, req)
	last := make(map[string]float32)
	for name, values := range p.lines() {
		last[name] = values[len(values)-1]
	}
	return last
}

func names(lines map[string]float32) []string { return slices.Sorted(maps.Keys(lines)) }
