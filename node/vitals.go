package node

import (
	"context"
	"math"
	"path/filepath"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/vitals"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/cgroup"
)

// startVitals starts measuring this node and announcing its fitness to lead.
func (n *Node) startVitals(ctx context.Context, st *stack) error {
	warnIfMemoryIsShort(&n.cfg, cgroup.Self().MemoryLimit(), n.log.With("logger", "node"))
	registerMemoryLimit(n.reg)
	n.vitals = vitals.New(vitals.Config{
		NodeID: n.cfg.NodeID, Gossip: n.gossip, Transport: n.transport, Lease: n.cfg.Raft.Lease,
		Bucket: n.bucketNoRetry, StoreFailing: n.store.Failing, RunFile: n.runFile(), Process: n.env.ProcessUsage, Traffic: &n.traffic,
		Replicas: func() []*replica.Replica {
			replicas := []*replica.Replica{n.group.Replica()}
			for _, sh := range n.shards.All() {
				replicas = append(replicas, sh.Replica())
			}
			return replicas
		},
		HasLeader: func() bool {
			_, ok := n.group.Leader()
			return ok
		},
		OtherAddrs: func() (addrs []string) {
			for _, other := range n.group.View().Nodes() {
				if other.ID != n.cfg.NodeID {
					addrs = append(addrs, other.RaftAddr)
				}
			}
			return addrs
		},
		NewestObject: func() string { return newestObject(n.group.View()) },
		Cordoned:     func() bool { return n.group.View().Cordoned(n.cfg.NodeID) },
		Logger:       n.log.With("logger", "node"), Events: &n.events, Registerer: n.reg,
	})
	st.push("vitals", serve(ctx, "vitals", n.fatal, n.vitals.Run).stop)
	return nil
}

// newestObject returns the name of the last object with records that was uploaded, or "". Unlike an old one, it cannot
// have moved to an archive that no node can read.
func newestObject(view *fsm.View) (name string) {
	var newestMs int64
	for t := range view.StoredTopics() {
		for p := range locate.PartitionsOf(view, t.PartitionIDs) {
			if len(p.Segments) == 0 {
				continue
			}
			last := &p.Segments[len(p.Segments)-1]
			if _, ms := last.UploadTimes(); ms > newestMs && !fsm.IsLost(last.Object) {
				name, newestMs = last.Object, ms
			}
		}
	}
	return name
}

// busy returns what the node's own work saturates, and the topic with most of its traffic. Both may be empty.
func (n *Node) busy() (description, topic string) {
	if description = n.vitals.Busy(); description != "" {
		topic = n.meter.BusiestTopic(n.group.View())
	}
	return description, topic
}

func (n *Node) runFile() string { return filepath.Join(n.cfg.DataDir, "running.json") }

// recordShutdown runs after all other components have stopped. An exit with a fatal error counts as a crash.
func (n *Node) recordShutdown() error {
	if n.failed.Load() {
		return nil
	}
	if err := vitals.RecordShutdown(n.runFile()); err != nil {
		n.log.Warn("failed to record the shutdown; the next start will count it as a crash", "error", err)
	}
	return nil
}

// metadataSuccessorRank implements replica.Config.SuccessorRank for the metadata group.
func (n *Node) metadataSuccessorRank(replicaID string) int {
	group, id := n.resolver.Metadata.Load(), fsm.NodeOf(replicaID)
	if group == nil || !n.alive(id) {
		return math.MaxInt
	}
	state := n.gossip.Fitness(id)
	rank := 2 * group.View().MetadataLeaderHandicap(id, state.Faults)
	if !state.Fit() {
		rank++ // A recovering node comes after the others with its handicap.
	}
	return rank
}
