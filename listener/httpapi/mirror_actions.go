package httpapi

import (
	"context"
	"net/http"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// MirrorChange selects the topics of a mirror that a request changes. An empty list is rejected, so that a script whose
// selection turns out to be empty does not change all topics.
type MirrorChange struct {
	Topics []string `json:"topics,omitzero" minItems:"1" doc:"RE2 regular expressions, each of which must match the whole name of a topic. The default is the whole mirror."`
	DryRun bool     `json:"dry_run,omitzero" doc:"Makes the checks and returns the affected topics, but changes nothing."`
}

// MirrorResumption selects the topics to resume.
type MirrorResumption struct {
	MirrorChange
	Skip bool `json:"skip,omitzero" doc:"Accepts the loss of records in topics with a gap, and of tombstones in stale topics."`
}

// MirrorReset selects the topics to copy again.
type MirrorReset struct {
	Topics []string `json:"topics" minItems:"1" doc:"RE2 regular expressions, each of which must match the whole name of a topic. Promoted topics are never reset."`
	DryRun bool     `json:"dry_run,omitzero" doc:"Makes the checks and returns the affected topics, but changes nothing."`
}

// MirrorPromotion selects the topics to promote.
type MirrorPromotion struct {
	MirrorChange
	TimeoutMs int64 `json:"timeout_ms,omitzero" example:"60000" doc:"How long the promotion waits for writes at the source to stop. The default is one minute."`

	AcceptIncomplete bool `json:"accept_incomplete,omitzero" doc:"Promotes the topics although the mirror has incomplete notices that are not lossless."`
}

// MirrorEffect describes the effect of a change, or of its dry run.
type MirrorEffect struct {
	Topics  []MirrorTopic  `json:"topics" doc:"The affected topics."`
	Notices []MirrorNotice `json:"notices" doc:"What remains stopped or is skipped, or what would delay a promotion."`
}

// MirrorDeletion describes the effect of deleting a mirror.
type MirrorDeletion struct {
	DeletedTopics []string `json:"deleted_topics" doc:"The topics that are deleted with the mirror."`
}

// MirrorRange selects the records to compare with the source.
type MirrorRange struct {
	Topic     string `json:"topic" minLength:"1" maxLength:"249" example:"orders" doc:"The topic's name, which is not a pattern."`
	Partition int32  `json:"partition" minimum:"0" maximum:"99999" doc:"The partition's number."`
	Offset    Offset `json:"offset,omitzero" doc:"The comparison starts at this offset, or at the first offset that both sides still have."`
	EndOffset Offset `json:"end_offset,omitzero" doc:"The comparison stops at this offset. The default is the end of the copy."`
}

// MirrorComparison is the result of comparing records with the source.
type MirrorComparison struct {
	NextOffset       Offset `json:"next_offset" doc:"The offset for the next request."`
	EndOffset        Offset `json:"end_offset" doc:"The end_offset for the next request."`
	Done             bool   `json:"done" doc:"True if the comparison has reached end_offset or has found a difference."`
	EqualRecords     int64  `json:"equal_records" doc:"The number of records that are equal on both sides."`
	CompactedRecords int64  `json:"compacted_records" doc:"The number of records in a compacted topic that only one side still has."`
	Difference       string `json:"difference,omitzero" doc:"Describes the difference at next_offset, without quoting the records. It is absent if there is none."`
}

type mirrorInput[B any] struct {
	MirrorPath
	Body B
}

type deleteMirrorInput struct {
	MirrorPath
	DeleteTopics bool `query:"delete_topics" doc:"Also deletes the topics that are not promoted. Without it, the request fails if there are any."`
	DryRun       bool `query:"dry_run" doc:"Makes the checks and returns the affected topics, but changes nothing."`
}

func (s *Server) registerMirrorActions() {
	handle(s, route{
		ID: "AlterMirror", Method: http.MethodPatch, Path: "/mirrors/{mirror}", Tag: mirrorsTag, Summary: "Change the settings of a mirror",
		Description: "An absent field keeps its value. To change the source, the secret or the registry, use streamhouse mirror alter.",
	}, s.alterMirror)
	handle(s, route{
		ID: "VerifyMirror", Method: http.MethodPost, Path: "/mirrors/{mirror}/verify", Tag: mirrorsTag, Summary: "Compare a partition with its source",
		Description: "One request covers a limited number of bytes, so repeat it from next_offset until the response is done.",
	}, s.verifyMirror)
	handle(s, route{
		ID: "PauseMirror", Method: http.MethodPost, Path: "/mirrors/{mirror}/pause", Tag: mirrorsTag, Summary: "Stop copying",
		Description: "Without topics, it also pauses the copying of offsets, configs, ACLs and schemas. A pause cancels a promotion.",
	}, s.pauseMirror)
	handle(s, route{
		ID: "ResumeMirror", Method: http.MethodPost, Path: "/mirrors/{mirror}/resume", Tag: mirrorsTag, Summary: "Continue after a pause or a fault",
		Description: "A topic stops again if its fault persists.",
	}, s.resumeMirror)
	handle(s, route{
		ID: "ResetMirror", Method: http.MethodPost, Path: "/mirrors/{mirror}/reset", Tag: mirrorsTag, Summary: "Delete the copies of topics, and copy them again",
	}, s.resetMirror)
	handle(s, route{
		ID: "PromoteMirror", Method: http.MethodPost, Path: "/mirrors/{mirror}/promote", Tag: mirrorsTag, Summary: "Start to make topics writable",
		Description: "The response does not wait for the outcome: the topics become promoted, or leave the state promoting with a message. " +
			"To promote without the source, use streamhouse mirror promote --force.",
	}, s.promoteMirror)
	handle(s, route{
		ID: "DeleteMirror", Method: http.MethodDelete, Path: "/mirrors/{mirror}", Tag: mirrorsTag, Summary: "Delete a mirror",
		Description: "Its promoted topics, and the offsets, ACLs and schemas that it copied, remain.",
	}, s.deleteMirror)
}

func (s *Server) verifyMirror(ctx context.Context, in *mirrorInput[MirrorRange]) (*MirrorComparison, error) {
	res, err := s.admin.VerifyMirror(ctx, &streamhousev1.VerifyMirrorRequest{
		Name: in.Mirror, Topic: in.Body.Topic, Partition: in.Body.Partition, Offset: int64(in.Body.Offset), EndOffset: int64(in.Body.EndOffset),
	})
	return &MirrorComparison{
		NextOffset: Offset(res.GetNextOffset()), EndOffset: Offset(res.GetEndOffset()), Done: res.GetDone(),
		EqualRecords: res.GetEqualRecords(), CompactedRecords: res.GetCompactedRecords(), Difference: res.GetDifference(),
	}, err
}

func (s *Server) pauseMirror(ctx context.Context, in *mirrorInput[MirrorChange]) (*MirrorEffect, error) {
	res, err := s.admin.PauseMirror(ctx, &streamhousev1.PauseMirrorRequest{Name: in.Mirror, Topics: in.Body.Topics, DryRun: in.Body.DryRun})
	return newMirrorEffect(res.GetTopics(), nil), err
}

func (s *Server) resumeMirror(ctx context.Context, in *mirrorInput[MirrorResumption]) (*MirrorEffect, error) {
	res, err := s.admin.ResumeMirror(ctx, &streamhousev1.ResumeMirrorRequest{Name: in.Mirror, Topics: in.Body.Topics, DryRun: in.Body.DryRun, Skip: in.Body.Skip})
	return newMirrorEffect(res.GetTopics(), res.GetNotices()), err
}

func (s *Server) resetMirror(ctx context.Context, in *mirrorInput[MirrorReset]) (*MirrorEffect, error) {
	res, err := s.admin.ResetMirror(ctx, &streamhousev1.ResetMirrorRequest{Name: in.Mirror, Topics: in.Body.Topics, DryRun: in.Body.DryRun})
	return newMirrorEffect(res.GetTopics(), nil), err
}

func (s *Server) promoteMirror(ctx context.Context, in *mirrorInput[MirrorPromotion]) (*MirrorEffect, error) {
	res, err := s.admin.PromoteMirror(ctx, &streamhousev1.PromoteMirrorRequest{
		Name: in.Mirror, Topics: in.Body.Topics, DryRun: in.Body.DryRun, TimeoutMs: in.Body.TimeoutMs, AcceptIncomplete: in.Body.AcceptIncomplete,
	})
	return newMirrorEffect(res.GetTopics(), res.GetNotices()), err
}

func (s *Server) deleteMirror(ctx context.Context, in *deleteMirrorInput) (*MirrorDeletion, error) {
	res, err := s.admin.DeleteMirror(ctx, &streamhousev1.DeleteMirrorRequest{Name: in.Mirror, DeleteTopics: in.DeleteTopics, DryRun: in.DryRun})
	return &MirrorDeletion{DeletedTopics: res.GetDeletedTopics()}, err
}

func newMirrorEffect(topics []*streamhousev1.MirrorTopic, notices []*streamhousev1.MirrorNotice) *MirrorEffect {
	return &MirrorEffect{Topics: convertAll(topics, newMirrorTopic), Notices: convertAll(notices, newMirrorNotice)}
}
