package grpc

import (
	"context"
	"slices"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// ListOffsets implements streamhousev1.StreamHouseServiceServer.
func (s *service) ListOffsets(ctx context.Context, req *streamhousev1.ListOffsetsRequest) (*streamhousev1.ListOffsetsResponse, error) {
	var at fetch.Position
	switch p := req.GetPosition().(type) {
	case *streamhousev1.ListOffsetsRequest_Earliest:
		at = fetch.Earliest
	case *streamhousev1.ListOffsetsRequest_Latest:
		at = fetch.Latest
		if req.UntilMs != nil {
			at = fetch.RangeEnd(req.GetUntilMs())
		}
	case *streamhousev1.ListOffsetsRequest_TimestampMs:
		at = fetch.AtTime(p.TimestampMs)
	default:
		return nil, reason.Invalid("position", "must be set")
	}
	isolation, err := isolationFromProto(req.GetIsolation())
	if err != nil {
		return nil, err
	}
	if err := checkPartitionList(req.GetPartitions()); err != nil {
		return nil, err
	}
	offsets, err := s.broker.Reader().ListOffsets(ctx, req.GetTopic(), req.GetPartitions(), at.With(isolation))
	if err != nil {
		return nil, err
	}
	res := &streamhousev1.ListOffsetsResponse{Offsets: make([]*streamhousev1.ListedOffset, len(offsets))}
	for i, o := range offsets {
		res.Offsets[i] = &streamhousev1.ListedOffset{Partition: o.Partition, PartitionId: o.PartitionID, Offset: o.Offset, TimestampMs: o.TimestampMs}
		for _, g := range o.Gaps {
			res.Offsets[i].Gaps = append(res.Offsets[i].Gaps, &streamhousev1.OffsetGap{StartOffset: g.From, EndOffset: g.To})
		}
	}
	return res, nil
}

// maxRepeatedPartitions limits the repetitions in a list of partitions. Each takes one byte, but gets its own result.
const maxRepeatedPartitions = 100

func checkPartitionList(numbers []int32) error {
	switch {
	case len(numbers) <= maxRepeatedPartitions:
	case len(numbers) > fsm.MaxPartitions:
		return reason.Invalid("partitions", "got %d; a topic has at most %d", len(numbers), fsm.MaxPartitions)
	case len(numbers)-len(slices.Compact(slices.Sorted(slices.Values(numbers)))) > maxRepeatedPartitions:
		return reason.Invalid("partitions", "has more than %d repetitions; list each partition once", maxRepeatedPartitions)
	}
	return nil
}
