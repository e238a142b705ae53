package httpapi

import (
	"context"

	"github.com/google/uuid"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// TopicTrim says where partitions of a topic start. The request and the response of a trim have this form.
type TopicTrim struct {
	UUID       string           `json:"uuid,omitzero" format:"uuid" doc:"The uuid of the topic in which the offsets were found. If the topic has been recreated since, the request fails with TOPIC_NOT_FOUND. Without it, the request applies to whichever topic has the name."`
	Partitions []PartitionStart `json:"partitions" minItems:"1" maxItems:"100000" doc:"The partitions, each at most once."`
	BeforeMs   int64            `json:"before_ms,omitzero" minimum:"0" doc:"The time for which the offsets were looked up, in milliseconds since the Unix epoch. The trim then keeps the automatic dead letters of later records."`
}

// PartitionStart is the start of a partition after a trim.
type PartitionStart struct {
	Partition      int32  `json:"partition" minimum:"0" doc:"The partition's number."`
	LogStartOffset Offset `json:"log_start_offset" doc:"The records below this offset are deleted. It must not be above log_end_offset. The response has a higher one if the partition already started later."`
}

type trimTopicInput struct {
	TopicPath
	Body TopicTrim
}

func (s *Server) trimTopic(ctx context.Context, in *trimTopicInput) (*TopicTrim, error) {
	before := make(map[int32]int64, len(in.Body.Partitions))
	for _, p := range in.Body.Partitions {
		if _, ok := before[p.Partition]; ok {
			return nil, reason.Invalid("partitions", "partition %d is listed twice", p.Partition)
		}
		before[p.Partition] = int64(p.LogStartOffset)
	}
	req := &streamhousev1.TrimTopicRequest{Name: in.Topic, BeforeOffsets: before, BeforeMs: in.Body.BeforeMs}
	if in.Body.UUID != "" {
		id, err := uuid.Parse(in.Body.UUID)
		if err != nil {
			return nil, reason.Invalid("uuid", "got %.64q; must be a UUID", in.Body.UUID)
		}
		req.Uuid = id[:]
	}
	res, err := s.admin.TrimTopic(ctx, req)
	if err != nil {
		return nil, err
	}
	out := &TopicTrim{UUID: in.Body.UUID, BeforeMs: in.Body.BeforeMs}
	for _, p := range in.Body.Partitions {
		out.Partitions = append(out.Partitions, PartitionStart{p.Partition, Offset(res.GetLogStartOffsets()[p.Partition])})
	}
	return out, nil
}
