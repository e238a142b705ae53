package kafka_test

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// topicExchanges cover topic administration and topic configs.
func topicExchanges() []exchange {
	return slices.Concat(
		[]exchange{{name: "create", req: createTopic("", 2), ignore: "Configs"}},
		topicConfigValueExchanges(), topicConfigChangeExchanges(), assignmentExchanges(), topicDeletionExchanges(),
	)
}

func describeTopicConfigs(suffix string, synonyms bool, keys ...string) func(string) kmsg.Request {
	return func(name string) kmsg.Request {
		return &kmsg.DescribeConfigsRequest{IncludeSynonyms: synonyms, Resources: []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name + suffix, ConfigNames: append([]string{}, keys...)},
		}}
	}
}

func topicConfigValueExchanges() []exchange {
	var all []exchange
	bySuffix := map[string][]string{
		"-zero":   {"retention.ms", "0", "retention.bytes", "0", "max.message.bytes", "0"},
		"-wide":   {"retention.bytes", "-7", "max.message.bytes", "2147483647", "cleanup.policy", ""},
		"-padded": {"cleanup.policy", " delete , compact", "retention.ms", " +50 ", "preallocate", "tRuE", "message.timestamp.type", "LogAppendTime "},
		"-lists":  {"cleanup.policy", "delete,delete", "leader.replication.throttled.replicas", "0:1, 0:2", "min.cleanable.dirty.ratio", "0.25d"},
	}
	for _, suffix := range slices.Sorted(maps.Keys(bySuffix)) {
		configs := bySuffix[suffix]
		var keys []string
		for pair := range slices.Chunk(configs, 2) {
			keys = append(keys, pair[0])
		}
		all = append(all,
			exchange{name: "create with the configs " + suffix, req: createTopic(suffix, 1, configs...), ignore: "Configs"},
			exchange{name: "the configs " + suffix, req: describeTopicConfigs(suffix, false, keys...), waitFor: `"Source":"DYNAMIC_TOPIC_CONFIG"`},
		)
	}
	for _, config := range [][]string{
		{"retention.ms", "-2"},
		{"max.message.bytes", "2147483648"},
		{"cleanup.policy", "delete,"},
		{"delete.retention.ms", "-1"},
		{"segment.ms", "0"},
		{"min.cleanable.dirty.ratio", "50"},
		{"min.compaction.lag.ms", "2", "max.compaction.lag.ms", "1"},
	} {
		all = append(all, exchange{name: "create with an invalid " + config[0], req: createTopic("-invalid", 1, config...)})
	}
	return append(all,
		exchange{name: "an empty list of config names", req: describeTopicConfigs("", false), ignore: "Value Source IsDefault", waitFor: "retention.ms"},
		exchange{name: "synonyms", req: describeTopicConfigs("-padded", true, "cleanup.policy", "retention.ms", "retention.bytes", "segment.ms", "segment.bytes")},
	)
}

func topicConfigChangeExchanges() []exchange {
	change := func(op kmsg.IncrementalAlterConfigOp, key string, value *string) func(string) kmsg.Request {
		return func(name string) kmsg.Request {
			return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name,
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Op: op, Value: value}},
			}}}
		}
	}
	return []exchange{
		{name: "set a config to null", req: change(kmsg.IncrementalAlterConfigOpSet, "retention.ms", nil)},
		{name: "delete an unknown config", req: change(kmsg.IncrementalAlterConfigOpDelete, "no.such.config", nil)},
		{name: "remove the last cleanup policy", req: change(kmsg.IncrementalAlterConfigOpSubtract, "cleanup.policy", new("delete"))},
		{name: "no cleanup policy", req: describeTopicConfigs("", false, "cleanup.policy"), waitFor: `"Value":""`},
	}
}

func assignmentExchanges() []exchange {
	type assignment = kmsg.CreateTopicsRequestTopicReplicaAssignment
	create := func(partitions int32, list ...assignment) func(string) kmsg.Request {
		return func(name string) kmsg.Request {
			return &kmsg.CreateTopicsRequest{TimeoutMillis: 10_000, Topics: []kmsg.CreateTopicsRequestTopic{
				{Topic: name + "-placed", NumPartitions: partitions, ReplicationFactor: -1, ReplicaAssignment: list},
			}}
		}
	}
	grow := func(suffix string, count int32, replicas ...[]int32) func(string) kmsg.Request {
		return func(name string) kmsg.Request {
			topic := kmsg.CreatePartitionsRequestTopic{Topic: name + suffix, Count: count}
			for _, ids := range replicas {
				topic.Assignment = append(topic.Assignment, kmsg.CreatePartitionsRequestTopicAssignment{Replicas: ids})
			}
			return &kmsg.CreatePartitionsRequest{TimeoutMillis: 10_000, Topics: []kmsg.CreatePartitionsRequestTopic{topic}}
		}
	}
	all := []int32{1, 2, 3}
	return []exchange{
		{name: "assign an unknown broker", req: create(-1, assignment{Replicas: []int32{1, 2, 77}})},
		{name: "assign a broker twice", req: create(-1, assignment{Replicas: []int32{1, 1}})},
		{name: "assign no broker", req: create(-1, assignment{})},
		{name: "assign partition 1 alone", req: create(-1, assignment{Partition: 1, Replicas: all})},
		{name: "assign fewer partitions than requested", req: create(4, assignment{Replicas: all})},
		{name: "validate an assignment", ignore: "Configs", req: func(name string) kmsg.Request {
			r := create(-1, assignment{Replicas: all})(name).(*kmsg.CreateTopicsRequest)
			r.ValidateOnly = true
			return r
		}},
		{name: "assign", req: create(-1, assignment{Replicas: all}), ignore: "Configs"},
		{name: "create an existing topic with an invalid config", req: createTopic("-placed", 1, "retention.ms", "soon")},
		{name: "add a partition on an unknown broker", req: grow("-placed", 2, []int32{1, 2, 77})},
		{name: "add more partitions than are assigned", req: grow("-placed", 3, all)},
		{name: "add an assigned partition", req: grow("-placed", 2, all)},
		{name: "add partitions to an invalid name", req: grow("/x", 2)},
	}
}

func topicDeletionExchanges() []exchange {
	byID := func(id byte) func(string) kmsg.Request {
		return func(string) kmsg.Request {
			return &kmsg.DeleteTopicsRequest{TimeoutMillis: 10_000, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: [16]byte{0: id}}}}
		}
	}
	return []exchange{
		{name: "delete an invalid name", req: deleteTopic("/x")},
		{name: "delete an unknown ID", req: byID(7)},
		{name: "delete neither a name nor an ID", req: byID(0)},
		{name: "delete a name with another ID", req: func(name string) kmsg.Request {
			r := byID(7)(name).(*kmsg.DeleteTopicsRequest)
			r.Topics[0].Topic = &name
			return r
		}},
	}
}
