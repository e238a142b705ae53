package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// MoveState is the state of a move.
type MoveState string

// Move states.
const (
	// MoveOpen means that the move is in progress.
	MoveOpen MoveState = "open"
	// MoveFinished means that the partitions are in the destination shard.
	MoveFinished MoveState = "finished"
	// MoveCanceled means that the partitions have stayed in the source shard.
	MoveCanceled MoveState = "canceled"
)

// PartitionSet names partitions of one topic.
type PartitionSet struct {
	// Topic is the name of the topic.
	Topic string
	// Partitions holds the partition numbers in ascending order.
	Partitions []int32
}

// Move describes a move of partitions and consumer group slots from one shard to another.
type Move struct {
	// ID increases with each move.
	ID uint64
	// FromShard is the source, and ToShard is the destination.
	FromShard, ToShard uint32
	// Partitions omits deleted topics, and topics that the caller may not describe.
	Partitions []PartitionSet
	// Slots lists the slots of the consumer groups and transactional ids that move.
	Slots []uint32
	// State is the state of the move.
	State MoveState
	// Cause says who started the move: "operator", "balancer" or "drain".
	Cause string
	// Started and Closed come from the clocks of different nodes. Closed is the zero time while the move is open.
	Started, Closed time.Time
	// Message says why the move was canceled.
	Message string
	// CopiedBytes is the size of the records that were not uploaded yet, and were therefore copied to the destination.
	CopiedBytes int64
}

// Destination says where [Admin.MovePartitions] moves partitions. Create it with [ToShard] or [ToNode].
type Destination struct {
	shard *uint32
	node  string
}

// ToShard selects a shard by its number.
func ToShard(number uint32) Destination { return Destination{shard: &number} }

// ToNode selects the shard with the fewest partitions among those that a node leads.
func ToNode(id string) Destination { return Destination{node: id} }

// MovePartitions starts to move the given partitions of a topic, or all its partitions if none are given. It returns one
// move for each source shard and each 1,000 partitions, and none for partitions that are already at the destination.
// Pass the result to [Admin.AwaitMoves] to wait for the outcome.
//
// It returns [ErrCannotMove] if the destination is starting or draining, if either shard has no leader, or if a
// partition is already moving.
func (a *Admin) MovePartitions(ctx context.Context, topic string, to Destination, partitions ...int32) ([]Move, error) {
	req := &streamhousev1.MovePartitionsRequest{Topic: topic, Partitions: partitions, Destination: &streamhousev1.MovePartitionsRequest_NodeId{NodeId: to.node}}
	if to.shard != nil {
		req.Destination = &streamhousev1.MovePartitionsRequest_Shard{Shard: *to.shard}
	}
	res, err := scalingRequest(ctx, a, nonIdempotent, api.MovePartitions, req)
	return movesFrom(res.GetMoves()), err
}

// ListMoves returns the open moves and the 128 most recently closed ones, newest first.
func (a *Admin) ListMoves(ctx context.Context) ([]Move, error) {
	res, err := scalingRequest(ctx, a, idempotent, api.ListMoves, &streamhousev1.ListMovesRequest{})
	return movesFrom(res.GetMoves()), err
}

// AwaitMoves waits until none of the moves is open, and returns their latest states, also with an error. If a move was
// canceled, the error is [ErrCannotMove] and says why. The cluster cancels a move that is open for 90 seconds.
//
// It returns [ErrOutcomeUnknown] if a move was closed so long ago that the cluster no longer lists it.
func (a *Admin) AwaitMoves(ctx context.Context, moves []Move) ([]Move, error) {
	const firstPoll, slowestPoll = 10 * time.Millisecond, 250 * time.Millisecond
	moves = slices.Clone(moves)
	for delay := firstPoll; slices.ContainsFunc(moves, func(mv Move) bool { return mv.State == MoveOpen }); delay = min(delay*3/2, slowestPoll) {
		if err := pause.For(ctx, delay); err != nil {
			return moves, err
		}
		if err := a.refreshMoves(ctx, moves); err != nil {
			return moves, err
		}
	}
	for i := range moves {
		if mv := &moves[i]; mv.State == MoveCanceled {
			return moves, preconditionError(ErrCannotMove, fmt.Sprintf("move %d was canceled: %s", mv.ID, mv.Message))
		}
	}
	return moves, nil
}

// refreshMoves replaces the open moves with their current states.
func (a *Admin) refreshMoves(ctx context.Context, moves []Move) error {
	listed, err := a.ListMoves(ctx)
	if err != nil {
		return err
	}
	for i := range moves {
		id := moves[i].ID
		switch at := slices.IndexFunc(listed, func(mv Move) bool { return mv.ID == id }); {
		case moves[i].State != MoveOpen:
		case at >= 0:
			moves[i] = listed[at]
		case len(listed) > 0 && listed[0].ID > id: // Otherwise, the node is lagging and has not seen the move yet.
			err = preconditionError(ErrOutcomeUnknown, fmt.Sprintf("move %d is closed, but the cluster no longer lists its outcome; describe the topic", id))
		}
	}
	return err
}

// CancelMove cancels an open move, so that its partitions stay where they are. It returns [ErrCannotMove] if the move
// has finished or does not exist.
func (a *Admin) CancelMove(ctx context.Context, id uint64) error {
	_, err := scalingRequest(ctx, a, idempotent, api.CancelMove, &streamhousev1.CancelMoveRequest{Id: id})
	return err
}

// PinPartitions excludes the given partitions of a topic from the balancer's moves, or includes them again. If none are
// given, it applies to all current partitions. [Admin.MovePartitions] and the draining of a shard still move a pinned
// partition.
func (a *Admin) PinPartitions(ctx context.Context, topic string, pinned bool, partitions ...int32) error {
	_, err := scalingRequest(ctx, a, idempotent, api.PinPartitions, &streamhousev1.PinPartitionsRequest{Topic: topic, Partitions: partitions, Pinned: pinned})
	return err
}

func movesFrom(moves []*streamhousev1.Move) []Move {
	var out []Move
	for _, m := range moves {
		mv := Move{
			ID: m.GetId(), FromShard: m.GetFromShard(), ToShard: m.GetToShard(), Partitions: partitionSetsFrom(m.GetPartitions()), Slots: m.GetSlots(),
			State: MoveState(m.GetState()), Cause: m.GetCause(), Started: time.UnixMilli(m.GetStartedMs()), Message: m.GetMessage(), CopiedBytes: m.GetCopiedBytes(),
		}
		if m.GetClosedMs() != 0 {
			mv.Closed = time.UnixMilli(m.GetClosedMs())
		}
		out = append(out, mv)
	}
	return out
}

func partitionSetsFrom(sets []*streamhousev1.PartitionSet) []PartitionSet {
	var out []PartitionSet
	for _, s := range sets {
		out = append(out, PartitionSet{Topic: s.GetTopic(), Partitions: s.GetPartitions()})
	}
	return out
}
