package node

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/host"
	"github.com/streamhouse/streamhouse/cluster/linkcheck"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/observability"
	"github.com/streamhouse/streamhouse/storage/object"
)

// startReporter starts the component that reports this node's state to other nodes. It also logs when the node starts
// or stops rejecting writes.
func (n *Node) startReporter(ctx context.Context, st *stack) {
	store := object.WithRetry(n.bucketNoRetry, object.RetryConfig{Tries: 2, Metrics: n.objectMetrics})
	links := linkcheck.New(linkcheck.Config{
		NodeID: n.cfg.NodeID, Nodes: func() []*fsm.Node { return n.group.View().Nodes() }, Gossip: n.gossip, Dial: n.dialNode,
		HandshakeProblem: n.ports.store.PeerProblem, Logger: n.log.With("logger", "node"), Registerer: n.reg,
	})
	st.push("link checker", serve(ctx, "link checker", n.fatal, links.Run).stop)
	n.reporter = &host.Reporter{
		Version: observability.Build().Version, ObjectStore: object.Redact(n.cfg.ObjectStore), CheckWritable: n.shards.CheckWritable,
		CheckStore:         func(ctx context.Context) error { return n.checkStore(ctx, store) },
		CertificateProblem: n.ports.store.Problem,
		Announce:           n.gossip.SetRejectsWrites,
		ShardLimits:        n.shards.ShardLimits,
		Merges:             n.mergeReport,
		History:            n.historyReport,
		Disk:               n.shards.DiskUsage,
		LogOutputBlocked:   n.logOutputBlocked,
		ConnectionProblem:  n.ports.gate.Problem,
		ReplicaProblem:     n.shards.ReplicaProblem,
		LinkFaults:         links.Faults,
		Busy:               n.busy,
		HeaviestClient:     n.clients.Heaviest,
		Delayed:            func() bool { return n.gossip.Fitness(n.cfg.NodeID).Busy != 0 },
		Events:             &n.events,
		NodeID:             n.cfg.NodeID,
		Logger:             n.log.With("logger", "node"),
	}
	st.push("reporter", serve(ctx, "reporter", n.fatal, n.reporter.Run).stop)
}

// freshNodes returns the incarnations, by node id, of the gossip members that have not joined a cluster yet.
func (n *Node) freshNodes() map[string]string {
	fresh := make(map[string]string)
	for _, m := range n.gossip.Members() {
		if m.Fresh && !m.Leaving {
			fresh[m.NodeID] = m.Incarnation
		}
	}
	return fresh
}
