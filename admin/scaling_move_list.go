package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/cluster/balancer"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

var (
	moveStateNames = map[fsm.MoveState]string{fsm.MoveOpen: "open", fsm.MoveFinished: "finished", fsm.MoveCanceled: "canceled"}
	moveCauseNames = map[fsm.MoveCause]string{fsm.MoveByOperator: "operator", fsm.MoveByBalancer: "balancer", fsm.MoveByDrain: "drain"}
)

// ListMoves returns the open and the recently closed moves, newest first. If the metadata group is unavailable, it
// returns what this node last knew.
func (a *Scaling) ListMoves(ctx context.Context, _ *streamhousev1.ListMovesRequest) (*streamhousev1.ListMovesResponse, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Cluster); err != nil {
		return nil, err
	}
	view, _ := a.locator.CurrentView(ctx)
	var all []*streamhousev1.Move
	for _, mv := range slices.Concat(view.OpenMoves(), view.ClosedMoves()) {
		all = append(all, a.describeMove(ctx, view, mv))
	}
	slices.SortFunc(all, func(x, y *streamhousev1.Move) int { return cmp.Compare(y.GetId(), x.GetId()) })
	return &streamhousev1.ListMovesResponse{Moves: all, Outdated: a.locator.Outdated()}, nil
}

// describeMove omits deleted topics, and those that the caller may not describe.
func (a *Scaling) describeMove(ctx context.Context, view *fsm.View, mv *fsm.Move) *streamhousev1.Move {
	out := &streamhousev1.Move{
		Id: mv.ID, FromShard: mv.From, ToShard: mv.To, Slots: mv.Slots, State: moveStateNames[mv.State], Cause: moveCauseNames[mv.Cause],
		StartedMs: mv.StartedMs, ClosedMs: mv.ClosedMs, Message: mv.Message, CopiedBytes: mv.CopiedBytes,
	}
	for _, set := range partitionSets(view, mv.Partitions) {
		if !a.locator.IsHidden(ctx, access.Topic(set.Topic)) {
			out.Partitions = append(out.Partitions, &streamhousev1.PartitionSet{Topic: set.Topic, Partitions: set.Partitions})
		}
	}
	return out
}

// partitionSets groups partitions by topic, sorted by name. It skips deleted partitions.
func partitionSets(view *fsm.View, ids []uint64) []balancer.PartitionSet {
	byTopic := make(map[string][]int32)
	for _, id := range ids {
		if topic, number, ok := view.PartitionName(id); ok {
			byTopic[topic] = append(byTopic[topic], number)
		}
	}
	sets := make([]balancer.PartitionSet, 0, len(byTopic))
	for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
		slices.Sort(byTopic[topic])
		sets = append(sets, balancer.PartitionSet{Topic: topic, Partitions: byTopic[topic]})
	}
	return sets
}
