package integration_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// edgeCaseTopic receives the batches and commits of replicaComparison.
const edgeCaseTopic = "edges"

// replicaComparison sends requests whose results depend on the version or the feature level, and checks that the
// replicas of both versions agree on the outcome. Error codes are ignored, because only agreement matters. This check
// detects a change to Apply that is not gated by a feature level.
type replicaComparison struct {
	cluster *harness.Cluster
	admin   *kgo.Client
	stage   int
	// offsets holds each group's committed offsets, as the coordinator returned them right after the commits.
	offsets map[string]map[int32]int64
}

func newReplicaComparison(t *testing.T, c *harness.Cluster, addrs []string) *replicaComparison {
	t.Helper()
	c.CreateTopic(edgeCaseTopic, 3, map[string]string{"retention.ms": "-1"})
	return &replicaComparison{cluster: c, admin: newKafkaClient(t, addrs, topicsByName()), offsets: make(map[string]map[int32]int64)}
}

func (r *replicaComparison) check(t *testing.T) {
	t.Helper()
	r.stage++
	r.sendBatches(t)
	r.sendCommits(t)
	r.changeTopics(t)
	r.verify(t)
}

func (r *replicaComparison) stop(*testing.T) {}

// sendToLeader sends a batch to the leader of a topic's partition 0. It retries retriable errors, except for the
// expected ones, and returns the final result.
func (r *replicaComparison) sendToLeader(t *testing.T, topic string, batch []byte, expected ...*kerr.Error) (resultErr error) {
	t.Helper()
	harness.Eventually(t, syncTimeout, "the leader of "+topic+" accepts or rejects the batch", func(ctx context.Context) error {
		leaders, err := kafkaLeaders(ctx, r.admin, topic)
		if err != nil {
			return err
		}
		_, resultErr = produceBatchTo(ctx, r.admin.Broker(int(leaders[0].Leader)), topic, batch)
		if code, ok := errors.AsType[*kerr.Error](resultErr); ok && (!code.Retriable || slices.Contains(expected, code)) {
			return nil
		}
		return resultErr
	})
	return resultErr
}

func (r *replicaComparison) sendBatches(t *testing.T) {
	t.Helper()
	id := newProducerID(t, r.admin)
	for _, batch := range [][]byte{
		sequencedBatch(id, 0, 4),
		sequencedBatch(id, 0, 4), // a duplicate
		sequencedBatch(id, 2, 4), // overlaps the previous batch
		sequencedBatch(id, 9, 1), // a gap
	} {
		_ = r.sendToLeader(t, edgeCaseTopic, batch)
	}
	// From feature level 13, an unknown producer that does not start at sequence 0 is told to retry.
	_ = r.sendToLeader(t, edgeCaseTopic, sequencedBatch(newProducerID(t, r.admin), 7, 2), kerr.NotLeaderForPartition)
	// If the replicas disagree about any batch above, they assign different offsets to the following records.
	err := r.sendToLeader(t, edgeCaseTopic, sequencedBatch(id, 4, 3))
	require.NoError(t, err)
}

func (r *replicaComparison) sendCommits(t *testing.T) {
	t.Helper()
	standalone := kafkaMember{Group: fmt.Sprintf("standalone-%d", r.stage), Epoch: -1}
	_ = standalone.commit(callContext(t), r.admin, edgeCaseTopic, 0, 2)
	_ = standalone.commit(callContext(t), r.admin, edgeCaseTopic, 1, -2)
	standalone.ID = "not-a-member"
	_ = standalone.commit(callContext(t), r.admin, edgeCaseTopic, 2, 0)

	// The second member owns no partition until the first member confirms a revocation.
	group := fmt.Sprintf("members-%d", r.stage)
	first, second := joinConsumerGroup(t, r.admin, group, edgeCaseTopic), joinConsumerGroup(t, r.admin, group, edgeCaseTopic)
	_ = first.commit(callContext(t), r.admin, edgeCaseTopic, 0, 1)
	_ = second.commit(callContext(t), r.admin, edgeCaseTopic, 0, 3)
	for _, name := range []string{standalone.Group, group} {
		r.offsets[name] = committedKafkaOffsets(t, r.admin, name, edgeCaseTopic)
	}
}

// changeTopics creates, deletes and truncates topics. It sends the creations and deletions to every node, because the
// node that receives a request builds the metadata command.
func (r *replicaComparison) changeTopics(t *testing.T) {
	t.Helper()
	for i, broker := range r.admin.SeedBrokers() {
		name := func(kind string) string { return fmt.Sprintf("%s-%d-%d", kind, r.stage, i) }
		topic := func(kind, key, value string) kmsg.CreateTopicsRequestTopic {
			return kmsg.CreateTopicsRequestTopic{
				Topic: name(kind), NumPartitions: 1, ReplicationFactor: -1, Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: key, Value: &value}},
			}
		}
		send := func(req kmsg.Request) {
			_, err := broker.RetriableRequest(callContext(t), req)
			require.NoError(t, err)
		}
		send(&kmsg.CreateTopicsRequest{TimeoutMillis: 10_000, Topics: []kmsg.CreateTopicsRequestTopic{
			topic("truncated", "retention.ms", "-1"), topic("recreated", "segment.ms", "60000"), topic("emptied", "retention.ms", "0"),
			topic("compacted", "cleanup.policy", "compact, delete"), topic("large", "max.message.bytes", "104857600"),
		}})
		send(&kmsg.DeleteTopicsRequest{TimeoutMillis: 10_000, TopicNames: []string{name("recreated"), name("large")}, Topics: []kmsg.DeleteTopicsRequestTopic{
			{Topic: new(name("recreated"))}, {Topic: new(name("large"))},
		}})
		send(&kmsg.CreateTopicsRequest{TimeoutMillis: 10_000, Topics: []kmsg.CreateTopicsRequestTopic{topic("recreated", "retention.bytes", "-1")}})
		err := r.sendToLeader(t, name("truncated"), sequencedBatch(newProducerID(t, r.admin), 0, 8))
		require.NoError(t, err)
		_, err = r.admin.Request(callContext(t), &kmsg.DeleteRecordsRequest{TimeoutMillis: 10_000, Topics: []kmsg.DeleteRecordsRequestTopic{
			{Topic: name("truncated"), Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 5}}},
		}})
		require.NoError(t, err)
	}
}

func (r *replicaComparison) verify(t *testing.T) {
	t.Helper()
	nodes := r.cluster.Nodes
	want := readValues(t, nodes[0], edgeCaseTopic)
	for _, n := range nodes[1:] {
		require.Equal(t, want, readValues(t, n, edgeCaseTopic), "the records on %s and %s", nodes[0].ID, n.ID)
	}
	for group, offsets := range r.offsets {
		require.Equal(t, offsets, committedKafkaOffsets(t, r.admin, group, edgeCaseTopic), "the offsets of %s", group)
	}
	harness.Eventually(t, syncTimeout, "the nodes agree on the topics", func(ctx context.Context) error {
		want, err := topicStates(ctx, nodes[0])
		if err != nil {
			return err
		}
		for _, n := range nodes[1:] {
			got, err := topicStates(ctx, n)
			if err != nil {
				return err
			}
			if !slices.Equal(want, got) {
				return fmt.Errorf("%s has %v, and %s has %v", nodes[0].ID, want, n.ID, got)
			}
		}
		return nil
	})
}

// topicStates returns one line per topic that describes its state in the node's metadata replica.
func topicStates(ctx context.Context, n *harness.Node) ([]string, error) {
	listed, err := n.ListTopics(ctx, &streamhousev1.ListTopicsRequest{})
	if err != nil {
		return nil, err
	}
	var states []string
	for _, summary := range listed.GetTopics() {
		res, err := n.GetTopic(ctx, &streamhousev1.GetTopicRequest{Name: summary.GetName()})
		if err != nil {
			return nil, err
		}
		state := fmt.Sprint(summary.GetName(), " ", res.GetTopic().GetConfig())
		for _, p := range res.GetTopic().GetPartitions() {
			state += fmt.Sprintf(" (id %d, shard %d, log start %d)", p.GetId(), p.GetShard(), p.GetLogStartOffset())
		}
		states = append(states, state)
	}
	return states, nil
}
