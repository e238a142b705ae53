package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/broker/fetch"
)

// Special timestamps in a ListOffsets request.
const (
	latestTimestamp        = -1
	earliestTimestamp      = -2
	maxTimestamp           = -3
	earliestLocalTimestamp = -4
	latestTieredTimestamp  = -5
	pendingUploadTimestamp = -6
)

// lookupParallelism is how many partitions of a request are looked up concurrently.
const lookupParallelism = 32

// listOffsets handles ListOffsets v0-v11. It returns the first offset at or after a timestamp, or -1 for both offset and
// timestamp if there is no such record. It implements the current leader epoch (KIP-320) and the special timestamps of
// KIP-734, KIP-405, KIP-1005 and KIP-1023. With read_committed, the partition ends at its last stable offset.
//
// Deviations from Apache Kafka:
//   - Every node responds with the leader's offsets, so the replica id has no effect.
//   - A partition may be listed twice, and every special timestamp works in every version.
//   - The leader epoch of an offset is -1, and record batches have epoch 0 or -1. Clients compare positions by epoch
//     first. If the current epoch were returned, a client that committed the offset would treat all later records as
//     older, and would never commit their offsets.
//   - The timeout of v10 is ignored. Kafka applies it only to a remote storage tier.
//   - Version 0 returns a single offset: the exact one, or the end of the log if no record matches.
func (c *requestContext) listOffsets(ctx context.Context, r *kmsg.ListOffsetsRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrListOffsetsResponse()
	isolation := fetch.ReadUncommitted
	if r.IsolationLevel == readCommitted {
		isolation = fetch.ReadStable
	}
	var lookups errgroup.Group
	lookups.SetLimit(lookupParallelism)
	for _, t := range r.Topics {
		out := kmsg.NewListOffsetsResponseTopic()
		out.Topic, out.Partitions = t.Topic, make([]kmsg.ListOffsetsResponseTopicPartition, len(t.Partitions))
		for i, p := range t.Partitions {
			lookups.Go(func() error { // each lookup may need the metadata leader and the object store
				out.Partitions[i] = c.listOffset(ctx, t.Topic, p, isolation)
				return nil
			})
		}
		res.Topics = append(res.Topics, out)
	}
	_ = lookups.Wait() // errors are reported per partition
	return res, nil
}

// listOffset returns the offset of one partition.
func (c *requestContext) listOffset(ctx context.Context, topic string, p kmsg.ListOffsetsRequestTopicPartition, isolation fetch.Isolation) kmsg.ListOffsetsResponseTopicPartition {
	out := kmsg.NewListOffsetsResponseTopicPartition()
	out.Partition, out.Offset, out.Timestamp, out.LeaderEpoch = p.Partition, -1, -1, -1
	position, ok := positionForTimestamp(p.Timestamp)
	if !ok {
		out.ErrorCode = codeUnsupportedVersion
		return out
	}
	if p.CurrentLeaderEpoch > 0 {
		if _, err := c.locator.CheckLeaderEpoch(ctx, topic, p.Partition, p.CurrentLeaderEpoch); err != nil {
			out.ErrorCode = readCode(err)
			return out
		}
	}
	found, err := c.broker.Reader().ListOffsets(ctx, topic, []int32{p.Partition}, position.With(isolation))
	if out.ErrorCode = readCode(err); err != nil || p.Timestamp == latestTieredTimestamp || p.Timestamp == pendingUploadTimestamp {
		return out
	}
	if p.MaxNumOffsets > 0 {
		out.OldStyleOffsets = []int64{found[0].Offset}
	}
	if p.Timestamp < 0 || found[0].TimestampMs >= 0 {
		out.Offset, out.Timestamp = found[0].Offset, found[0].TimestampMs
	}
	return out
}

// positionForTimestamp returns the position that a timestamp selects, and reports whether the timestamp is valid. The
// object store is not exposed as a storage tier, so all records appear to be local.
func positionForTimestamp(timestamp int64) (fetch.Position, bool) {
	switch timestamp {
	case latestTimestamp, latestTieredTimestamp, pendingUploadTimestamp:
		return fetch.Latest, true
	case earliestTimestamp, earliestLocalTimestamp:
		return fetch.Earliest, true
	case maxTimestamp:
		return fetch.Newest, true
	default:
		return fetch.AtTime(timestamp), timestamp >= 0
	}
}
