package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/cluster/balancer"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// PartitionSet names partitions of one topic.
type PartitionSet = balancer.PartitionSet

// MoveInfo describes a move.
type MoveInfo struct {
	*fsm.Move
	// Topics names the partitions of the move. It omits deleted topics, and those that the caller may not describe.
	Topics []PartitionSet
}

// StateName returns "open", "finished" or "canceled".
func (m MoveInfo) StateName() string { return moveStateNames[m.State] }

// CauseName returns "operator", "balancer" or "drain".
func (m MoveInfo) CauseName() string { return moveCauseNames[m.Cause] }

var (
	moveStateNames = map[fsm.MoveState]string{fsm.MoveOpen: "open", fsm.MoveFinished: "finished", fsm.MoveCanceled: "canceled"}
	moveCauseNames = map[fsm.MoveCause]string{fsm.MoveByOperator: "operator", fsm.MoveByBalancer: "balancer", fsm.MoveByDrain: "drain"}
)

// ListMoves returns the open and the recently closed moves, newest first. If the metadata group is unavailable, it
// returns what this node last knew.
func (a *Scaling) ListMoves(ctx context.Context) ([]MoveInfo, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Cluster); err != nil {
		return nil, err
	}
	a.locator.CatchUp(ctx)
	view := a.meta.View()
	var all []MoveInfo
	for _, mv := range slices.Concat(view.OpenMoves(), view.ClosedMoves()) {
		all = append(all, a.describeMove(ctx, view, mv))
	}
	slices.SortFunc(all, func(a, b MoveInfo) int { return cmp.Compare(b.ID, a.ID) })
	return all, nil
}

func (a *Scaling) describeMove(ctx context.Context, view *fsm.View, mv *fsm.Move) MoveInfo {
	sets := slices.DeleteFunc(partitionSets(view, mv.Partitions), func(s PartitionSet) bool { return a.locator.IsHidden(ctx, access.Topic(s.Topic)) })
	return MoveInfo{Move: mv, Topics: sets}
}

// partitionSets groups partitions by topic, sorted by name. It skips deleted partitions.
func partitionSets(view *fsm.View, ids []uint64) []PartitionSet {
	byTopic := make(map[string][]int32)
	for _, id := range ids {
		if topic, number, ok := view.PartitionName(id); ok {
			byTopic[topic] = append(byTopic[topic], number)
		}
	}
	sets := make([]PartitionSet, 0, len(byTopic))
	for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
		slices.Sort(byTopic[topic])
		sets = append(sets, PartitionSet{Topic: topic, Partitions: byTopic[topic]})
	}
	return sets
}
