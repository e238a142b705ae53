package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/broker/fetch"
)

// offsetForLeaderEpoch handles OffsetForLeaderEpoch v2-v4, which consumers use to detect log truncation (KIP-320).
//
// Deviations from Apache Kafka:
//   - Every epoch up to the current one ends at the high watermark. A leader never truncates records that were
//     readable, so a position is invalid only if it is beyond the end of the log after a cluster recovery.
//   - Every node responds with the leader's offsets, so the replica id has no effect.
func (c *requestContext) offsetForLeaderEpoch(ctx context.Context, r *kmsg.OffsetForLeaderEpochRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrOffsetForLeaderEpochResponse()
	var lookups errgroup.Group
	lookups.SetLimit(lookupParallelism)
	for _, t := range r.Topics {
		out := kmsg.NewOffsetForLeaderEpochResponseTopic()
		out.Topic, out.Partitions = t.Topic, make([]kmsg.OffsetForLeaderEpochResponseTopicPartition, len(t.Partitions))
		for i, p := range t.Partitions {
			lookups.Go(func() error { // a shard without a leader must not delay the others
				out.Partitions[i] = c.endOfEpoch(ctx, t.Topic, p)
				return nil
			})
		}
		res.Topics = append(res.Topics, out)
	}
	_ = lookups.Wait() // errors are reported per partition
	return res, nil
}

// endOfEpoch returns the end offset of an epoch in one partition, or -1 if the partition never had that epoch.
func (c *requestContext) endOfEpoch(ctx context.Context, topic string, p kmsg.OffsetForLeaderEpochRequestTopicPartition) kmsg.OffsetForLeaderEpochResponseTopicPartition {
	out := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
	out.Partition, out.LeaderEpoch, out.EndOffset = p.Partition, -1, -1
	current, err := c.locator.CheckLeaderEpoch(ctx, topic, p.Partition, p.CurrentLeaderEpoch)
	if out.ErrorCode = readCode(err); err != nil || current >= 0 && (p.LeaderEpoch < 0 || p.LeaderEpoch > current) {
		return out
	}
	end, err := c.broker.Reader().ListOffsets(ctx, topic, []int32{p.Partition}, fetch.Latest.With(fetch.ReadUncommitted))
	if out.ErrorCode = readCode(err); err == nil {
		out.LeaderEpoch, out.EndOffset = p.LeaderEpoch, end[0].Offset
	}
	return out
}
