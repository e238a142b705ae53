package kafka

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// alterReassignments handles AlterPartitionReassignments v0-v1 (KIP-455, KIP-860). Like Kafka, it responds as soon as
// the reassignments have started.
//
// Deviations from Apache Kafka:
//   - A partition shares its replicas with its shard, so the target must be the replicas of some active shard.
//   - The first replica of the target selects the leader, and the order of the others is not retained.
//   - A reassignment that cannot finish is canceled by the cluster.
//   - Canceling one partition restarts the move of the others. If their destination is unavailable, they stay where they
//     are, and the response does not say so.
func (c *requestContext) alterReassignments(ctx context.Context, r *kmsg.AlterPartitionAssignmentsRequest) (kmsg.Response, error) {
	ctx, cancel := withAdminTimeout(ctx, r.TimeoutMillis)
	defer cancel()
	res := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	res.AllowReplicationFactorChange = r.Version == 0 || r.AllowReplicationFactorChange
	for _, t := range r.Topics {
		out := kmsg.AlterPartitionAssignmentsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.AlterPartitionAssignmentsResponseTopicPartition{Partition: p.Partition})
		}
		res.Topics = append(res.Topics, out)
	}
	view, err := c.clusterView(ctx, access.Alter)
	if err != nil {
		res.ErrorCode, res.ErrorMessage = c.clusterError(ctx, err)
		for _, t := range res.Topics {
			for j := range t.Partitions {
				t.Partitions[j].ErrorCode = res.ErrorCode
			}
		}
		return res, nil
	}
	targets := c.newReassignmentTargets(ctx, view, res.AllowReplicationFactorChange)
	changes := make(map[uint64]*reassignment)
	for i, t := range r.Topics {
		for j, p := range t.Partitions {
			result := &res.Topics[i].Partitions[j]
			// As in Kafka, the last valid entry for a partition wins.
			if change := planReassignment(targets, t.Topic, p, result); change != nil {
				changes[change.partition.ID] = change
			} else if unchanged, ok := partitionByNumber(view, t.Topic, p.Partition); ok && result.ErrorCode == 0 {
				delete(changes, unchanged.ID)
			}
		}
	}
	c.cancelReplacedMoves(ctx, view, changes)
	c.startReassignments(ctx, changes)
	return res, nil
}

type reassignmentResult = kmsg.AlterPartitionAssignmentsResponseTopicPartition

// reassignment is a change that a request makes to one partition.
type reassignment struct {
	partition *fsm.Partition
	// to is the shard in which the partition shall end up. It is the current shard if the request cancels a move.
	to     uint32
	cancel bool
	result *reassignmentResult
}

// planReassignment returns the change for one entry of a request. If there is nothing to change, it stores the outcome
// in result and returns nil.
func planReassignment(
	targets *reassignmentTargets, topic string, entry kmsg.AlterPartitionAssignmentsRequestTopicPartition, result *reassignmentResult,
) *reassignment {
	p, ok := partitionByNumber(targets.view, topic, entry.Partition)
	if !ok {
		result.ErrorCode = codeUnknownTopicOrPartition
		return nil
	}
	open, moving := targets.view.MoveOfPartition(p.ID)
	if entry.Replicas == nil {
		if !moving {
			result.ErrorCode = codeNoReassignmentInProgress
			return nil
		}
		return &reassignment{partition: p, to: p.Shard, cancel: true, result: result}
	}
	headedTo := p.Shard
	if moving {
		headedTo = open.To
	}
	to, code, message := targets.choose(p.Shard, headedTo, entry.Replicas)
	if code != 0 {
		result.ErrorCode, result.ErrorMessage = code, &message
		return nil
	}
	if to == headedTo {
		return nil
	}
	return &reassignment{partition: p, to: to, result: result}
}

// cancelReplacedMoves cancels the open moves of the changed partitions. A move can only be canceled as a whole, whereas
// Kafka cancels single partitions. The other partitions of an operator's move are therefore added to changes, so that
// they start again.
func (c *requestContext) cancelReplacedMoves(ctx context.Context, view *fsm.View, changes map[uint64]*reassignment) {
	for _, mv := range view.OpenMoves() {
		if !slices.ContainsFunc(mv.Partitions, func(id uint64) bool { return changes[id] != nil }) {
			continue
		}
		_, err := c.admin.CancelMove(ctx, &streamhousev1.CancelMoveRequest{Id: mv.ID})
		alreadyClosed := err != nil && reason.Of(err).Reason == reason.CannotMove
		for _, id := range mv.Partitions {
			switch change := changes[id]; {
			case change == nil:
				if p, ok := view.Partition(id); ok && err == nil && mv.Cause == fsm.MoveByOperator {
					changes[id] = &reassignment{partition: p, to: mv.To, result: new(reassignmentResult)}
				}
			case alreadyClosed && change.cancel:
				change.result.ErrorCode = codeNoReassignmentInProgress
			case err != nil && !alreadyClosed:
				change.result.ErrorCode, change.result.ErrorMessage = c.reassignmentError(ctx, err)
			}
		}
	}
}

// startReassignments starts the moves separately for each pair of shards, so that a shard without a leader fails only
// its own partitions.
func (c *requestContext) startReassignments(ctx context.Context, changes map[uint64]*reassignment) {
	type route struct{ from, to uint32 }
	var routes []route
	ids := make(map[route][]uint64)
	for _, id := range slices.Sorted(maps.Keys(changes)) {
		change := changes[id]
		if change.cancel || change.result.ErrorCode != 0 {
			continue
		}
		r := route{change.partition.Shard, change.to}
		if ids[r] == nil {
			routes = append(routes, r)
		}
		ids[r] = append(ids[r], id)
	}
	for _, r := range routes {
		if _, err := c.admin.MovePartitionsByID(ctx, ids[r], r.to); err != nil {
			code, message := c.reassignmentError(ctx, err)
			for _, id := range ids[r] {
				changes[id].result.ErrorCode, changes[id].result.ErrorMessage = code, message
			}
		}
	}
}

func (c *requestContext) reassignmentError(ctx context.Context, err error) (int16, *string) {
	switch reason.Of(err).Reason {
	case reason.CannotMove, reason.ShardNotFound, reason.FeatureLevelTooLow:
		return codeInvalidReplicaAssignment, c.message(ctx, err)
	default:
		return c.clusterError(ctx, err)
	}
}
