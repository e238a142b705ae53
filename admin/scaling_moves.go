package admin

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/ranges"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// MovePartitions starts to move partitions, and returns the moves without waiting for them. It skips the partitions
// that are already at the destination.
func (a *Scaling) MovePartitions(ctx context.Context, r *streamhousev1.MovePartitionsRequest) (*streamhousev1.MovePartitionsResponse, error) {
	view, err := a.viewForScaling(ctx)
	if err != nil {
		return nil, err
	}
	_, toShard := r.GetDestination().(*streamhousev1.MovePartitionsRequest_Shard)
	if !toShard && r.GetNodeId() == "" {
		return nil, reason.Invalid("destination", "must be either a shard or a node")
	}
	ids, err := selectPartitions(ctx, view, r.GetTopic(), r.GetPartitions())
	if err != nil {
		return nil, err
	}
	if toShard {
		return a.startMoves(ctx, view, ids, r.GetShard())
	}
	led, err := a.shardsLedBy(ctx, view, r.GetNodeId())
	if err != nil {
		return nil, err
	}
	ids = slices.DeleteFunc(ids, func(id uint64) bool {
		p, _ := view.Partition(id)
		_, moving := view.MoveOfPartition(id)
		return !moving && slices.Contains(led, p.Shard)
	})
	return a.startMoves(ctx, view, ids, led[0])
}

// MovePartitionsByID is like MovePartitions, but takes partitions of any topics. It skips deleted partitions.
func (a *Scaling) MovePartitionsByID(ctx context.Context, ids []uint64, to uint32) (*streamhousev1.MovePartitionsResponse, error) {
	view, err := a.viewForScaling(ctx)
	if err != nil {
		return nil, err
	}
	return a.startMoves(ctx, view, ids, to)
}

// CancelMove cancels an open move. Canceling a move again succeeds.
func (a *Scaling) CancelMove(ctx context.Context, r *streamhousev1.CancelMoveRequest) (*streamhousev1.CancelMoveResponse, error) {
	id := r.GetId()
	if _, err := a.viewForScaling(ctx); err != nil {
		return nil, err
	}
	_, err := a.cfg.Commands.Propose(ctx, fsm.CancelMoveCommand(id, "an operator canceled it", time.Now().UnixMilli()))
	return &streamhousev1.CancelMoveResponse{}, a.auth.AuditChange(ctx, err, "cancel move %d", id)
}

// selectPartitions returns the ids of the given partitions of a topic, or of all its partitions if numbers is empty.
// The caller may modify the result.
func selectPartitions(ctx context.Context, view *fsm.View, topic string, numbers []int32) ([]uint64, error) {
	t, ok := view.Topic(topic)
	switch {
	case topic == "":
		return nil, reason.Invalid("topic", "must be set")
	case !ok:
		return nil, locate.TopicNotFound(topic)
	}
	if err := locate.CheckTopic(ctx, t); err != nil {
		return nil, err
	}
	if len(numbers) == 0 {
		return slices.Clone(t.PartitionIDs), nil
	}
	var ids []uint64
	for _, number := range slices.Compact(slices.Sorted(slices.Values(numbers))) {
		if number < 0 || int(number) >= len(t.PartitionIDs) {
			return nil, locate.PartitionNotFound(topic, number)
		}
		ids = append(ids, t.PartitionIDs[number])
	}
	return ids, nil
}

// Placement says where a shard is.
type Placement struct {
	Shard uint32
	// Leader is "" if the shard has no leader.
	Leader     string
	Replicas   []string
	Partitions int
}

// Placements describes shards, those with the fewest partitions first. It does not authorize the caller.
func (a *Scaling) Placements(ctx context.Context, view *fsm.View, shards []uint32) []Placement {
	leaders := a.leadersOf(ctx, shards)
	all := make([]Placement, len(shards))
	for i, number := range shards {
		all[i] = Placement{Shard: number, Leader: leaders[number].NodeID, Replicas: locate.ReplicaNodes(view, number), Partitions: view.ShardPartitions(number)}
	}
	slices.SortStableFunc(all, func(a, b Placement) int { return cmp.Compare(a.Partitions, b.Partitions) })
	return all
}

func (a *Scaling) leadersOf(ctx context.Context, shards []uint32) map[uint32]*routing.LeaderInfo {
	leaders := make(map[uint32]*routing.LeaderInfo, len(shards))
	for _, number := range shards {
		leaders[number] = new(routing.LeaderInfo)
	}
	a.locator.FindLeaders(ctx, leaders)
	return leaders
}

// shardsLedBy returns the active shards that a node leads, in the order of Placements. It fails if there are none.
func (a *Scaling) shardsLedBy(ctx context.Context, view *fsm.View, nodeID string) ([]uint32, error) {
	switch node, ok := view.Node(nodeID); {
	case !ok:
		return nil, reason.New(reason.NodeNotFound, "node %q is not a member of the cluster", nodeID).With("node_id", nodeID)
	case node.State != fsm.NodeActive:
		return nil, cannotMove("node %s is being drained", nodeID)
	}
	var led []uint32
	for _, p := range a.Placements(ctx, view, view.ShardsIn(fsm.ShardActive)) {
		if p.Leader == nodeID {
			led = append(led, p.Shard)
		}
	}
	if len(led) == 0 {
		return nil, cannotMove("node %s leads no active shard", nodeID)
	}
	return led, nil
}

// startMoves checks all moves before it opens the first, so that a rejected request normally changes nothing.
func (a *Scaling) startMoves(ctx context.Context, view *fsm.View, ids []uint64, to uint32) (*streamhousev1.MovePartitionsResponse, error) {
	moves, err := planMoves(view, ids, to)
	if err != nil || len(moves) == 0 {
		return &streamhousev1.MovePartitionsResponse{}, err
	}
	if err := a.checkMoveLeaders(ctx, moves); err != nil {
		return nil, err
	}
	started := make([]*streamhousev1.Move, 0, len(moves))
	for _, mv := range moves {
		mv.StartedMs = time.Now().UnixMilli()
		res, err := a.cfg.Commands.Propose(ctx, fsm.StartMoveCommand(*mv, rand.Uint64()))
		mv.ID = res.GetMove()
		err = a.auth.AuditChange(ctx, err, "move from shard %d to shard %d the partitions %s", mv.From, mv.To, describePartitions(view, mv.Partitions))
		if err != nil {
			return nil, withStartedMoves(err, started)
		}
		started = append(started, a.describeMove(ctx, view, mv))
	}
	return &streamhousev1.MovePartitionsResponse{Moves: started}, nil
}

// describePartitions returns text such as "orders/0-3,7 refunds/1".
func describePartitions(view *fsm.View, ids []uint64) string {
	var words []string
	for _, set := range partitionSets(view, ids) {
		words = append(words, set.Topic+"/"+ranges.Format(set.Partitions, ","))
	}
	return strings.Join(words, " ")
}

// withStartedMoves adds to an error the moves that the failed request has opened nevertheless.
func withStartedMoves(err error, started []*streamhousev1.Move) error {
	if len(started) == 0 {
		return err
	}
	ids := make([]uint64, len(started))
	for i := range started {
		ids[i] = started[i].GetId()
	}
	e := *reason.Of(err)
	e.Message += "; " + events.List("the moves", ids) + " of other partitions have started"
	return &e
}

// planMoves groups partitions by their shard into moves of at most fsm.MaxMovePartitions.
func planMoves(view *fsm.View, ids []uint64, to uint32) ([]*fsm.Move, error) {
	if err := checkDestination(view, to); err != nil {
		return nil, err
	}
	bySource := make(map[uint32][]uint64)
	for p := range locate.PartitionsOf(view, ids) {
		if open, ok := view.MoveOfPartition(p.ID); ok {
			topic, _, _ := view.PartitionName(p.ID)
			return nil, cannotMove("partition %d of topic %s is already moving to shard %d in move %d", p.Number, topic, open.To, open.ID)
		}
		if p.Shard != to {
			bySource[p.Shard] = append(bySource[p.Shard], p.ID)
		}
	}
	var moves []*fsm.Move
	for _, from := range slices.Sorted(maps.Keys(bySource)) {
		for chunk := range slices.Chunk(bySource[from], fsm.MaxMovePartitions) {
			moves = append(moves, &fsm.Move{From: from, To: to, Partitions: chunk, Cause: fsm.MoveByOperator, State: fsm.MoveOpen})
		}
	}
	if open := len(view.OpenMoves()); open+len(moves) > fsm.MaxOpenMoves {
		return nil, cannotMove("the request needs %d moves, and %d are already open; the limit is %d open moves", len(moves), open, fsm.MaxOpenMoves)
	}
	return moves, nil
}

func checkDestination(view *fsm.View, to uint32) error {
	switch view.ShardState(to) {
	case fsm.ShardActive:
		return nil
	case fsm.ShardStarting:
		return cannotMove("shard %d is still starting", to)
	case fsm.ShardDraining:
		return cannotMove("shard %d is draining", to)
	default:
		return reason.New(reason.ShardNotFound, "shard %d does not exist", to).With("shard", strconv.FormatUint(uint64(to), 10))
	}
}

// checkMoveLeaders rejects moves that would only stay open until they time out, because a shard has no leader.
func (a *Scaling) checkMoveLeaders(ctx context.Context, moves []*fsm.Move) error {
	var shards []uint32
	for _, mv := range moves {
		shards = append(shards, mv.From, mv.To)
	}
	leaders := a.leadersOf(ctx, shards)
	for _, mv := range moves {
		switch {
		case leaders[mv.To].NodeID == "":
			return cannotMove("the destination, shard %d, has no leader", mv.To)
		case leaders[mv.From].NodeID == "":
			return cannotMove("the source, shard %d, has no leader", mv.From)
		}
	}
	return nil
}

func cannotMove(format string, args ...any) error {
	return reason.New(reason.CannotMove, format, args...)
}
