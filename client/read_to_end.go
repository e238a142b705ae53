package client

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// openTransactionWait is how long one request of ReadToEnd waits for an open transaction to end.
const openTransactionWait = 100 * time.Millisecond

// ReadToEnd calls visit for each committed record of a partition, starting at offset from, and returns the log end offset
// up to which it has read. A [ConditionalWrite] that is based on those records should expect that offset, and the next
// call should start at it. It can be higher than the offset after the last record, because of transaction markers and
// aborted records.
//
// While a transaction is open in the partition, ReadToEnd waits for it to end. It stops at the first error of visit or
// of a request, and then returns the offset at which to resume. The error matches [ErrOffsetOutOfRange] if from is
// outside the log.
func (c *Client) ReadToEnd(ctx context.Context, tp TopicPartition, from int64, visit func(Record) error) (int64, error) {
	var wait *durationpb.Duration
	for {
		res, err := request(ctx, c, idempotent, api.Consume, &streamhousev1.ConsumeRequest{
			Topic: tp.Topic, Partition: tp.Partition, Offset: from, MaxWait: wait,
		})
		if err != nil {
			return from, err
		}
		for _, in := range res.GetRecords() {
			r := Record{
				Topic: tp.Topic, Partition: tp.Partition, Offset: in.GetOffset(), Timestamp: time.UnixMilli(in.GetTimestampMs()),
				Key: in.GetKey(), Value: in.GetValue(),
			}
			for _, h := range in.GetHeaders() {
				r.Headers = append(r.Headers, Header{Key: h.GetKey(), Value: h.GetValue()})
			}
			if err := visit(r); err != nil {
				return r.Offset, err
			}
		}
		from = max(from, res.GetNextOffset())
		if from >= res.GetHighWatermark() && res.GetLastStableOffset() == res.GetLogEndOffset() {
			return max(from, res.GetLogEndOffset()), nil // a node without transactions reports no log end offset
		}
		wait = durationpb.New(openTransactionWait)
	}
}
