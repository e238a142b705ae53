package httpapi

import (
	"cmp"
	"context"
	"net/http"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// QueueResetRequest describes where to restart a queue.
type QueueResetRequest struct {
	Topic       string  `json:"topic,omitzero" minLength:"1" example:"emails" doc:"The topic to reset. The default is all topics of the queue."`
	Partition   *int32  `json:"partition,omitzero" minimum:"0" doc:"The partition to reset. It requires a topic. The default is all partitions."`
	To          string  `json:"to" enum:"start,end,offset,timestamp" doc:"The new position."`
	Offset      *Offset `json:"offset,omitzero" doc:"The new offset, if to is offset. It must not be beyond the end of a partition."`
	TimestampMs *int64  `json:"timestamp_ms,omitzero" minimum:"0" doc:"If to is timestamp, the queue restarts at the first record with this timestamp or a later one."`
	DryRun      bool    `json:"dry_run,omitzero" doc:"Returns the offsets, but changes nothing."`
}

// QueueReset is the result of a reset.
type QueueReset struct {
	Moves []QueueMove `json:"moves" doc:"The partitions that were reset, or that would be in a dry run."`
}

// QueueMove is the change to the start offset of one partition.
type QueueMove struct {
	Topic     string `json:"topic" example:"emails" doc:"The name of the topic."`
	Partition int32  `json:"partition" doc:"The partition number."`
	From      Offset `json:"from" doc:"The start offset before the reset."`
	To        Offset `json:"to" doc:"The new start offset."`
	Skipped   int64  `json:"skipped" doc:"The unsettled records below the new start offset, which the queue drops. It is an upper limit if the leader did not respond."`
}

// RedriveRequest starts or continues a redrive.
type RedriveRequest struct {
	Cursor            string `json:"cursor,omitzero" doc:"The next_cursor of the previous response."`
	SkipUndeliverable bool   `json:"skip_undeliverable,omitzero" doc:"Gives up on the letters whose jobs cannot be delivered now. Otherwise they keep waiting for a later redrive. They stay in their topic either way."`
	Strict            bool   `json:"strict,omitzero" doc:"Has no effect, because every redrive fails if a letter must keep waiting."`
	AllowIncomplete   bool   `json:"allow_incomplete,omitzero" doc:"Delivers a job although its due time is malformed, or although only a copy without its headers and its timestamp is left."`
}

// RedriveResult counts the dead letters that one request has covered.
type RedriveResult struct {
	Requeued   int64  `json:"requeued" doc:"The letters whose jobs will be delivered again."`
	Skipped    int64  `json:"skipped" doc:"The duplicate letters, and those that skip_undeliverable has given up on."`
	Deleted    int64  `json:"deleted" doc:"The letters whose jobs were not delivered, because the originals are gone and no copy could take their place."`
	Copied     int64  `json:"copied" doc:"How many of the requeued jobs were written to their topics again, from the copies in their letters."`
	NextCursor string `json:"next_cursor,omitzero" doc:"The cursor with which to continue. It is absent if the redrive is complete."`

	Waiting      int64  `json:"waiting,omitzero" doc:"Always absent, because a letter that must keep waiting fails the redrive."`
	WaitingCause string `json:"waiting_cause,omitzero" doc:"Always absent, because a letter that must keep waiting fails the redrive."`
}

type resetQueueInput struct {
	QueuePath

	Body QueueResetRequest
}

type redriveQueueInput struct {
	QueuePath

	Body *RedriveRequest
}

func (s *Server) registerQueueActions() {
	handle(s, route{
		ID: "ResetQueue", Method: http.MethodPost, Path: "/queues/{queue}/reset", Tag: "Queues", Summary: "Restart a queue at other offsets",
		Description: "The partitions forget their locks and delivery counts, and deliver every record from the new offset on. The queue must have no members.",
	}, s.resetQueue)
	handle(s, route{
		ID: "RedriveQueue", Method: http.MethodPost, Path: "/queues/{queue}/redrive", Tag: "Queues", Summary: "Deliver the jobs of dead letters again",
		Description: "Repeat the request with each next_cursor. The redrive ends with the letters that existed at its first request.",
	}, s.redriveQueue)
}

func (s *Server) resetQueue(ctx context.Context, in *resetQueueInput) (*QueueReset, error) {
	r := &in.Body
	if err := checkResetTarget(r.To, r.Offset, r.TimestampMs); err != nil {
		return nil, err
	}
	req := &streamhousev1.ResetQueueRequest{Name: in.Queue, Topic: r.Topic, DryRun: r.DryRun}
	if r.Partition != nil {
		req.Partitions = []int32{*r.Partition}
	}
	switch r.To {
	case "start":
		req.To = &streamhousev1.ResetQueueRequest_Earliest{Earliest: true}
	case "end":
		req.To = &streamhousev1.ResetQueueRequest_Latest{Latest: true}
	case "offset":
		req.To = &streamhousev1.ResetQueueRequest_Offset{Offset: int64(*r.Offset)}
	case "timestamp":
		req.To = &streamhousev1.ResetQueueRequest_TimestampMs{TimestampMs: *r.TimestampMs}
	}
	res, err := s.admin.ResetQueue(ctx, req)
	out := &QueueReset{}
	for _, p := range res.GetPartitions() {
		out.Moves = append(out.Moves, QueueMove{
			Topic: p.GetTopic(), Partition: p.GetPartition(), From: Offset(p.GetPreviousOffset()), To: Offset(p.GetOffset()), Skipped: p.GetSkipped(),
		})
	}
	return out, err
}

func (s *Server) redriveQueue(ctx context.Context, in *redriveQueueInput) (*RedriveResult, error) {
	r := cmp.Or(in.Body, &RedriveRequest{})
	res, err := s.admin.RedriveQueue(ctx, &streamhousev1.RedriveQueueRequest{
		Name: in.Queue, PageToken: r.Cursor, SkipUndeliverable: r.SkipUndeliverable, AllowIncomplete: r.AllowIncomplete,
	})
	if err != nil {
		return nil, asCursorError(err)
	}
	return &RedriveResult{
		Requeued: res.GetRequeued(), Skipped: res.GetSkipped(), Deleted: res.GetDeleted(), Copied: res.GetCopied(), NextCursor: res.GetNextPageToken(),
	}, nil
}
