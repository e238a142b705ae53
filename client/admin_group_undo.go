package client

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// GroupAction is the kind of a [GroupChange].
type GroupAction string

// The kinds of change to a consumer group's offsets.
const (
	// ActionReset overwrote offsets.
	ActionReset GroupAction = "reset"
	// ActionDeleteOffsets deleted offsets.
	ActionDeleteOffsets GroupAction = "delete_offsets"
	// ActionDeleteGroup deleted the group.
	ActionDeleteGroup GroupAction = "delete_group"
	// ActionUndo undid an earlier change.
	ActionUndo GroupAction = "undo"
)

// GroupChange is a change to a consumer group's offsets that can be undone.
type GroupChange struct {
	// ID identifies the change among the saved changes of its group.
	ID uint32
	// Action is the kind of the change.
	Action GroupAction
	// Time is when the change was made. It can be undone until Expires.
	Time, Expires time.Time
}

// GroupUndo lists the offsets that an undo restores.
type GroupUndo struct {
	// Group is the name of the group.
	Group string
	// ChangeID is the change that is undone, together with all later ones.
	ChangeID uint32
	// Changes lists all changes that can be undone, newest first.
	Changes []GroupChange
	// Partitions is sorted by topic and number. It omits deleted topics and those that the caller may not describe.
	Partitions []PartitionUndo
	// Members is the number of members of the group. The undo fails unless it is 0.
	Members int

	revision int64
}

// PartitionUndo is what an undo does in one partition.
type PartitionUndo struct {
	TopicPartition

	// From and To are the committed offsets before and after the undo. They are nil if there is none.
	From, To *int64
	// Saved is the offset that was saved. If retention has passed it, it is lower than To, which is the log start offset.
	Saved *int64
}

const undoUnimplemented = "the node runs a version that cannot undo changes to offsets; upgrade all nodes"

// ResetOffsets atomically sets a group's committed offsets, and fails like [Admin.CommitOffsets]. Unlike that method,
// it tells the cluster that an operator is moving the group, so the previous offsets are always audited, and saved for
// [Admin.UndoGroup].
func (a *Admin) ResetOffsets(ctx context.Context, group string, offsets map[TopicPartition]Committed) error {
	req := &streamhousev1.ResetOffsetsRequest{Group: group}
	var last *streamhousev1.TopicOffsets
	for _, tp := range sortPartitions(slices.Collect(maps.Keys(offsets))) {
		if last == nil || last.GetTopic() != tp.Topic {
			last = &streamhousev1.TopicOffsets{Topic: tp.Topic}
			req.Topics = append(req.Topics, last)
		}
		o := offsets[tp]
		last.Offsets = append(last.Offsets, &streamhousev1.CommittedOffset{Partition: tp.Partition, Offset: o.Offset, Metadata: o.Metadata})
	}
	_, err := request(ctx, a.c, idempotent, api.ResetOffsets, req)
	if status.Code(err) == codes.Unimplemented && len(req.GetTopics()) == 1 {
		commit := &streamhousev1.CommitOffsetRequest{Group: group, Topic: last.GetTopic(), Offsets: last.GetOffsets()}
		_, err = request(ctx, a.c, idempotent, api.CommitOffset, commit)
	}
	return explainUnimplemented(err, "the node runs a version that resets only one topic at a time; connect to an upgraded node")
}

// PlanGroupUndo returns the offsets that a group had before a reset or a deletion. changeID selects the change, and is
// 0 for the latest. It changes nothing, and returns [ErrNothingToUndo] if the offsets are not saved.
func (a *Admin) PlanGroupUndo(ctx context.Context, group string, changeID uint32) (GroupUndo, error) {
	res, err := request(ctx, a.c, idempotent, api.PlanGroupUndo, &streamhousev1.PlanGroupUndoRequest{Group: group, ChangeId: changeID})
	if err != nil {
		return GroupUndo{}, explainUnimplemented(err, undoUnimplemented)
	}
	return groupUndoFrom(group, res.GetPlan()), nil
}

// UndoGroup atomically executes a result of [Admin.PlanGroupUndo], and returns what it did. It returns
// [ErrGroupNotEmpty] if the group has members, and [ErrStaleCommit] if another change has been saved since the plan.
// The undo is itself a change that can be undone.
func (a *Admin) UndoGroup(ctx context.Context, plan GroupUndo) (GroupUndo, error) {
	req := &streamhousev1.UndoGroupRequest{Group: plan.Group, ChangeId: plan.ChangeID, Revision: plan.revision}
	res, err := request(ctx, a.c, nonIdempotent, api.UndoGroup, req)
	if err != nil {
		return GroupUndo{}, explainUnimplemented(err, undoUnimplemented)
	}
	return groupUndoFrom(plan.Group, res.GetPlan()), nil
}

func groupUndoFrom(group string, p *streamhousev1.GroupUndoPlan) GroupUndo {
	u := GroupUndo{Group: group, ChangeID: p.GetChangeId(), Members: int(p.GetMembers()), revision: p.GetRevision()}
	for _, c := range p.GetChanges() {
		u.Changes = append(u.Changes, groupChangeFrom(c))
	}
	optional := func(offset int64) *int64 {
		if offset < 0 {
			return nil
		}
		return &offset
	}
	for _, m := range p.GetPartitions() {
		u.Partitions = append(u.Partitions, PartitionUndo{
			TopicPartition: TopicPartition{m.GetTopic(), m.GetPartition()},
			From:           optional(m.GetFromOffset()), To: optional(m.GetToOffset()), Saved: optional(m.GetSavedOffset()),
		})
	}
	return u
}

func groupChangeFrom(c *streamhousev1.GroupChange) GroupChange {
	return GroupChange{
		ID: c.GetId(), Action: GroupAction(strings.ToLower(strings.TrimPrefix(c.GetAction().String(), "GROUP_ACTION_"))),
		Time: time.UnixMilli(c.GetTimeMs()), Expires: time.UnixMilli(c.GetExpiresMs()),
	}
}
