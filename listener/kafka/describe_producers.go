package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/admin"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// describeProducers handles DescribeProducers v0 (KIP-664). Any replica responds, as in Kafka. The coordinator
// epoch is always -1, because coordinators have no epochs.
//
// A partition that the request repeats is described once, so that a small request cannot produce a huge response.
func (c *requestContext) describeProducers(ctx context.Context, r *kmsg.DescribeProducersRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrDescribeProducersResponse()
	var partitions []admin.PartitionProducers
	var topicIndexes []int // for each partition, the index of its topic in the response
	seen := make(map[uint64]bool)
	for i, t := range r.Topics {
		out := kmsg.DescribeProducersResponseTopic{Topic: t.Topic}
		topic, err := c.locator.FindTopic(ctx, access.Read, t.Topic)
		for _, number := range t.Partitions {
			switch {
			case err != nil:
				out.Partitions = append(out.Partitions, kmsg.DescribeProducersResponseTopicPartition{Partition: number, ErrorCode: codeOf(err)})
			case number < 0 || int(number) >= topic.NumPartitions():
				out.Partitions = append(out.Partitions, kmsg.DescribeProducersResponseTopicPartition{Partition: number, ErrorCode: codeUnknownTopicOrPartition})
			case !seen[topic.PartitionIDs[number]]:
				seen[topic.PartitionIDs[number]] = true
				partitions, topicIndexes = append(partitions, admin.PartitionProducers{Topic: t.Topic, Partition: number}), append(topicIndexes, i)
			}
		}
		res.Topics = append(res.Topics, out)
	}
	c.admin.DescribeProducers(ctx, partitions)
	for i, p := range partitions {
		out := kmsg.DescribeProducersResponseTopicPartition{Partition: p.Partition, ErrorCode: codeOf(p.Err), ErrorMessage: c.message(ctx, p.Err)}
		for _, producer := range p.Producers {
			start, open := p.TransactionStarts[producer.ID]
			if !open {
				start = -1
			}
			out.ActiveProducers = append(out.ActiveProducers, kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
				ProducerID: producer.ID, ProducerEpoch: int32(producer.Epoch), LastSequence: producer.LastSequence,
				LastTimestamp: producer.LastTimestampMs, CoordinatorEpoch: -1, CurrentTxnStartOffset: start,
			})
		}
		t := &res.Topics[topicIndexes[i]]
		t.Partitions = append(t.Partitions, out)
	}
	return res, nil
}
