package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/internal/reason"
)

// A partition has the replicas of its shard, so a manual replica assignment only determines the number of partitions.
// An assignment that no cluster with these brokers could satisfy is rejected, as in Kafka, because success would hide
// the client's mistake.

// fieldAssignments is the field name in errors that map to INVALID_REPLICA_ASSIGNMENT.
const fieldAssignments = "assignments"

// brokerIDs holds the broker ids of all registered nodes, sorted.
type brokerIDs []int32

func (c *requestContext) brokerIDs() brokerIDs {
	var ids brokerIDs
	for _, n := range c.broker.View().Nodes() {
		ids = append(ids, n.Number)
	}
	slices.Sort(ids)
	return ids
}

// checkNewTopic validates the manual replica assignments of a new topic.
func (ids brokerIDs) checkNewTopic(t *kmsg.CreateTopicsRequestTopic) error {
	count := len(t.ReplicaAssignment)
	if t.NumPartitions > 0 && int(t.NumPartitions) != count {
		return reason.Invalid("num_partitions", "got %d, but the request assigns replicas to %d partitions; must be -1", t.NumPartitions, count)
	}
	seen := make([]bool, count)
	for _, a := range t.ReplicaAssignment {
		if a.Partition < 0 || int(a.Partition) >= count || seen[a.Partition] {
			return reason.Invalid(fieldAssignments, "got partition %d; each partition from 0 to %d must appear once", a.Partition, count-1)
		}
		seen[a.Partition] = true
		if err := ids.checkReplicas(int(a.Partition), a.Replicas, len(t.ReplicaAssignment[0].Replicas)); err != nil {
			return err
		}
	}
	return nil
}

// checkNewPartitions validates a request to add partitions to a topic. current is the topic's partition count. An empty
// list of assignments is treated as absent.
func (ids brokerIDs) checkNewPartitions(t *kmsg.CreatePartitionsRequestTopic, current int) error {
	added := int(t.Count) - current
	if added <= 0 {
		return reason.Invalid("partitions", "got %d; must be greater than the current partition count %d of topic %q", t.Count, current, t.Topic)
	}
	if len(t.Assignment) > 0 && len(t.Assignment) != added {
		return reason.Invalid(fieldAssignments, "got %d assignments; expected one for each of the %d new partitions", len(t.Assignment), added)
	}
	for i, a := range t.Assignment {
		if err := ids.checkReplicas(current+i, a.Replicas, len(t.Assignment[0].Replicas)); err != nil {
			return err
		}
	}
	return nil
}

// checkReplicas validates the replicas of one partition. expected is the number of replicas in the first assignment.
func (ids brokerIDs) checkReplicas(partition int, replicas []int32, expected int) error {
	if len(replicas) == 0 {
		return reason.Invalid(fieldAssignments, "partition %d has no replicas", partition)
	}
	if len(replicas) != expected {
		return reason.Invalid(fieldAssignments, "partition %d has %d replicas; expected %d, as in the first assignment", partition, len(replicas), expected)
	}
	for i, id := range replicas {
		if !slices.Contains(ids, id) {
			return reason.Invalid(fieldAssignments, "partition %d names broker %d; must be one of %d", partition, id, ids)
		}
		if slices.Contains(replicas[:i], id) {
			return reason.Invalid(fieldAssignments, "partition %d names broker %d twice", partition, id)
		}
	}
	return nil
}
