package httpapi

import (
	"context"
	"net/http"

	"github.com/streamhouse/streamhouse/admin"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
)

// GroupOffsets holds committed offsets of a consumer group for one topic.
type GroupOffsets struct {
	Offsets []GroupOffset `json:"offsets" doc:"The offsets. A response omits the partitions without a committed offset."`
}

// GroupOffset is the next offset that a consumer group will read in a partition.
type GroupOffset struct {
	Partition int32  `json:"partition" minimum:"0" doc:"The partition number."`
	Offset    Offset `json:"offset" doc:"The next offset to read. It must not be above the high watermark."`
	Metadata  string `json:"metadata,omitzero" doc:"Text that is stored with the offset, at most 4,096 bytes."`
}

// ResetRequest describes where to move the offsets of a consumer group.
type ResetRequest struct {
	Topic       string  `json:"topic" example:"orders" doc:"The topic whose offsets to move."`
	Partition   *int32  `json:"partition,omitzero" minimum:"0" doc:"The partition whose offset to move. The default is all partitions."`
	To          string  `json:"to" enum:"start,end,offset,timestamp" doc:"The new position."`
	Offset      *Offset `json:"offset,omitzero" doc:"The new offset, if to is offset. It must not be beyond the end. If retention has passed it, the log start offset applies."`
	TimestampMs *int64  `json:"timestamp_ms,omitzero" minimum:"0" doc:"If to is timestamp, the group moves to the first record with this timestamp or a later one."`
}

// ResetPlan lists the offsets that a reset would commit.
type ResetPlan struct {
	Topic         string `json:"topic" example:"orders" doc:"The name of the topic."`
	Moves         []Move `json:"moves" doc:"The changes, sorted by partition."`
	Members       int    `json:"members" doc:"The number of members of the group. Unless it is 0, committing the offsets fails with GROUP_NOT_EMPTY."`
	TopicUUID     string `json:"topic_uuid" format:"uuid" doc:"The topic's uuid, for if_id."`
	GroupRevision string `json:"group_revision" doc:"The revision of the group, for if_revision."`
	Allowed       bool   `json:"allowed" doc:"Whether the caller has the permissions to commit the offsets."`
}

// Move is the change to the committed offset of one partition.
type Move struct {
	Partition int32   `json:"partition" doc:"The partition number."`
	From      *Offset `json:"from,omitzero" doc:"The committed offset. It is absent if the group has committed none."`
	To        Offset  `json:"to" doc:"The new offset."`
}

// OffsetsPath selects the offsets of a consumer group for one topic.
type OffsetsPath struct {
	GroupPath

	Topic string `path:"topic" example:"orders" doc:"The name of the topic."`
}

type commitOffsetsInput struct {
	OffsetsPath

	Reset bool `query:"reset" doc:"Marks the commit as an operator's reset rather than a consumer's progress. The previous offsets are then always audited, and saved for an undo."`
	Body  GroupOffsets
}

type planResetInput struct {
	GroupPath

	Body ResetRequest
}

func (s *Server) registerOffsets() {
	handle(s, route{
		ID: "GetOffsets", Method: http.MethodGet, Path: "/groups/{group}/offsets/{topic}", Tag: "Groups", Summary: "Get committed offsets",
	}, s.getOffsets)
	handle(s, route{
		ID: "CommitOffsets", Method: http.MethodPut, Path: "/groups/{group}/offsets/{topic}", Tag: "Groups", Summary: "Commit offsets",
		Description: "The offsets are committed atomically, and other partitions keep theirs. The group must have no members. It is created if it does not exist.",
	}, s.commitOffsets)
	handle(s, route{
		ID: "PlanReset", Method: http.MethodPost, Path: "/groups/{group}/reset-plan", Tag: "Groups", Summary: "Plan a reset of offsets",
		Description: "This route changes nothing. To execute the plan, commit its offsets with reset=true.",
	}, s.planReset)
}

func (s *Server) getOffsets(ctx context.Context, in *OffsetsPath) (*GroupOffsets, error) {
	offsets, err := s.broker.CommittedOffsets(ctx, in.Group, in.Topic, nil)
	out := &GroupOffsets{}
	for _, o := range offsets {
		out.Offsets = append(out.Offsets, GroupOffset{Partition: o.Partition, Offset: Offset(o.Offset), Metadata: o.Metadata})
	}
	return out, err
}

func (s *Server) commitOffsets(ctx context.Context, in *commitOffsetsInput) (*noContent, error) {
	partitions := make([]broker.PartitionCommit, len(in.Body.Offsets))
	for i, o := range in.Body.Offsets {
		partitions[i] = broker.PartitionCommit{Partition: o.Partition, Offset: group.Offset{Offset: int64(o.Offset), Metadata: o.Metadata}}
	}
	topics := []broker.TopicCommit{{Topic: in.Topic, Partitions: partitions}}
	return nil, s.broker.CommitOffsets(ctx, &broker.OffsetCommit{Group: in.Group, Topics: topics, Reset: in.Reset})
}

func checkResetTarget(to string, offset *Offset, timestampMs *int64) error {
	switch {
	case (to == "offset") != (offset != nil):
		return reason.Invalid("offset", `must be present if and only if to is "offset"`)
	case (to == "timestamp") != (timestampMs != nil):
		return reason.Invalid("timestamp_ms", `must be present if and only if to is "timestamp"`)
	}
	return nil
}

func (s *Server) planReset(ctx context.Context, in *planResetInput) (*ResetPlan, error) {
	r := &in.Body
	reset := admin.OffsetReset{Group: in.Group, Topic: r.Topic, To: fetch.Earliest, Offset: (*int64)(r.Offset)}
	if err := checkResetTarget(r.To, r.Offset, r.TimestampMs); err != nil {
		return nil, err
	}
	switch r.To {
	case "timestamp":
		reset.To = fetch.AtTime(*r.TimestampMs)
	case "end":
		reset.To = fetch.Latest
	}
	if r.Partition != nil {
		reset.Partitions = []int32{*r.Partition}
	}
	revision, err := s.admin.GroupRevision(ctx, in.Group)
	if err != nil {
		return nil, err
	}
	t, err := s.locator.FindTopic(ctx, access.Describe, r.Topic)
	if err != nil {
		return nil, err
	}
	plan, err := s.admin.PlanReset(ctx, reset)
	if err != nil {
		return nil, err
	}
	out := &ResetPlan{Topic: plan.Topic, Members: plan.Members, TopicUUID: t.ID(), GroupRevision: revision}
	out.Allowed = s.auth.Allows(ctx, access.Read, access.Group(in.Group)) && s.auth.Allows(ctx, access.Read, access.Topic(t.Name))
	for _, m := range plan.Moves {
		out.Moves = append(out.Moves, Move{Partition: m.Partition, From: (*Offset)(m.From), To: Offset(m.To)})
	}
	return out, nil
}
