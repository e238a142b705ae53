package fsm

import (
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func init() {
	declare((*mutation).registerNode, commandRules{})
	declare((*mutation).setNodeState, commandRules{})
	declare((*mutation).removeNode, commandRules{})
	declare((*mutation).cordonNode, commandRules{level: FeatureLevelCordons})
}

func nodeNotFound(id string) *Rejection {
	return reject(reason.NodeNotFound, "node %s does not exist", quoteShort(id))
}

// setNode inserts or replaces a node in the sorted list.
func (m *mutation) setNode(n *Node) {
	i, ok := m.nodeIndex(n.ID)
	nodes := slices.Clone(m.nodes)
	if ok {
		nodes[i] = n
	} else {
		nodes = slices.Insert(nodes, i, n)
	}
	m.nodes = nodes
}

func validateRegistration(c *metav1.RegisterNode) *Rejection {
	if err := ValidateNodeID(c.GetNodeId()); err != nil {
		return invalid("node_id", "%v", err)
	}
	if !isName(c.GetIncarnation(), maxNodeIDBytes) {
		return invalid("incarnation", "%s is not a valid id", quoteShort(c.GetIncarnation()))
	}
	if r := validateReplicaID("metadata_replica_id", c.GetMetadataReplicaId(), c.GetNodeId()); r != nil {
		return r
	}
	for _, f := range []struct {
		name, value string
		required    bool
	}{
		{"zone", c.GetZone(), false},
		{"raft_addr", c.GetRaftAddr(), true},
		{"grpc_addr", c.GetGrpcAddr(), false},
		{"http_addr", c.GetHttpAddr(), false},
		{"gossip_addr", c.GetGossipAddr(), false},
	} {
		if r := validateString(f.name, f.value, f.required); r != nil {
			return r
		}
	}
	return nil
}

// registerNode adds a node, or updates the incarnation or the addresses of a known node. If the incarnation is new, it
// marks all replicas of the previous incarnation as lost. The proposer must have verified that the previous incarnation
// has stopped.
func (m *mutation) registerNode(c *metav1.RegisterNode) *Rejection {
	if r := validateRegistration(c); r != nil {
		return r
	}
	if c.GetFeatureLevel() < m.featureLevel {
		return wrongState("the cluster is at feature level %d, but node %s supports only level %d; upgrade the node",
			m.featureLevel, c.GetNodeId(), c.GetFeatureLevel())
	}
	if m.featureLevel >= FeatureLevelListeners {
		if r := validateListeners(c.GetListeners()); r != nil {
			return r
		}
	}
	n := &Node{
		ID:                c.GetNodeId(),
		Incarnation:       c.GetIncarnation(),
		MetadataReplicaID: c.GetMetadataReplicaId(),
		Zone:              c.GetZone(),
		RaftAddr:          c.GetRaftAddr(),
		GossipAddr:        c.GetGossipAddr(),
		FeatureLevel:      c.GetFeatureLevel(),
		State:             metav1.NodeState_NODE_STATE_ACTIVE,
		RegisteredMs:      c.GetTimeMs(),
		Listeners:         m.Listeners(c, c.GetListeners()),
	}
	if known, ok := m.Node(n.ID); ok {
		// Incarnations are ULIDs, which sort by creation time.
		if n.Incarnation < known.Incarnation {
			return reject(reason.NodeIDInUse,
				"node id %s is in use by a newer incarnation", n.ID)
		}
		n.State, n.Number, n.Cordoned = known.State, known.Number, known.Cordoned
		if n.Incarnation > known.Incarnation {
			m.markReplicasLost(n.ID)
		}
	}
	if len(m.nodes) == 0 {
		m.endOutage(c.GetTimeMs())
	}
	m.setNode(n)
	m.numberNodes()
	return nil
}

// markReplicasLost marks all replicas of a node as lost.
func (m *mutation) markReplicasLost(nodeID string) {
	for _, s := range m.Shards() {
		for _, r := range s.Replicas {
			if r.GetNodeId() == nodeID {
				m.setReplicaState(s.Number, r.GetReplicaId(), metav1.ReplicaState_REPLICA_STATE_LOST)
			}
		}
	}
}

func (m *mutation) setNodeState(c *metav1.SetNodeState) *Rejection {
	known, ok := m.Node(c.GetNodeId())
	if !ok {
		return nodeNotFound(c.GetNodeId())
	}
	if c.GetForShrink() && m.scaling.ShrinkTo == "" {
		return wrongState("node %s stays in the cluster, because the shrink was canceled", known.ID)
	}
	switch c.GetState() {
	case metav1.NodeState_NODE_STATE_ACTIVE:
	case metav1.NodeState_NODE_STATE_DRAINING, metav1.NodeState_NODE_STATE_DECOMMISSIONING:
		active := func(n *Node) bool { return n.ID != known.ID && n.State == metav1.NodeState_NODE_STATE_ACTIVE }
		if !slices.ContainsFunc(m.nodes, active) {
			return reject(reason.CannotPlaceReplicas,
				"node %s is the last active node", known.ID)
		}
	default:
		return invalid("state", "unknown node state %d", c.GetState())
	}
	if m.featureLevel >= FeatureLevelSafeguards {
		if r := m.checkNodeState(known, c); r != nil {
			return r
		}
	}
	n := *known
	n.State = c.GetState()
	m.setNode(&n)
	return nil
}

// cordonNode needs no safety check, because a cordoned node still leads the Raft groups that no other node can.
func (m *mutation) cordonNode(c *metav1.CordonNode) *Rejection {
	known, ok := m.Node(c.GetNodeId())
	if !ok {
		return nodeNotFound(c.GetNodeId())
	}
	n := *known
	n.Cordoned = c.GetCordoned()
	m.setNode(&n)
	return nil
}

// removeNode removes a decommissioning node that holds no replicas. Removing an unknown node succeeds.
func (m *mutation) removeNode(c *metav1.RemoveNode) *Rejection {
	i, ok := m.nodeIndex(c.GetNodeId())
	if !ok {
		return nil
	}
	n := m.nodes[i]
	switch {
	case n.Incarnation != c.GetIncarnation():
		return wrongState("node %s does not have the incarnation specified in the request", n.ID)
	case n.State != metav1.NodeState_NODE_STATE_DECOMMISSIONING:
		return wrongState("node %s is not being decommissioned", n.ID)
	}
	for _, s := range m.Shards() {
		for _, r := range s.Replicas {
			if r.GetNodeId() == n.ID {
				return wrongState("node %s is still assigned a replica of shard %d", n.ID, s.Number)
			}
		}
	}
	m.nodes = slices.Delete(slices.Clone(m.nodes), i, i+1)
	return nil
}

// numberNodes assigns the next number to each node that has none. Numbers are never reused.
func (m *mutation) numberNodes() {
	if m.featureLevel < FeatureLevelListeners {
		return
	}
	for _, n := range m.nodes {
		if n.Number == 0 {
			numbered := *n
			m.lastNodeNumber++
			numbered.Number = m.lastNodeNumber
			m.setNode(&numbered)
		}
	}
}
