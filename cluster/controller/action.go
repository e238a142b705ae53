package controller

import (
	"fmt"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// Action is one reconciliation step: a Propose, a ChangeMembership or a Transfer. String describes it in one line.
type Action interface {
	fmt.Stringer
	// kind names the action in metrics.
	kind() string
}

var (
	_ Action = (*Propose)(nil)
	_ Action = (*ChangeMembership)(nil)
	_ Action = (*Transfer)(nil)
)

// Propose proposes a metadata command.
type Propose struct {
	Command *metav1.Command
}

func (p *Propose) kind() string { return "propose" }

// String describes the command.
func (p *Propose) String() string {
	switch c := p.Command.GetCommand().(type) {
	case *metav1.Command_CreateShard:
		return fmt.Sprintf("create shard %d on %s", c.CreateShard.GetShard(), c.CreateShard.GetReplica().GetReplicaId())
	case *metav1.Command_SetShardReplicas:
		ids := make([]string, 0, len(c.SetShardReplicas.GetReplicas()))
		for _, r := range c.SetShardReplicas.GetReplicas() {
			ids = append(ids, r.GetReplicaId())
		}
		return fmt.Sprintf("place shard %d on %s", c.SetShardReplicas.GetShard(), strings.Join(ids, " "))
	case *metav1.Command_SetFeatureLevel:
		return fmt.Sprintf("switch to feature level %d", c.SetFeatureLevel.GetLevel())
	case *metav1.Command_RemoveNode:
		return "remove node " + c.RemoveNode.GetNodeId()
	case *metav1.Command_SetNodeState:
		return "decommission node " + c.SetNodeState.GetNodeId()
	case *metav1.Command_SetScaling:
		return "end the shrink"
	case *metav1.Command_AddShard:
		return fmt.Sprintf("add shard %d", c.AddShard.GetShard())
	case *metav1.Command_SetShardState:
		verb := map[fsm.ShardState]string{fsm.ShardActive: "activate", fsm.ShardDraining: "drain", fsm.ShardRetired: "retire"}[c.SetShardState.GetState()]
		return fmt.Sprintf("%s shard %d", verb, c.SetShardState.GetShard())
	case *metav1.Command_StartMove:
		mv := c.StartMove
		return fmt.Sprintf("move %d partitions and %d slots from shard %d to shard %d", len(mv.GetPartitionIds()), len(mv.GetSlots()), mv.GetFromShard(), mv.GetToShard())
	case *metav1.Command_CancelMove:
		return fmt.Sprintf("cancel move %d", c.CancelMove.GetMove())
	default:
		return fmt.Sprintf("propose %T", c)
	}
}

func (g GroupID) String() string {
	if g == Metadata {
		return "metadata"
	}
	return fmt.Sprintf("shard %d", int64(g))
}

func (g GroupID) proto() *nodev1.Group {
	if g == Metadata {
		return &nodev1.Group{Metadata: true}
	}
	return &nodev1.Group{Shard: uint32(g)}
}

// ChangeMembership changes a group's Raft configuration by one server.
type ChangeMembership struct {
	Group     GroupID
	Leader    string
	Change    nodev1.MembershipChange
	ReplicaID string
	// Index is the index of the configuration that the change is conditional on.
	Index uint64
}

func (c *ChangeMembership) kind() string { return "membership" }

// String describes the change.
func (c *ChangeMembership) String() string {
	verb := map[nodev1.MembershipChange]string{
		nodev1.MembershipChange_MEMBERSHIP_CHANGE_ADD_NONVOTER: "add",
		nodev1.MembershipChange_MEMBERSHIP_CHANGE_PROMOTE:      "promote",
		nodev1.MembershipChange_MEMBERSHIP_CHANGE_REMOVE:       "remove",
	}[c.Change]
	return fmt.Sprintf("%s: %s %s", c.Group, verb, c.ReplicaID)
}

// Transfer transfers a Raft group's leadership to another replica.
type Transfer struct {
	Group  GroupID
	Leader string
	To     string
	// Fallbacks are the fallback targets, in case To is lagging.
	Fallbacks []string
	// ForBalance is set if the only purpose of the transfer is load balancing. After a balancing transfer, the group's
	// leadership is not moved for balance again until minLeaderTenure has elapsed.
	ForBalance bool
	// Then is a transfer that is executed only after this one has succeeded. It may be nil.
	Then *Transfer
}

func (t *Transfer) kind() string { return "transfer" }

// String describes the transfer.
func (t *Transfer) String() string {
	return fmt.Sprintf("%s: transfer from %s to %s", t.Group, t.Leader, t.To)
}
