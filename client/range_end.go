package client

import (
	"context"
	"fmt"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// ListRangeEnds returns the offset at which a scan for the records with timestamps before until may stop, in each of
// the given partitions or in all partitions if none are given. The result is keyed by partition number.
//
// Timestamps need not increase, so the caller must skip the later records before that offset. The offset is the end of
// the log, unless much of the log remains and nothing suggests that it has older records. A record that was uploaded
// within an hour after until always precedes it.
func (a *Admin) ListRangeEnds(
	ctx context.Context, topic string, until time.Time, isolation Isolation, partitions ...int32,
) (map[int32]int64, error) {
	res, err := request(ctx, a.c, idempotent, api.ListOffsets, &streamhousev1.ListOffsetsRequest{
		Topic: topic, Partitions: partitions, Isolation: isolation.proto(),
		Position: &streamhousev1.ListOffsetsRequest_Latest{Latest: true}, UntilMs: new(until.UnixMilli()),
	})
	if err != nil {
		return nil, fmt.Errorf("list offsets of %s: %w", topic, err)
	}
	out := make(map[int32]int64, len(res.GetOffsets()))
	for _, o := range res.GetOffsets() {
		out[o.GetPartition()] = o.GetOffset()
	}
	return out, nil
}
