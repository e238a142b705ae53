package kafka_test

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// basicExchanges cover the most common requests. They run in order, and later ones depend on the effects of earlier
// ones.
func basicExchanges() []exchange {
	metadata := func(suffix string) func(string) kmsg.Request {
		return func(name string) kmsg.Request {
			return &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(name + suffix)}}}
		}
	}
	describeConfigs := func(keys ...string) func(string) kmsg.Request {
		return func(name string) kmsg.Request {
			r := kmsg.NewPtrDescribeConfigsRequest()
			r.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: keys}}
			return r
		}
	}
	change := func(key, value string, op kmsg.IncrementalAlterConfigOp) func(string) kmsg.Request {
		return func(name string) kmsg.Request {
			r := kmsg.NewPtrIncrementalAlterConfigsRequest()
			r.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name}}
			r.Resources[0].Configs = []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Value: &value, Op: op}}
			return r
		}
	}
	return []exchange{
		{name: "metadata of an unknown topic", req: metadata("-none")},
		{name: "metadata of an invalid name", req: metadata("/x")},
		{name: "create", req: createTopic("", 2, "cleanup.policy", "compact", "retention.ms", "1000"), ignore: "Configs"},
		{name: "create again", req: createTopic("", 2)},
		{name: "validate the creation of an existing topic", req: func(name string) kmsg.Request {
			r := createTopic("", 2)(name).(*kmsg.CreateTopicsRequest)
			r.ValidateOnly = true
			return r
		}},
		{name: "create with an invalid name", req: createTopic("/x", 1)},
		{name: "create without partitions", req: createTopic("-p", 0)},
		{name: "create with an invalid config", req: createTopic("-c", 1, "retention.ms", "soon")},
		{name: "create with an unknown config", req: createTopic("-c", 1, "no.such.config", "1")},
		{name: "metadata", req: metadata("")},
		{name: "configs", req: describeConfigs("cleanup.policy", "retention.ms", "segment.bytes")},
		{name: "all configs", req: describeConfigs(), ignore: "Value Source IsDefault"},
		{name: "append to a list config", req: change("cleanup.policy", "delete", kmsg.IncrementalAlterConfigOpAppend)},
		{name: "describe the list after the append", req: describeConfigs("cleanup.policy"), waitFor: "compact,delete"},
		{name: "append an existing value to a list config", req: change("cleanup.policy", "compact", kmsg.IncrementalAlterConfigOpAppend)},
		{name: "describe the unchanged list", req: describeConfigs("cleanup.policy"), waitFor: "compact,delete"},
		{name: "subtract from a list config", req: change("cleanup.policy", "delete", kmsg.IncrementalAlterConfigOpSubtract)},
		{name: "describe the list after the subtraction", req: describeConfigs("cleanup.policy"), waitFor: `"compact"`},
		{name: "append to a numeric config", req: change("retention.ms", "1", kmsg.IncrementalAlterConfigOpAppend)},
		{name: "set an invalid value", req: change("retention.ms", "soon", kmsg.IncrementalAlterConfigOpSet)},
		{name: "set a valid and an invalid value", req: func(name string) kmsg.Request {
			r := change("retention.ms", "2000", kmsg.IncrementalAlterConfigOpSet)(name).(*kmsg.IncrementalAlterConfigsRequest)
			bad := change("segment.bytes", "many", kmsg.IncrementalAlterConfigOpSet)(name).(*kmsg.IncrementalAlterConfigsRequest)
			r.Resources[0].Configs = append(r.Resources[0].Configs, bad.Resources[0].Configs...)
			return r
		}},
		{name: "neither value was set", req: describeConfigs("retention.ms")},
		{name: "validate a config of an unknown topic", req: func(name string) kmsg.Request {
			r := change("retention.ms", "1", kmsg.IncrementalAlterConfigOpSet)(name + "-none").(*kmsg.IncrementalAlterConfigsRequest)
			r.ValidateOnly = true
			return r
		}},
		{name: "set a config of an unknown topic", req: func(name string) kmsg.Request {
			return change("retention.ms", "1", kmsg.IncrementalAlterConfigOpSet)(name + "-none")
		}},
		{name: "fewer partitions", req: func(name string) kmsg.Request {
			return &kmsg.CreatePartitionsRequest{TimeoutMillis: 5000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: name, Count: 1}}}
		}},
		{name: "end of an empty partition", req: listOffsets(-1), toLeader: true},
		{name: "produce", req: produce(0, batch(nil)), toLeader: true},
		{name: "produce without a key", req: produce(0, records(nil, []byte("k"), nil)), toLeader: true, ignore: "LogStartOffset"},
		{name: "produce to an unknown partition", req: produce(99, batch(nil)), toLeader: true},
		{name: "produce a batch with a wrong CRC", req: produce(0, batch(func(b []byte) { b[len(b)-1] ^= 1 })), toLeader: true},
		{name: "produce two batches for one partition", req: produce(0, slices.Concat(batch(nil), batch(nil))), toLeader: true},
		{name: "produce nothing", req: produce(0, []byte{}), toLeader: true},
		{name: "fetch", req: fetch(0, 0), toLeader: true},
		{name: "fetch at the end", req: fetch(0, 1), toLeader: true},
		// Apache Kafka omits the watermarks from this response, which makes some clients retry forever.
		{name: "fetch beyond the end", req: fetch(0, 5), toLeader: true, ignore: "HighWatermark LastStableOffset LogStartOffset"},
		{name: "fetch from an unknown partition", req: fetch(99, 0), toLeader: true},
		{name: "first offset", req: listOffsets(-2), toLeader: true},
		{name: "offset for a timestamp", req: listOffsets(1_600_000_000_000), toLeader: true},
		{name: "offset for a future timestamp", req: listOffsets(4_000_000_000_000), toLeader: true},
		{name: "offset of the max timestamp", req: listOffsets(-3), toLeader: true},
		{name: "first local offset", req: listOffsets(-4), toLeader: true},
		{name: "last tiered offset", req: listOffsets(-5), toLeader: true},
		{name: "offsets of an unknown group", req: offsetFetch(true), toCoordinator: true},
		{name: "all offsets of an unknown group", req: offsetFetch(false), toCoordinator: true},
		{name: "commit without members", req: commit("", -1, "", 7), toCoordinator: true},
		{name: "commit for an unknown topic", req: commit("", -1, "-none", 7), toCoordinator: true},
		{name: "commit by an unknown member", req: commit("nobody", 3, "", 7), toCoordinator: true},
		{name: "offsets", req: offsetFetch(true), toCoordinator: true},
		{name: "all offsets", req: offsetFetch(false), toCoordinator: true},
		{name: "commit offset -1", req: commit("", -1, "", -1), toCoordinator: true},
		{name: "offsets after a commit of -1", req: offsetFetch(true), toCoordinator: true, ignore: "Metadata"},
		{name: "commit again", req: commit("", -1, "", 7), toCoordinator: true},
		{name: "join as a new member", req: join("", "range"), toCoordinator: true},
		{name: "join as an unknown member", req: join("nobody", "range"), toCoordinator: true},
		{name: "join without a protocol", req: join(""), toCoordinator: true},
		{name: "heartbeat by an unknown member", req: func(name string) kmsg.Request {
			return &kmsg.HeartbeatRequest{Group: name, MemberID: "nobody"}
		}, toCoordinator: true},
		{name: "sync by an unknown member", req: func(name string) kmsg.Request {
			return &kmsg.SyncGroupRequest{Group: name, MemberID: "nobody"}
		}, toCoordinator: true},
		{name: "leave by an unknown member", req: func(name string) kmsg.Request {
			return &kmsg.LeaveGroupRequest{Group: name, Members: []kmsg.LeaveGroupRequestMember{{MemberID: "nobody"}}}
		}, toCoordinator: true},
		{name: "describe a group", req: func(name string) kmsg.Request {
			return &kmsg.DescribeGroupsRequest{Groups: []string{name}}
		}, toCoordinator: true},
		{name: "delete offsets", req: func(name string) kmsg.Request {
			r := kmsg.NewPtrOffsetDeleteRequest()
			r.Group = name
			r.Topics = []kmsg.OffsetDeleteRequestTopic{{Topic: name, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 1}, {Partition: 99}}}}
			return r
		}, toCoordinator: true},
		{name: "delete a group", req: deleteGroup, toCoordinator: true},
		{name: "delete an unknown group", req: deleteGroup, toCoordinator: true},
		{name: "describe ACLs", req: func(string) kmsg.Request {
			r := kmsg.NewPtrDescribeACLsRequest()
			r.ResourceType, r.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
			r.Operation, r.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
			return r
		}},
		{name: "delete an unknown topic", req: deleteTopic("-none")},
		{name: "delete", req: deleteTopic("")},
	}
}
