package metadata

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/topiclabel"
)

var stateLabels = map[fsm.ShardState]string{
	fsm.ShardStarting: "starting", fsm.ShardActive: "active", fsm.ShardDraining: "draining", fsm.ShardRetired: "retired",
}

// collector reads the metadata at scrape time.
type collector struct {
	group      func() *Group
	filter     topiclabel.Filter
	topics     *prometheus.Desc
	shards     *prometheus.Desc
	states     *prometheus.Desc
	openMoves  *prometheus.Desc
	nodes      *prometheus.Desc
	partitions *prometheus.Desc
	applied    *prometheus.Desc
	commit     *prometheus.Desc
	term       *prometheus.Desc
	leader     *prometheus.Desc
	logBytes   *prometheus.Desc
	logCache   *prometheus.Desc
}

var _ prometheus.Collector = (*collector)(nil)

// RegisterMetrics registers the metrics of the metadata group. The group function may return nil, because a node serves
// metrics before it has joined a cluster.
func RegisterMetrics(reg prometheus.Registerer, group func() *Group, filter topiclabel.Filter) {
	c := &collector{
		group: group, filter: filter,
		topics: prometheus.NewDesc("streamhouse_topics_total",
			"Number of topics in the cluster, according to this node's metadata.", nil, nil),
		shards: prometheus.NewDesc("streamhouse_shards",
			"Number of active and draining shards, with or without a leader, according to this node's metadata.", nil, nil),
		states: prometheus.NewDesc("streamhouse_shards_by_state",
			"Number of shards in each state, according to this node's metadata.", []string{"state"}, nil),
		openMoves: prometheus.NewDesc("streamhouse_moves_open",
			"Number of moves between shards that are in progress, according to this node's metadata.", nil, nil),
		nodes: prometheus.NewDesc("streamhouse_nodes_registered",
			"Number of registered nodes, alive or not, according to this node's metadata.", nil, nil),
		partitions: prometheus.NewDesc("streamhouse_partitions_total",
			"Number of partitions of a topic, according to this node's metadata.", []string{"topic"}, nil),
		applied: prometheus.NewDesc("streamhouse_metadata_applied_index",
			"Index of the last metadata command that this node has applied.", nil, nil),
		commit: prometheus.NewDesc("streamhouse_metadata_commit_index",
			"Commit index of the metadata group, as known to this node.", nil, nil),
		term: prometheus.NewDesc("streamhouse_metadata_term",
			"Current Raft term of the metadata group, as known to this node.", nil, nil),
		leader: prometheus.NewDesc("streamhouse_metadata_leader",
			"Whether this node is the leader of the metadata group (1) or not (0).", nil, nil),
		logBytes: prometheus.NewDesc("streamhouse_metadata_log_bytes",
			"Size of this node's metadata log in bytes.", nil, nil),
		logCache: prometheus.NewDesc("streamhouse_metadata_log_cache_bytes",
			"Memory used by the cached entries of this node's metadata log, in bytes.", nil, nil),
	}
	reg.MustRegister(c)
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.topics
	ch <- c.shards
	ch <- c.states
	ch <- c.openMoves
	ch <- c.nodes
	ch <- c.partitions
	ch <- c.applied
	ch <- c.commit
	ch <- c.term
	ch <- c.leader
	ch <- c.logBytes
	ch <- c.logCache
	describeTrash(ch)
}

// Collect implements prometheus.Collector. Until there is a group, it reports only zero topics and zero shards.
func (c *collector) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value float64) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value)
	}
	g := c.group()
	if g == nil {
		gauge(c.topics, 0)
		gauge(c.shards, 0)
		return
	}
	v := g.View()
	r := g.replica.Raft()
	isLeader := 0.0
	if g.IsLeader() {
		isLeader = 1
	}
	gauge(c.topics, float64(v.NumTopics()))
	gauge(c.shards, float64(len(v.ShardsIn(fsm.ShardActive, fsm.ShardDraining))))
	for state, label := range stateLabels {
		ch <- prometheus.MustNewConstMetric(c.states, prometheus.GaugeValue, float64(len(v.ShardsIn(state))), label)
	}
	gauge(c.openMoves, float64(len(v.OpenMoves())))
	gauge(c.nodes, float64(len(v.Nodes())))
	gauge(c.applied, float64(v.Index()))
	gauge(c.commit, float64(r.CommitIndex()))
	gauge(c.term, float64(r.CurrentTerm()))
	gauge(c.leader, isLeader)
	gauge(c.logBytes, float64(g.replica.LogBytes()))
	gauge(c.logCache, float64(g.replica.LogCacheMemoryBytes()))
	collectTrash(v, gauge)
	others := 0
	for t := range v.Topics() {
		if c.filter.Label(t.Name) == topiclabel.Other {
			others += t.NumPartitions()
			continue
		}
		ch <- prometheus.MustNewConstMetric(c.partitions, prometheus.GaugeValue, float64(t.NumPartitions()), t.Name)
	}
	if !c.filter.All() {
		ch <- prometheus.MustNewConstMetric(c.partitions, prometheus.GaugeValue, float64(others), topiclabel.Other)
	}
}
