package httpapi

import (
	"context"
	"net/http"
	"strings"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// GroupChange is a change to the offsets of a consumer group that can be undone.
type GroupChange struct {
	ID        uint32 `json:"id" doc:"Identifies the change among the saved changes of its group."`
	Action    string `json:"action" enum:"reset,delete_offsets,delete_group,undo" doc:"The kind of the change."`
	TimeMs    int64  `json:"time_ms" doc:"When the change was made."`
	ExpiresMs int64  `json:"expires_ms" doc:"When the saved offsets expire."`
}

// UndoPlan lists the offsets that an undo restores.
type UndoPlan struct {
	ChangeID uint32        `json:"change_id" doc:"The change that is undone, together with all later ones."`
	Revision int64         `json:"revision" doc:"A value that differs after every further change."`
	Changes  []GroupChange `json:"changes" doc:"All changes that can be undone, newest first."`
	Moves    []UndoMove    `json:"moves" doc:"The partitions, sorted by topic and number, without deleted topics and those that the caller may not describe."`
	Members  int32         `json:"members" doc:"The number of members of the group. Unless it is 0, the undo fails with GROUP_NOT_EMPTY."`
}

// UndoPreview is an UndoPlan that has not been executed.
type UndoPreview struct {
	UndoPlan

	GroupRevision string `json:"group_revision" doc:"The revision of the group, for if_revision."`
	Allowed       bool   `json:"allowed" doc:"Whether the caller has the permissions to execute the plan."`
}

// UndoMove is what an undo does in one partition.
type UndoMove struct {
	Topic     string  `json:"topic" example:"orders" doc:"The name of the topic."`
	Partition int32   `json:"partition" doc:"The partition number."`
	From      *Offset `json:"from,omitzero" doc:"The committed offset before the undo. It is absent if there is none."`
	To        *Offset `json:"to,omitzero" doc:"The committed offset after the undo. It is absent if there will be none."`
	Saved     *Offset `json:"saved,omitzero" doc:"The offset that was saved. If retention has passed it, it is lower than to, which is the log start offset."`
}

// UndoRequest selects the undo to execute.
type UndoRequest struct {
	ChangeID uint32 `json:"change_id,omitzero" doc:"The change to undo. The default is the latest."`
	Revision int64  `json:"revision,omitzero" doc:"The revision of a plan. The undo fails with STALE_COMMIT if another change has been saved since. Without it, a repeated request undoes the undo."`
}

type planUndoInput struct {
	GroupPath

	ChangeID uint32 `query:"change_id" doc:"The change to undo. The default is the latest."`
}

type undoGroupInput struct {
	GroupPath

	Body UndoRequest
}

func (s *Server) registerGroupUndo() {
	handle(s, route{
		ID: "PlanGroupUndo", Method: http.MethodGet, Path: "/groups/{group}/undo-plan", Tag: "Groups", Summary: "Plan an undo of a reset or a deletion",
		Description: "The group need not exist. The route fails with NOTHING_TO_UNDO if no offsets are saved.",
	}, s.planGroupUndo)
	handle(s, route{
		ID: "UndoGroup", Method: http.MethodPost, Path: "/groups/{group}/undo", Tag: "Groups", Summary: "Undo a reset or a deletion",
		Description: "The offsets are restored atomically. The group must have no members.",
	}, s.undoGroup)
}

func (s *Server) planGroupUndo(ctx context.Context, in *planUndoInput) (*UndoPreview, error) {
	revision, err := s.admin.GroupRevision(ctx, in.Group)
	if err != nil {
		return nil, err
	}
	plan, allowed, err := s.admin.PreviewUndo(ctx, in.Group, in.ChangeID)
	return &UndoPreview{UndoPlan: *newUndoPlan(plan), GroupRevision: revision, Allowed: allowed}, err
}

func (s *Server) undoGroup(ctx context.Context, in *undoGroupInput) (*UndoPlan, error) {
	req := &streamhousev1.UndoGroupRequest{Group: in.Group, ChangeId: in.Body.ChangeID, Revision: in.Body.Revision}
	res, err := s.admin.UndoGroup(ctx, req)
	return newUndoPlan(res.GetPlan()), err
}

func newUndoPlan(p *streamhousev1.GroupUndoPlan) *UndoPlan {
	out := &UndoPlan{ChangeID: p.GetChangeId(), Revision: p.GetRevision(), Members: p.GetMembers()}
	for _, c := range p.GetChanges() {
		out.Changes = append(out.Changes, newGroupChange(c))
	}
	for _, m := range p.GetPartitions() {
		out.Moves = append(out.Moves, UndoMove{
			Topic: m.GetTopic(), Partition: m.GetPartition(), From: unlessNegative(Offset(m.GetFromOffset())),
			To: unlessNegative(Offset(m.GetToOffset())), Saved: unlessNegative(Offset(m.GetSavedOffset())),
		})
	}
	return out
}

func newGroupChange(c *streamhousev1.GroupChange) GroupChange {
	action := strings.ToLower(strings.TrimPrefix(c.GetAction().String(), "GROUP_ACTION_"))
	return GroupChange{ID: c.GetId(), Action: action, TimeMs: c.GetTimeMs(), ExpiresMs: c.GetExpiresMs()}
}
