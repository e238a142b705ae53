package kafka

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm/access"
)

// listReassignments handles ListPartitionReassignments v0 (KIP-455). It lists the partitions of all open moves, whoever
// started them.
//
// Unlike in Kafka, a reassignment may neither add nor remove a replica, because two shards can be on the same nodes.
func (c *requestContext) listReassignments(ctx context.Context, r *kmsg.ListPartitionReassignmentsRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrListPartitionReassignmentsResponse()
	view, err := c.clusterView(ctx, access.Describe)
	if err != nil {
		res.ErrorCode, res.ErrorMessage = c.clusterError(ctx, err)
		return res, nil
	}
	requested := make(map[uint64]bool)
	for _, t := range r.Topics {
		for _, number := range t.Partitions {
			if p, ok := partitionByNumber(view, t.Topic, number); ok {
				requested[p.ID] = true
			}
		}
	}
	targets := c.newReassignmentTargets(ctx, view, true)
	byTopic := make(map[string][]kmsg.ListPartitionReassignmentsResponseTopicPartition)
	for _, mv := range view.OpenMoves() {
		for _, id := range mv.Partitions {
			topic, number, ok := view.PartitionName(id)
			if !ok || r.Topics != nil && !requested[id] {
				continue
			}
			from, to := targets.shards()[mv.From].replicas, targets.shards()[mv.To].replicas
			removing := missingFrom(to, from)
			byTopic[topic] = append(byTopic[topic], kmsg.ListPartitionReassignmentsResponseTopicPartition{
				Partition: number, Replicas: slices.Concat(to, removing), AddingReplicas: missingFrom(from, to), RemovingReplicas: removing,
			})
		}
	}
	for _, topic := range sortedKeys(byTopic) {
		slices.SortFunc(byTopic[topic], func(a, b kmsg.ListPartitionReassignmentsResponseTopicPartition) int {
			return cmp.Compare(a.Partition, b.Partition)
		})
		res.Topics = append(res.Topics, kmsg.ListPartitionReassignmentsResponseTopic{Topic: topic, Partitions: byTopic[topic]})
	}
	return res, nil
}
