package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/admin"
	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// maxSettledBytes limits the settled offsets in one response. A mirror repeats the records of the partitions that it omits.
const maxSettledBytes = 16 << 20

// describeShareGroupOffsets handles DescribeShareGroupOffsets v0-v1 (KIP-932, KIP-1226).
//
// Deviations from Apache Kafka:
//   - Any node accepts the request.
//   - A partition has a start offset from the subscription on, not only after the first fetch, and it is never stale.
//   - The leader epoch is -1, because none is stored with the offset.
//   - A group with the tagged field offsetset.KafkaTag also gets the settled offsets above each start offset.
func (c *requestContext) describeShareGroupOffsets(ctx context.Context, r *kmsg.DescribeShareGroupOffsetsRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrDescribeShareGroupOffsetsResponse()
	settledBytes := 0
	for _, g := range r.Groups {
		var topics []admin.ShareTopic
		if g.Topics != nil {
			topics = make([]admin.ShareTopic, len(g.Topics))
		}
		for i, t := range g.Topics {
			topics[i].Name, topics[i].Partitions = t.Topic, make([]admin.ShareOffset, 0, len(t.Partitions))
			for _, number := range t.Partitions {
				topics[i].Partitions = append(topics[i].Partitions, admin.ShareOffset{Partition: number})
			}
		}
		describe := c.admin.ShareOffsets
		g.UnknownTags.Each(func(tag uint32, _ []byte) {
			if tag == offsetset.KafkaTag {
				describe = c.admin.ShareProgress
			}
		})
		topics, err := describe(ctx, g.GroupID, topics)
		out := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: g.GroupID, ErrorCode: groupCode(err), ErrorMessage: c.message(ctx, err)}
		out.Topics = slices.Grow(out.Topics, len(topics))
		for i := range topics {
			out.Topics = append(out.Topics, c.describeShareTopic(ctx, &topics[i], &settledBytes))
		}
		res.Groups = append(res.Groups, out)
	}
	return res, nil
}

// describeShareTopic adds the size of the settled offsets that it includes to settledBytes.
func (c *requestContext) describeShareTopic(ctx context.Context, t *admin.ShareTopic, settledBytes *int) kmsg.DescribeShareGroupOffsetsResponseGroupTopic {
	out := kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: t.Name, TopicID: t.UUID}
	out.Partitions = slices.Grow(out.Partitions, len(t.Partitions))
	for _, p := range t.Partitions {
		if codeOf(p.Err) == codeUnknownTopicOrPartition { // In Kafka, such a partition merely has no offset.
			p.Err = nil
		}
		out.Partitions = append(out.Partitions, kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{
			Partition: p.Partition, StartOffset: p.Offset, LeaderEpoch: -1, Lag: p.Lag, ErrorCode: codeOf(p.Err), ErrorMessage: c.message(ctx, p.Err),
		})
		if n := len(p.Settled); n > 0 && *settledBytes+n <= maxSettledBytes {
			*settledBytes += n
			out.Partitions[len(out.Partitions)-1].UnknownTags.Set(offsetset.KafkaTag, p.Settled)
		}
	}
	return out
}

// alterShareGroupOffsets handles AlterShareGroupOffsets v0 (KIP-932).
//
// Unlike in Kafka, any node accepts the request, and an offset beyond the end of a partition gets OFFSET_OUT_OF_RANGE.
func (c *requestContext) alterShareGroupOffsets(ctx context.Context, r *kmsg.AlterShareGroupOffsetsRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrAlterShareGroupOffsetsResponse()
	topics := make([]admin.ShareTopic, len(r.Topics))
	for i, t := range r.Topics {
		topics[i].Name = t.Topic
		for _, p := range t.Partitions {
			topics[i].Partitions = append(topics[i].Partitions, admin.ShareOffset{Partition: p.Partition, Offset: p.StartOffset})
		}
	}
	if err := c.admin.AlterShareOffsets(ctx, r.GroupID, topics); err != nil {
		res.ErrorCode, res.ErrorMessage = groupCode(err), c.message(ctx, err)
		return res, nil
	}
	for _, t := range topics {
		out := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: t.Name, TopicID: t.UUID}
		for _, p := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.AlterShareGroupOffsetsResponseTopicPartition{
				Partition: p.Partition, ErrorCode: codeOf(p.Err), ErrorMessage: c.message(ctx, p.Err),
			})
		}
		res.Topics = append(res.Topics, out)
	}
	return res, nil
}

// deleteShareGroupOffsets handles DeleteShareGroupOffsets v0 (KIP-932).
//
// Unlike in Kafka, any node accepts the request.
func (c *requestContext) deleteShareGroupOffsets(ctx context.Context, r *kmsg.DeleteShareGroupOffsetsRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrDeleteShareGroupOffsetsResponse()
	topics := make([]admin.ShareTopic, len(r.Topics))
	for i, t := range r.Topics {
		topics[i].Name = t.Topic
	}
	if err := c.admin.DeleteShareOffsets(ctx, r.GroupID, topics); err != nil {
		res.ErrorCode, res.ErrorMessage = groupCode(err), c.message(ctx, err)
		return res, nil
	}
	for _, t := range topics {
		res.Topics = append(res.Topics, kmsg.DeleteShareGroupOffsetsResponseTopic{
			Topic: t.Name, TopicID: t.UUID, ErrorCode: codeOf(t.Err), ErrorMessage: c.message(ctx, t.Err),
		})
	}
	return res, nil
}
