package httpapi

import (
	"context"
	"net/http"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// MoveList lists moves.
type MoveList struct {
	Moves []ShardMove `json:"moves" doc:"The moves."`
}

// ShardMove is a move of partitions and consumer group slots from one shard to another.
type ShardMove struct {
	ID          uint64         `json:"id" doc:"The move's id, which increases with each move."`
	State       string         `json:"state" enum:"open,finished,canceled" doc:"The partitions of a canceled move have stayed in their shard."`
	Cause       string         `json:"cause" enum:"operator,balancer,drain" doc:"Who started the move."`
	FromShard   uint32         `json:"from_shard" doc:"The source."`
	ToShard     uint32         `json:"to_shard" doc:"The destination."`
	Partitions  []PartitionSet `json:"partitions" doc:"The partitions, without those of deleted topics and of topics that the caller may not describe."`
	Slots       []uint32       `json:"slots" doc:"The slots of the consumer groups and transactional ids that move."`
	StartedMs   int64          `json:"started_ms" doc:"When the move was opened."`
	ClosedMs    int64          `json:"closed_ms,omitzero" doc:"When the move finished or was canceled, possibly by the clock of another node."`
	Message     string         `json:"message,omitzero" doc:"Why the move was canceled."`
	CopiedBytes int64          `json:"copied_bytes" doc:"The size of the records that were not uploaded yet, and were therefore copied."`
}

// PartitionSet names partitions of one topic.
type PartitionSet struct {
	Topic      string  `json:"topic" example:"orders" doc:"The topic's name."`
	Partitions []int32 `json:"partitions" doc:"The partition numbers in ascending order."`
}

// NewMove names partitions and their destination, which is either a shard or a node.
type NewMove struct {
	Topic      string  `json:"topic" minLength:"1" maxLength:"249" example:"orders" doc:"The topic's name."`
	Partitions []int32 `json:"partitions,omitzero" doc:"The partitions to move. The default is all of them."`
	Shard      *uint32 `json:"shard,omitzero" maximum:"1023" doc:"The shard to move them to."`
	Node       string  `json:"node,omitzero" example:"n2" doc:"Instead of shard, selects the shard with the fewest partitions among those that this node leads."`
}

// PinChange pins or unpins partitions.
type PinChange struct {
	Topic      string  `json:"topic" minLength:"1" maxLength:"249" example:"orders" doc:"The topic's name."`
	Partitions []int32 `json:"partitions,omitzero" doc:"The partitions to change. The default is all of them."`
	Pinned     bool    `json:"pinned" doc:"True keeps the balancer from moving the partitions."`
}

type (
	movePartitionsInput struct{ Body NewMove }
	pinPartitionsInput  struct{ Body PinChange }
	cancelMoveInput     struct {
		Move uint64 `path:"move" doc:"The move's id."`
	}
)

func (s *Server) registerMoves() {
	const tag = "Cluster"
	handle(s, route{
		ID: "ListMoves", Method: http.MethodGet, Path: "/cluster/moves", Tag: tag, Summary: "List the open and the recent moves",
		Description: "The list has the open moves and the 128 most recently closed ones, newest first.",
	}, func(ctx context.Context, _ *noInput) (*MoveList, error) {
		res, err := s.admin.ListMoves(ctx, &streamhousev1.ListMovesRequest{})
		return newMoveList(res.GetMoves()), err
	})
	handle(s, route{
		ID: "MovePartitions", Method: http.MethodPost, Path: "/cluster/moves", Tag: tag, Summary: "Start to move partitions to another shard",
		Description: "The response has a move for each source shard, and does not wait for them. It is empty if the partitions are already there.",
	}, s.movePartitions)
	handle(s, route{
		ID: "CancelMove", Method: http.MethodPost, Path: "/cluster/moves/{move}/cancel", Tag: tag, Summary: "Cancel an open move",
	}, func(ctx context.Context, in *cancelMoveInput) (*noContent, error) {
		return withoutContent(s.admin.CancelMove(ctx, &streamhousev1.CancelMoveRequest{Id: in.Move}))
	})
	handle(s, route{
		ID: "PinPartitions", Method: http.MethodPatch, Path: "/cluster/pins", Tag: tag, Summary: "Keep the balancer from moving partitions, or allow it again",
	}, func(ctx context.Context, in *pinPartitionsInput) (*noContent, error) {
		return withoutContent(s.admin.PinPartitions(ctx, &streamhousev1.PinPartitionsRequest{Topic: in.Body.Topic, Partitions: in.Body.Partitions, Pinned: in.Body.Pinned}))
	})
}

func (s *Server) movePartitions(ctx context.Context, in *movePartitionsInput) (*MoveList, error) {
	r := &streamhousev1.MovePartitionsRequest{Topic: in.Body.Topic, Partitions: in.Body.Partitions}
	switch { // A body with both destinations gets neither, which the operation rejects after it has authorized the caller.
	case in.Body.Shard == nil:
		r.Destination = &streamhousev1.MovePartitionsRequest_NodeId{NodeId: in.Body.Node}
	case in.Body.Node == "":
		r.Destination = &streamhousev1.MovePartitionsRequest_Shard{Shard: *in.Body.Shard}
	}
	res, err := s.admin.MovePartitions(ctx, r)
	return newMoveList(res.GetMoves()), err
}

func newMoveList(moves []*streamhousev1.Move) *MoveList {
	out := &MoveList{Moves: make([]ShardMove, len(moves))}
	for i, mv := range moves {
		out.Moves[i] = ShardMove{
			ID: mv.Id, State: mv.State, Cause: mv.Cause, FromShard: mv.FromShard, ToShard: mv.ToShard, Partitions: newPartitionSets(mv.Partitions),
			Slots: mv.Slots, StartedMs: mv.StartedMs, ClosedMs: mv.ClosedMs, Message: mv.Message, CopiedBytes: mv.CopiedBytes,
		}
	}
	return out
}

func newPartitionSets(sets []*streamhousev1.PartitionSet) []PartitionSet {
	out := make([]PartitionSet, len(sets))
	for i, set := range sets {
		out[i] = PartitionSet{Topic: set.Topic, Partitions: set.Partitions}
	}
	return out
}
