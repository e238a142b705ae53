package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm"
)

// placements maps topic names to their partitions, as described in a Metadata response.
type placements map[string][]kmsg.MetadataResponseTopicPartition

// placements describes the named topics, skipping any that do not exist. Names may repeat.
func (c *requestContext) placements(ctx context.Context, view *fsm.View, names []string) placements {
	all := make(placements)
	var topics []*fsm.Topic
	for _, name := range names {
		_, seen := all[name]
		if t, ok := view.Topic(name); ok && !seen {
			all[name], topics = nil, append(topics, t)
		}
	}
	nodes := c.endpoints(view)
	for _, t := range c.locator.DescribeTopics(ctx, topics) {
		all[t.Name] = c.describeTopic(t, nodes).Partitions
	}
	return all
}

// partition returns the description of a partition, or nil if the topic or the partition does not exist.
func (p placements) partition(topic string, number int32) *kmsg.MetadataResponseTopicPartition {
	if number < 0 || int(number) >= len(p[topic]) {
		return nil
	}
	return &p[topic][number]
}

func partitionByNumber(view *fsm.View, topic string, number int32) (*fsm.Partition, bool) {
	t, ok := view.Topic(topic)
	if !ok || number < 0 || int(number) >= len(t.PartitionIDs) {
		return nil, false
	}
	return view.Partition(t.PartitionIDs[number])
}

func allPartitions(t *fsm.Topic) []int32 {
	numbers := make([]int32, len(t.PartitionIDs))
	for i := range numbers {
		numbers[i] = int32(i)
	}
	return numbers
}
