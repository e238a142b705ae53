package admin

import (
	"cmp"
	"context"
	"time"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// servingTimeout is how long a leader may reject writes before the status calls it stalled. Every new leader
	// rejects them until it has applied the entries of its predecessors.
	servingTimeout      = routing.QueryTimeout
	servingPollInterval = 100 * time.Millisecond
)

// groupStatus is what the responses of its replicas say about a Raft group.
type groupStatus struct {
	// best is the most up-to-date response. It is empty if no replica responded.
	best *replica.Status
	// leader is the id of the leader's node, or "" if no leader is known.
	leader string
	// stalled means that the leader does not accept writes.
	stalled bool
}

// lags reports whether a quorum cannot rely on a voter. The faults of its node count too, because the voters of an idle
// group stay in sync even if they cannot store another entry.
func (s groupStatus) lags(replicaID string, faults fitness.Causes) bool {
	return faults.DisruptsReplication() || s.best.Lags(replicaID)
}

// judgeGroup finds the leader of a Raft group, and checks that it makes progress. The status of a replica that did not
// respond is nil.
func (a *Cluster) judgeGroup(ctx context.Context, g transport.Group, statuses map[string]*replica.Status) groupStatus {
	best := cmp.Or(mostRecentStatus(statuses), new(replica.Status))
	for _, s := range statuses { // A leader that does not serve may describe itself as a follower.
		if s != nil && s.Term == best.Term && (s.Stalled || s.NotServing && a.keepsRejecting(ctx, g, s)) {
			return groupStatus{best: s, leader: fsm.NodeOf(s.ReplicaID), stalled: true}
		}
	}
	out := groupStatus{best: best, leader: fsm.NodeOf(best.LeaderReplicaID)}
	if out.leader != "" && !best.Leads() { // The leader did not respond, but its gossip may still arrive.
		faults := a.cfg.Fitness(out.leader).Faults
		out.stalled = faults.Has(fitness.DiskStalled) || faults.Has(fitness.CommitsStalled)
	}
	return out
}

// keepsRejecting polls a leader that does not serve, and reports whether that lasts for servingTimeout. The leader
// must confirm it at least once, because it may only have been shutting down.
func (a *Cluster) keepsRejecting(ctx context.Context, g transport.Group, leader *replica.Status) (confirmed bool) {
	for start := time.Now(); time.Since(start) < servingTimeout && pause.For(ctx, servingPollInterval) == nil; {
		s := a.replicaStatus(ctx, fsm.NodeOf(leader.ReplicaID), g)
		if s != nil && (!s.NotServing || s.Term != leader.Term) {
			return false
		}
		confirmed = confirmed || s != nil
	}
	return confirmed
}

// metadataStatus queries the local replica of the metadata group and its leader. If this node knows no leader, it
// queries all nodes, because only its own link to the leader may be broken.
func (a *Cluster) metadataStatus(ctx context.Context, nodes []*fsm.Node) groupStatus {
	leader, _ := a.meta.Leader()
	ids := []string{a.cfg.NodeID}
	for _, n := range nodes {
		if n.ID != a.cfg.NodeID && (leader == "" || n.ID == leader) {
			ids = append(ids, n.ID)
		}
	}
	responses := make([]*replica.Status, len(ids))
	forEachConcurrently(len(ids), func(i int) { responses[i] = a.replicaStatus(ctx, ids[i], transport.Metadata) })
	statuses := make(map[string]*replica.Status, len(ids))
	for i, id := range ids {
		statuses[id] = responses[i]
	}
	return a.judgeGroup(ctx, transport.Metadata, statuses)
}
