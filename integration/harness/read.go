package harness

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// readBytes is the size limit of one Consume request.
const readBytes = 4 << 20

// HighWatermarks returns the high watermark of every partition. It retries while there is no leader.
func (n *Node) HighWatermarks(ctx context.Context, topic string) (map[int32]int64, error) {
	ends := make(map[int32]int64)
	err := Retry(ctx, []*Client{n.Client}, func(ctx context.Context, c *Client) error {
		resp, err := c.ListOffsets(ctx, &streamhousev1.ListOffsetsRequest{
			Topic: topic, Position: &streamhousev1.ListOffsetsRequest_Latest{Latest: true},
		})
		for _, o := range resp.GetOffsets() {
			ends[o.GetPartition()] = o.GetOffset()
		}
		return err
	})
	return ends, err
}

// OffsetGaps returns the offsets of a partition that recoveries and forced promotions have skipped. It needs no leader.
func (n *Node) OffsetGaps(ctx context.Context, topic string, partition int32) (gaps offsetset.Set, _ error) {
	err := Retry(ctx, []*Client{n.Client}, func(ctx context.Context, c *Client) error {
		resp, err := c.ListOffsets(ctx, &streamhousev1.ListOffsetsRequest{
			Topic: topic, Partitions: []int32{partition}, Position: &streamhousev1.ListOffsetsRequest_Earliest{Earliest: true},
		})
		for _, o := range resp.GetOffsets() {
			for _, g := range o.GetGaps() {
				gaps.Add(g.GetStartOffset(), g.GetEndOffset())
			}
		}
		return err
	})
	return gaps, err
}

// Read calls f for each record of a partition in the offset range [from, to).
func (n *Node) Read(ctx context.Context, topic string, partition int32, from, to int64, f func(*streamhousev1.ConsumedRecord) error) error {
	for from < to {
		var resp *streamhousev1.ConsumeResponse
		err := Retry(ctx, []*Client{n.Client}, func(ctx context.Context, c *Client) (err error) {
			resp, err = c.Consume(ctx, &streamhousev1.ConsumeRequest{
				Topic: topic, Partition: partition, Offset: from, MaxBytes: readBytes, MaxWait: durationpb.New(time.Second),
			})
			return err
		})
		if err != nil {
			return fmt.Errorf("read from offset %d: %s", from, Describe(err))
		}
		if len(resp.GetRecords()) == 0 {
			return fmt.Errorf("read from offset %d: got no records, although the partition ends at %d (response: high watermark %d, log start offset %d)",
				from, to, resp.GetHighWatermark(), resp.GetLogStartOffset())
		}
		for _, r := range resp.GetRecords() {
			if r.GetOffset() >= to {
				return nil
			}
			if err := f(r); err != nil {
				return err
			}
		}
		if resp.GetNextOffset() <= from {
			return fmt.Errorf("read from offset %d: the next offset %d did not advance", from, resp.GetNextOffset())
		}
		from = resp.GetNextOffset()
	}
	return nil
}
