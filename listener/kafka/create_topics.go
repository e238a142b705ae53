package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/admin"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// createTopics handles CreateTopics v0-v7 (KIP-4, KIP-464, KIP-525, KIP-516).
//
// Deviations from Apache Kafka:
//   - Any replication factor is accepted, and the response reports the actual one. A partition always has the replicas
//     of its shard.
//   - Names that differ only in '.' and '_' do not collide.
//   - A null config value is treated as unset.
//   - A topic that is listed twice is created from its first entry.
func (c *requestContext) createTopics(ctx context.Context, r *kmsg.CreateTopicsRequest) (kmsg.Response, error) {
	ctx, cancel := withAdminTimeout(ctx, r.TimeoutMillis)
	defer cancel()
	brokers := c.brokerIDs()
	topics := make([]admin.NewTopic, len(r.Topics))
	for i := range r.Topics {
		topics[i] = c.newTopic(&r.Topics[i], brokers)
	}
	res := kmsg.NewPtrCreateTopicsResponse()
	var defaults []kmsg.CreateTopicsResponseTopicConfig
	for i, result := range c.admin.CreateTopics(ctx, topics, admin.TopicOptions{KafkaRules: true, ValidateOnly: r.ValidateOnly}) {
		out := kmsg.NewCreateTopicsResponseTopic()
		out.Topic, out.Configs = topics[i].Name, []kmsg.CreateTopicsResponseTopicConfig{}
		out.ErrorCode, out.ErrorMessage = topicAdminCode(result.Err), c.message(ctx, result.Err)
		if t := result.Topic; t != nil && r.Version >= 5 {
			out.TopicID = t.UUID
			if !c.auth.Allows(ctx, access.DescribeConfigs, access.Topic(t.Name)) {
				out.ConfigErrorCode = codeTopicAuthorization
			} else {
				out.NumPartitions, out.ReplicationFactor = topics[i].Partitions, replicationFactor(c.broker.View(), t)
				out.Configs = c.createdConfigs(t, &defaults)
			}
		}
		res.Topics = append(res.Topics, out)
	}
	return res, nil
}

func (c *requestContext) newTopic(t *kmsg.CreateTopicsRequestTopic, brokers brokerIDs) admin.NewTopic {
	out := admin.NewTopic{Name: t.Topic, Partitions: t.NumPartitions, Config: make(map[string]string, len(t.Configs))}
	if len(t.ReplicaAssignment) > 0 {
		out.Partitions, out.ValidationErr = int32(len(t.ReplicaAssignment)), brokers.checkNewTopic(t) //nolint:gosec // limited by the request size
	} else if t.NumPartitions == -1 {
		out.Partitions = max(c.cfg.AutoCreatePartitions, 1)
	}
	for _, kv := range t.Configs {
		if kv.Value != nil {
			out.Config[kv.Name] = *kv.Value
		}
	}
	return out
}

// createdConfigs returns the configs of a new topic. Topics that set no configs share one list, which is cached in
// defaults.
func (c *requestContext) createdConfigs(t *fsm.Topic, defaults *[]kmsg.CreateTopicsResponseTopicConfig) (all []kmsg.CreateTopicsResponseTopicConfig) {
	if len(t.Config) == 0 && *defaults != nil {
		return *defaults
	}
	for _, key := range listedTopicConfigs(t) {
		value, source := c.topicConfig(t, key)
		all = append(all, kmsg.CreateTopicsResponseTopicConfig{Name: key, Value: &value, Source: int8(source)})
	}
	if len(t.Config) == 0 {
		*defaults = all
	}
	return all
}

// replicationFactor returns the number of replicas of a topic's first partition. A topic that was only validated has no
// partitions, so the replica count of shard 0 is used instead.
func replicationFactor(view *fsm.View, t *fsm.Topic) int16 {
	var number uint32
	if len(t.PartitionIDs) > 0 {
		if p, ok := view.Partition(t.PartitionIDs[0]); ok {
			number = p.Shard
		}
	}
	if shard, ok := view.Shard(number); ok {
		return int16(len(shard.Replicas)) //nolint:gosec // at most fsm.MaxReplicas
	}
	return 1
}
