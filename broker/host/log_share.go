package host

import "github.com/streamhouse/streamhouse/fsm"

// replicaCount returns the number of replicas among which this node divides its budgets. It is at least the node's fair
// share of the cluster's replicas, because a new node receives them one after another.
func (h *Host) replicaCount(view *fsm.View) int64 {
	assigned, nodes := 0, 0
	for _, sh := range view.Shards() {
		for _, r := range sh.Replicas {
			if r.GetNodeId() == h.cfg.NodeID {
				assigned++
				break
			}
		}
	}
	for _, n := range view.Nodes() {
		if n.State == fsm.NodeActive {
			nodes++
		}
	}
	fair := len(view.ShardNumbers()) * fsm.ReplicationFactor / max(nodes, fsm.ReplicationFactor)
	return int64(max(assigned, fair, 1))
}

// logLimits returns the log size at which each replica takes a checkpoint, and how much of its log it then keeps.
// LogMaxBytes applies to the whole node, so each replica must truncate its log well before the total reaches that limit.
func (h *Host) logLimits(view *fsm.View) (checkpointBytes, retainBytes int64) {
	share := max(h.cfg.LogMaxBytes/(4*h.replicaCount(view)), 1)
	return min(h.cfg.CheckpointBytes, share), min(h.cfg.LogRetainBytes, share)
}

// shareLog adjusts the log limits of the running replicas to their number, which changes as the cluster grows or
// shrinks.
func (h *Host) shareLog(view *fsm.View) {
	checkpointBytes, retainBytes := h.logLimits(view)
	for _, sh := range h.All() {
		sh.SetLogLimits(checkpointBytes, retainBytes)
	}
}
