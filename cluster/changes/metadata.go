package changes

import (
	"context"
	"fmt"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
)

const (
	// maxDelay is how late a node may record a change. It is short enough for events.Timeline to merge the record with
	// those of the other nodes.
	maxDelay = 10 * time.Second
	// contactCheckInterval is the interval at which a node checks its contact with the leader while nothing changes.
	contactCheckInterval = maxDelay / 4
)

// Metadata is the metadata group. *metadata.Group implements it.
type Metadata interface {
	// View returns the state that this node has applied. It never blocks.
	View() *fsm.View
	// Watch returns a channel that is closed at the next change of View.
	Watch() <-chan struct{}
	// Barrier blocks until View reflects everything that was committed before the call, or until ctx is done.
	Barrier(ctx context.Context) error
	// Leader returns the node that this node believes to be the leader.
	Leader() (nodeID string, ok bool)
	// CurrentAt returns when this node last led the group or heard from its leader.
	CurrentAt() time.Time
}

// RecordMetadata records the changes of nodes, shards, replicas, moves, mirrors, queues and the feature level until ctx is
// done. It skips the changes that the node applies while it catches up, at startup or after it was cut off or frozen.
// They would get the wrong time, and the other nodes have recorded them.
func RecordMetadata(ctx context.Context, meta Metadata, log *events.Log, metrics *Metrics) {
	tick := time.NewTicker(contactCheckInterval)
	defer tick.Stop()
	var before *fsm.View
	var queues *queueRecorder
	var currentAt time.Time // as of the previous iteration, because the contact resumes before the missed changes arrive
	for {
		changed := meta.Watch()
		if before == nil || time.Since(currentAt) > maxDelay {
			if meta.Barrier(ctx) != nil {
				return // ctx is done, or the group is closed
			}
			before, currentAt = meta.View(), time.Now()
			queues = newQueueRecorder(log, before)
		}
		after := meta.View()
		recordChanges(log, before, after)
		recordMoves(log, metrics, before, after)
		queues.update(after, time.Now())
		before = after
		if at := meta.CurrentAt(); at.After(currentAt) {
			currentAt = at
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-tick.C:
		}
	}
}

func recordChanges(log *events.Log, before, after *fsm.View) {
	if before.ClusterID() == "" {
		return
	}
	if level := after.FeatureLevel(); level > before.FeatureLevel() {
		log.Record(keyed(events.Event{
			Kind:    events.KindNode,
			Message: fmt.Sprintf("The cluster switched to feature level %d, which all of its nodes support.", level),
		}))
	}
	for _, t := range after.EvictedSince(before) {
		log.Record(keyed(events.Event{
			Kind: events.KindStorage, Severity: events.Warning,
			Message: fmt.Sprintf("The deleted topic %s (%x) can no longer be restored. It was the smallest in the trash, "+
				"which had reached a limit on partitions.", t.Name, t.UUID[:4]),
		}))
	}
	recordMirrors(log, before, after)
	recordShrink(log, before, after)
	if after.SamePlacement(before) {
		return
	}
	recordShards(log, before, after)
	recordNodes(log, before, after)
	if after.NumTopics() > 0 { // a new cluster places all of its replicas, but has nothing to copy
		recordReplicas(log, before, after, "The cluster placed a new replica of "+events.ShardList+" on node %s, which catches up from the leader.")
		recordReplicas(log, after, before, "The cluster retired the replica of "+events.ShardList+" on node %s.")
	}
}

// keyed identifies an event by its message, which is the same on all nodes.
func keyed(e events.Event) events.Event {
	e.Key = e.Message
	return e
}

var stateMessages = map[fsm.NodeState]string{
	fsm.NodeActive:          "Node %s is active again and can hold replicas.",
	fsm.NodeDraining:        "Node %s is being drained. Its replicas and leaders move to other nodes.",
	fsm.NodeDecommissioning: "Node %s is being decommissioned. It is removed once its replicas have moved to other nodes.",
}

func recordNodes(log *events.Log, before, after *fsm.View) {
	record := func(kind events.Kind, severity events.Severity, format, node string) {
		log.Record(keyed(events.Event{Kind: kind, Severity: severity, Node: node, Message: fmt.Sprintf(format, node)}))
	}
	for _, n := range after.Nodes() {
		switch old, existed := before.Node(n.ID); {
		case !existed:
			record(events.KindNode, events.Info, "Node %s joined the cluster.", n.ID)
		case old.Incarnation != n.Incarnation:
			record(events.KindRepair, events.Warning, "Node %s rejoined with an empty data directory. Its replicas are rebuilt from the other nodes.", n.ID)
		case old.MetadataReplicaID != n.MetadataReplicaID:
			record(events.KindRepair, events.Warning, "Node %s replaced its missing or corrupt replica of the metadata group.", n.ID)
		case old.State != n.State:
			record(events.KindNode, events.Info, stateMessages[n.State], n.ID)
		}
		switch was := before.Cordoned(n.ID); {
		case n.Cordoned && !was:
			record(events.KindNode, events.Info, "Node %s was cordoned. It transfers its leaderships to other nodes, and keeps its replicas.", n.ID)
		case was && !n.Cordoned:
			record(events.KindNode, events.Info, "Node %s was uncordoned and can lead again.", n.ID)
		}
	}
	for _, n := range before.Nodes() {
		if _, exists := after.Node(n.ID); !exists {
			record(events.KindNode, events.Info, "Node %s was removed from the cluster.", n.ID)
		}
	}
}

// recordReplicas records an event for each replica that is in one view and not in the other. format takes the node's
// id.
func recordReplicas(log *events.Log, without, with *fsm.View, format string) {
	for _, sh := range with.Shards() {
		other, ok := without.Shard(sh.Number)
		if !ok || other == sh || with.ShardState(sh.Number) == fsm.ShardStarting {
			continue
		}
		for _, r := range sh.Replicas {
			if _, listed := other.Replica(r.GetReplicaId()); !listed {
				log.Record(keyed(events.Event{
					Kind: events.KindRepair, Node: r.GetNodeId(), Shards: []uint32{sh.Number}, Message: fmt.Sprintf(format, r.GetNodeId()),
				}))
			}
		}
	}
}
