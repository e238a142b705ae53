package health

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	pollInterval = 500 * time.Millisecond
	// Two nodes that check at the same time would each rely on the other to stay up. Each node therefore has its own
	// time slot, based on the wall clock. A node is not allowed to stop in the last slotMargin of its slot, which
	// leaves time for the stop signal to arrive and allows for clock skew.
	slotLength = 5 * time.Second
	slotMargin = 2 * time.Second
)

// AwaitStop polls status until the responding node can be stopped safely, and returns the reason why stopping is safe.
// It calls onWait whenever the reason for waiting changes. If status fails, AwaitStop returns the error without
// retrying, because an unresponsive node does not contribute to any quorum.
func AwaitStop(ctx context.Context, status func(context.Context) (client.Cluster, error), onWait func(reason string)) (string, error) {
	var (
		committed  Commits
		lastReason string
	)
	for {
		start := time.Now()
		c, err := status(ctx)
		if err != nil && (ctx.Err() == nil || lastReason == "") {
			return "", err
		}
		if ctx.Err() != nil {
			return "", fmt.Errorf("not safe to stop the node yet: %s", lastReason)
		}
		if reason := reasonNotToWait(c); reason != "" {
			return reason, nil
		}
		reason := "waiting for its time slot"
		if committed != nil { // followers always trail slightly, so compare them with the previous status
			if stayReason := reasonToStay(c, committed); stayReason != "" {
				reason = stayReason
			} else if inOwnSlot(c, start, time.Now()) {
				return "no Raft group needs it for quorum", nil
			}
		}
		if reason != lastReason {
			onWait(reason)
		}
		committed, lastReason = CommitsOf(c), reason
		_ = pause.For(ctx, pollInterval) // the next iteration checks ctx
	}
}

// nodeIndex returns the index of the responding node in c.Nodes, or -1.
func nodeIndex(c client.Cluster) int {
	return slices.IndexFunc(c.Nodes, func(n client.Node) bool { return n.ID == c.AskedNode })
}

// reasonNotToWait returns the reason why the responding node gains nothing by waiting, or "" if waiting might help.
func reasonNotToWait(c client.Cluster) string {
	switch {
	case c.Founding != nil:
		return "it has not joined a cluster yet"
	case len(c.Nodes) == 0: // the node has just started
		return ""
	case wasRemoved(c):
		return "it is not a member of the cluster"
	case len(c.Nodes) < replicationFactor && !c.Outdated:
		return "a cluster of fewer than 3 nodes cannot tolerate a stopped node, and will be unavailable until it restarts"
	case isIsolated(c):
		return "it cannot reach any other node"
	}
	return ""
}

// wasRemoved reports whether the responding node was removed from the cluster. A node can lose contact with the
// metadata group before it applies its own removal, so a decommissioning node with an outdated status also counts as
// removed. Because the node's metadata may be stale, wasRemoved always returns false while the node is a voter of any
// shard.
func wasRemoved(c client.Cluster) bool {
	removed := nodeIndex(c) < 0 || c.Outdated && c.Nodes[nodeIndex(c)].State == client.NodeDecommissioning
	return removed && !slices.ContainsFunc(c.Shards, func(s client.Shard) bool {
		return slices.ContainsFunc(s.Replicas, func(r client.Replica) bool { return r.Node == c.AskedNode && r.Role == client.RoleVoter })
	})
}

// isIsolated reports whether the responding node knows no leader and sees no other live or responsive node.
func isIsolated(c client.Cluster) bool {
	return c.MetadataLeader == "" && !slices.ContainsFunc(c.Nodes, func(n client.Node) bool {
		return n.ID != c.AskedNode && (n.Alive || n.Report.Version != "")
	})
}

// reasonToStay returns why the responding node must keep running, or "" if it can stop. Unlike Report.StopImpacts, it
// also considers leaderless Raft groups, because they may need the node to elect a leader.
func reasonToStay(c client.Cluster, committed Commits) string {
	// A sick node cannot catch up with the metadata group. It may stop if the responses of the others show a quorum.
	if nodeIndex(c) < 0 || c.Outdated && c.Fitness[c.AskedNode].State != client.FitnessUnfit {
		return "it has lost contact with the metadata group"
	}
	alive := make(map[string]bool, len(c.Nodes))
	for _, n := range c.Nodes {
		alive[n.ID] = n.Alive
	}
	var groups []string
	if assessMetadata(c).needs(c, c.Nodes[nodeIndex(c)]) {
		groups = append(groups, "the metadata group")
	}
	var shards []uint32
	for _, s := range withoutStartingShards(c).Shards {
		if neededForQuorum(c, s, c.AskedNode, committed[s.Number], alive) {
			shards = append(shards, s.Number)
		}
	}
	if len(shards) > 0 {
		groups = append(groups, FormatShards(shards))
	}
	if len(groups) == 0 {
		return ""
	}
	return strings.Join(groups, " and ") + " would lose quorum without it"
}

// inOwnSlot reports whether the interval from start to end lies within the responding node's time slot.
func inOwnSlot(c client.Cluster, start, end time.Time) bool {
	slot := start.UnixNano() / int64(slotLength)
	slotDeadline := time.Unix(0, (slot+1)*int64(slotLength)).Add(-slotMargin)
	return slot%int64(len(c.Nodes)) == int64(nodeIndex(c)) && end.Before(slotDeadline)
}
