package fsm

import (
	"cmp"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func init() {
	declare((*mutation).setScaling, commandRules{level: FeatureLevelMoves, subject: movesSubject})
	declare((*mutation).pinPartitions, commandRules{level: FeatureLevelMoves, subject: movesSubject})
}

// BalanceMode says what the balancer does.
type BalanceMode = metav1.BalanceMode

// The modes of the balancer.
const (
	BalancePlan = metav1.BalanceMode_BALANCE_MODE_PLAN
	BalanceOn   = metav1.BalanceMode_BALANCE_MODE_ON
	BalanceOff  = metav1.BalanceMode_BALANCE_MODE_OFF
)

// Scaling holds the operator's settings for the controller and the balancer.
type Scaling struct {
	// AutoShards lets the controller add shards as nodes join.
	AutoShards bool
	// ShardTarget is the number of shards that an operator has requested, or 0.
	ShardTarget uint32
	Balance     BalanceMode
	// ShrinkTo is the node to which the cluster is shrinking, or empty.
	ShrinkTo string
}

// Scaling returns the scaling settings. A cluster that an older release created keeps its shards, and its balancer only
// plans.
func (v *View) Scaling() Scaling {
	s := v.scaling
	s.Balance = cmp.Or(s.Balance, BalancePlan)
	return s
}

// with returns the settings after a change. c may be nil.
func (s Scaling) with(c *metav1.SetScaling) Scaling {
	if c == nil {
		return s
	}
	if c.AutoShards != nil {
		s.AutoShards = c.GetAutoShards()
	}
	if c.ShardTarget != nil {
		s.ShardTarget = c.GetShardTarget()
	}
	if c.ShrinkTo != nil {
		s.ShrinkTo = c.GetShrinkTo()
	}
	s.Balance = cmp.Or(c.GetBalance(), s.Balance)
	return s
}

// proto returns nil for the zero value, so that the snapshots of older clusters do not change.
func (s Scaling) proto() *metav1.SetScaling {
	if s == (Scaling{}) {
		return nil
	}
	return &metav1.SetScaling{AutoShards: &s.AutoShards, ShardTarget: &s.ShardTarget, Balance: s.Balance, ShrinkTo: &s.ShrinkTo}
}

func (m *mutation) setScaling(c *metav1.SetScaling) *Rejection {
	if c.GetShardTarget() > MaxShards {
		return invalid("shard_target", "got %d; must be at most %d", c.GetShardTarget(), MaxShards)
	}
	if mode := c.GetBalance(); mode < 0 || mode > BalanceOff {
		return invalid("balance", "got %d; must be PLAN, ON or OFF", mode)
	}
	if _, ok := m.Node(c.GetShrinkTo()); !ok && c.GetShrinkTo() != "" {
		return nodeNotFound(c.GetShrinkTo())
	}
	next := m.scaling.with(c)
	if next.ShrinkTo != m.scaling.ShrinkTo && m.shrinkIsFinal() {
		return wrongState("cannot cancel the shrink to node %s: the other nodes are already being decommissioned", m.scaling.ShrinkTo)
	}
	if m.featureLevel >= FeatureLevelSafeguards {
		if r := m.checkScaling(next); r != nil {
			return r
		}
	}
	m.scaling = next
	return nil
}

// shrinkIsFinal reports whether a shrink is in its last stage, in which the target has all replicas and the other nodes
// are being decommissioned.
func (v *View) shrinkIsFinal() bool {
	target, ok := v.Node(v.scaling.ShrinkTo)
	if !ok || target.State != NodeActive {
		return false
	}
	replicated := func(s *Shard) bool { return len(s.Replicas) > 1 }
	leaving := func(n *Node) bool { return n.State == NodeDecommissioning }
	return !slices.ContainsFunc(v.Shards(), replicated) && slices.ContainsFunc(v.nodes, leaving)
}

// pinPartitions ignores partitions that do not exist, because their topic may just have been deleted.
func (m *mutation) pinPartitions(c *metav1.PinPartitions) *Rejection {
	for _, id := range c.GetPartitionIds() {
		if known, ok := m.Partition(id); ok && known.Pinned != c.GetPinned() {
			p := *known
			p.Pinned = c.GetPinned()
			m.partitions = m.partitions.Set(id, &p)
		}
	}
	return nil
}
