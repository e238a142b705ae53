package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/admin"
)

// describeShareGroupOffsets handles DescribeShareGroupOffsets v0-v1 (KIP-932, KIP-1226).
//
// Deviations from Apache Kafka:
//   - Any node accepts the request.
//   - A partition has a start offset from the subscription on, not only after the first fetch, and it is never stale.
//   - The leader epoch is -1, because none is stored with the offset.
func (c *requestContext) describeShareGroupOffsets(ctx context.Context, r *kmsg.DescribeShareGroupOffsetsRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrDescribeShareGroupOffsetsResponse()
	for _, g := range r.Groups {
		var topics []admin.ShareTopic
		if g.Topics != nil {
			topics = make([]admin.ShareTopic, len(g.Topics))
		}
		for i, t := range g.Topics {
			topics[i].Name = t.Topic
			for _, number := range t.Partitions {
				topics[i].Partitions = append(topics[i].Partitions, admin.ShareOffset{Partition: number})
			}
		}
		topics, err := c.admin.ShareOffsets(ctx, g.GroupID, topics)
		out := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: g.GroupID, ErrorCode: groupCode(err), ErrorMessage: c.message(ctx, err)}
		for i := range topics {
			out.Topics = append(out.Topics, c.describeShareTopic(ctx, &topics[i]))
		}
		res.Groups = append(res.Groups, out)
	}
	return res, nil
}

func (c *requestContext) describeShareTopic(ctx context.Context, t *admin.ShareTopic) kmsg.DescribeShareGroupOffsetsResponseGroupTopic {
	out := kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: t.Name, TopicID: t.UUID}
	for _, p := range t.Partitions {
		if codeOf(p.Err) == codeUnknownTopicOrPartition { // In Kafka, such a partition merely has no offset.
			p.Err = nil
		}
		out.Partitions = append(out.Partitions, kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{
			Partition: p.Partition, StartOffset: p.Offset, LeaderEpoch: -1, Lag: p.Lag, ErrorCode: codeOf(p.Err), ErrorMessage: c.message(ctx, p.Err),
		})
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
