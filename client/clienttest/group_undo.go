package clienttest

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// savedChange holds the offsets from before a reset, a deletion or an undo. An offset is nil if there was none.
// Unlike in a real cluster, they never expire.
type savedChange struct {
	info    *streamhousev1.GroupChange
	offsets groupOffsets
}

type groupOffsets map[topicPartition]*streamhousev1.CommittedOffset

// replaceOffsetsLocked saves offsets of a group, and then sets them, or deletes those that are nil.
func (c *Cluster) replaceOffsetsLocked(name string, action streamhousev1.GroupAction, offsets groupOffsets) {
	now := time.Now()
	change := savedChange{offsets: make(groupOffsets), info: &streamhousev1.GroupChange{
		Id:     uint32(len(c.changes[name]) + 1), //nolint:gosec // a test makes few changes
		Action: action, TimeMs: now.UnixMilli(), ExpiresMs: now.Add(c.undeleteWindow).UnixMilli(),
	}}
	for tp, o := range offsets {
		key := offsetKey{name, tp.topic, tp.partition}
		change.offsets[tp] = c.offsets[key]
		if c.offsets[key] = o; o == nil {
			delete(c.offsets, key)
		}
	}
	same := func(a, b *streamhousev1.CommittedOffset) bool { return position(a) == position(b) }
	if c.undeleteWindow > 0 && !maps.EqualFunc(offsets, change.offsets, same) {
		c.changes[name] = append(c.changes[name], change)
	}
}

func position(o *streamhousev1.CommittedOffset) int64 {
	if o == nil {
		return -1
	}
	return o.GetOffset()
}

// ResetOffsets stores offsets, and saves the previous ones. Unlike a real cluster, it never takes a CommitOffset for a
// reset, and never joins two requests into one change.
func (n *Node) ResetOffsets(_ context.Context, r *streamhousev1.ResetOffsetsRequest) (*streamhousev1.ResetOffsetsResponse, error) {
	if err := n.beginRequestAndLock("ResetOffsets"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	if _, err := n.c.committerLocked(&streamhousev1.CommitOffsetRequest{Group: r.GetGroup()}); err != nil {
		return nil, err
	}
	offsets := make(groupOffsets)
	for _, t := range r.GetTopics() {
		for _, o := range t.GetOffsets() {
			if err := n.c.checkIDLocked(t.GetTopic(), o.GetPartition(), o.GetPartitionId()); err != nil {
				return nil, err
			}
			offsets[topicPartition{t.GetTopic(), o.GetPartition()}] = o
		}
	}
	n.c.replaceOffsetsLocked(r.GetGroup(), streamhousev1.GroupAction_GROUP_ACTION_RESET, offsets)
	return &streamhousev1.ResetOffsetsResponse{}, nil
}

// PlanGroupUndo returns the offsets from before a change.
func (n *Node) PlanGroupUndo(_ context.Context, r *streamhousev1.PlanGroupUndoRequest) (*streamhousev1.PlanGroupUndoResponse, error) {
	if err := n.beginRequestAndLock("PlanGroupUndo"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	plan, _, err := n.c.planUndoLocked(r.GetGroup(), r.GetChangeId())
	return &streamhousev1.PlanGroupUndoResponse{Plan: plan}, err
}

// UndoGroup restores the offsets from before a change.
func (n *Node) UndoGroup(_ context.Context, r *streamhousev1.UndoGroupRequest) (*streamhousev1.UndoGroupResponse, error) {
	if err := n.beginRequestAndLock("UndoGroup"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	plan, offsets, err := n.c.planUndoLocked(r.GetGroup(), r.GetChangeId())
	switch {
	case err != nil:
		return nil, err
	case plan.GetMembers() > 0:
		return nil, groupError(streamhousev1.ErrorReason_ERROR_REASON_GROUP_NOT_EMPTY, "the group has members")
	case r.GetRevision() != 0 && r.GetRevision() != plan.GetRevision():
		return nil, groupError(streamhousev1.ErrorReason_ERROR_REASON_STALE_COMMIT, "the group has changed since the undo was planned")
	}
	n.c.replaceOffsetsLocked(r.GetGroup(), streamhousev1.GroupAction_GROUP_ACTION_UNDO, offsets)
	return &streamhousev1.UndoGroupResponse{Plan: plan}, nil
}

func (c *Cluster) planUndoLocked(name string, id uint32) (*streamhousev1.GroupUndoPlan, groupOffsets, error) {
	changes := c.changes[name]
	if len(changes) == 0 || int(id) > len(changes) {
		return nil, nil, Error(codes.NotFound, streamhousev1.ErrorReason_ERROR_REASON_NOTHING_TO_UNDO,
			"group "+strconv.Quote(name)+" has no saved offsets", nil)
	}
	if id == 0 {
		id = changes[len(changes)-1].info.GetId()
	}
	plan := &streamhousev1.GroupUndoPlan{ChangeId: id, Revision: int64(len(changes))}
	_, plan.Members = c.groupStateLocked(name)
	offsets := make(groupOffsets)
	for _, change := range slices.Backward(changes) {
		if plan.Changes = append(plan.Changes, change.info); change.info.GetId() >= id {
			maps.Copy(offsets, change.offsets)
		}
	}
	for _, tp := range slices.SortedFunc(maps.Keys(offsets), compareTopicPartitions) {
		t, saved := c.topics[tp.topic], position(offsets[tp])
		if t == nil || int(tp.partition) >= len(t.partitions) {
			delete(offsets, tp)
			continue
		}
		if start := t.partitions[tp.partition].start; saved >= 0 && saved < start {
			offsets[tp] = &streamhousev1.CommittedOffset{Partition: tp.partition, Offset: start, Metadata: offsets[tp].GetMetadata()}
		}
		plan.Partitions = append(plan.Partitions, &streamhousev1.GroupUndoPartition{
			Topic: tp.topic, Partition: tp.partition, SavedOffset: saved,
			FromOffset: position(c.offsets[offsetKey{name, tp.topic, tp.partition}]), ToOffset: position(offsets[tp]),
		})
	}
	return plan, offsets, nil
}
