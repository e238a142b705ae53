package kafka

import (
	"fmt"
	"net"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

type (
	topicSpec = kmsg.CreateTopicsRequestTopic
	configOp  = kmsg.IncrementalAlterConfigsRequestResourceConfig
)

// topicAdmin sends admin requests to a fixture and returns the error code of each topic.
type topicAdmin struct {
	*fixture
	t    *testing.T
	conn net.Conn
}

func newTopicAdmin(t *testing.T, level uint32) *topicAdmin {
	t.Helper()
	f := newFixture(t)
	f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{Level: level}}})
	return &topicAdmin{f, t, f.dial(t)}
}

func newTopicSpec(name string, configs ...string) topicSpec {
	spec := topicSpec{Topic: name, NumPartitions: 1, ReplicationFactor: -1}
	for i := 0; i < len(configs); i += 2 {
		spec.Configs = append(spec.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: configs[i], Value: &configs[i+1]})
	}
	return spec
}

func (a *topicAdmin) create(validateOnly bool, topics ...topicSpec) (codes []int16) {
	req := &kmsg.CreateTopicsRequest{Version: 7, Topics: topics, ValidateOnly: validateOnly}
	for _, topic := range roundTrip(a.t, a.conn, req, &kmsg.CreateTopicsResponse{}).Topics {
		codes = append(codes, topic.ErrorCode)
	}
	return codes
}

func (a *topicAdmin) grow(validateOnly bool, topics ...kmsg.CreatePartitionsRequestTopic) (codes []int16) {
	req := &kmsg.CreatePartitionsRequest{Version: 3, Topics: topics, ValidateOnly: validateOnly}
	for _, topic := range roundTrip(a.t, a.conn, req, &kmsg.CreatePartitionsResponse{}).Topics {
		codes = append(codes, topic.ErrorCode)
	}
	return codes
}

func (a *topicAdmin) remove(topics ...kmsg.DeleteTopicsRequestTopic) (codes []int16) {
	for _, topic := range roundTrip(a.t, a.conn, &kmsg.DeleteTopicsRequest{Version: 6, Topics: topics}, &kmsg.DeleteTopicsResponse{}).Topics {
		codes = append(codes, topic.ErrorCode)
	}
	return codes
}

func (a *topicAdmin) alter(names []string, ops ...configOp) (codes []int16) {
	req := &kmsg.IncrementalAlterConfigsRequest{Version: 1}
	for _, name := range names {
		req.Resources = append(req.Resources, kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, Configs: ops})
	}
	for _, resource := range roundTrip(a.t, a.conn, req, &kmsg.IncrementalAlterConfigsResponse{}).Resources {
		codes = append(codes, resource.ErrorCode)
	}
	return codes
}

func (a *topicAdmin) autoCreate(names ...string) (codes []int16) {
	req := &kmsg.MetadataRequest{Version: 9, AllowAutoTopicCreation: true}
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	for _, topic := range roundTrip(a.t, a.conn, req, &kmsg.MetadataResponse{}).Topics {
		codes = append(codes, topic.ErrorCode)
	}
	return codes
}

func (a *topicAdmin) topic(name string) *fsm.Topic {
	topic, ok := a.Meta.State.View().Topic(name)
	require.True(a.t, ok, name)
	return topic
}

func TestMultiTopicRequestUsesOneCommand(t *testing.T) {
	const count = 40
	for level, commands := range map[uint32]uint64{fsm.FeatureLevelKafkaRules: 1, fsm.FeatureLevelKafkaRules - 1: count} {
		a := newTopicAdmin(t, level)
		var names, missing []string
		var specs []topicSpec
		var growth []kmsg.CreatePartitionsRequestTopic
		var deletions []kmsg.DeleteTopicsRequestTopic
		for i := range count {
			name := fmt.Sprint("many-", i)
			names, missing, specs = append(names, name), append(missing, "auto-"+name), append(specs, newTopicSpec(name))
			growth = append(growth, kmsg.CreatePartitionsRequestTopic{Topic: name, Count: 3})
			deletions = append(deletions, kmsg.DeleteTopicsRequestTopic{Topic: &name})
		}
		for i, request := range []func() []int16{
			func() []int16 { return a.create(false, specs...) },
			func() []int16 { return a.grow(false, growth...) },
			func() []int16 { return a.alter(names, configOp{Name: "retention.ms", Value: new("5")}) },
			func() []int16 { return a.remove(deletions...) },
			func() []int16 { return a.autoCreate(missing...) },
		} {
			index, barriers := a.Meta.View().Index(), a.Meta.Barriers
			require.Equal(t, make([]int16, count), request(), "request %d", i)
			require.Equal(t, commands, a.Meta.View().Index()-index, "request %d", i)
			require.LessOrEqual(t, a.Meta.Barriers-barriers, 1, "request %d", i)
		}
	}
}

func TestCreateTopicsReportsPerTopicResults(t *testing.T) {
	a := newTopicAdmin(t, fsm.FeatureLevel)
	specs := []topicSpec{
		newTopicSpec("a.b"), newTopicSpec("pad"), newTopicSpec("pad", "retention.ms", "x"), newTopicSpec("a/b"), newTopicSpec("c", "retention.ms", "-5"), newTopicSpec("a_b"), newTopicSpec("a.b"),
		{Topic: "wide", NumPartitions: 2, ReplicationFactor: 7},
	}
	want := []int16{0, codeTopicExists, codeTopicExists, codeInvalidTopic, codeInvalidConfig, 0, codeTopicExists, 0}
	require.Equal(t, want, a.create(true, specs...))
	require.Equal(t, 1, a.Meta.View().NumTopics())
	require.Equal(t, want, a.create(false, specs...))
	require.Equal(t, 4, a.Meta.View().NumTopics())
}

func TestReplicaAssignments(t *testing.T) {
	a := newTopicAdmin(t, fsm.FeatureLevel)
	type assignments = []kmsg.CreateTopicsRequestTopicReplicaAssignment
	create := func(partitions int32, list assignments) int16 {
		return a.create(false, topicSpec{Topic: "placed", NumPartitions: partitions, ReplicationFactor: -1, ReplicaAssignment: list})[0]
	}
	for _, list := range []assignments{
		{{Replicas: []int32{1, 44}}},
		{{Replicas: []int32{2, 2}}},
		{{}},
		{{Partition: 1, Replicas: []int32{1}}},
		{{Replicas: []int32{1}}, {Replicas: []int32{2}}},
		{{Replicas: []int32{1}}, {Partition: 1, Replicas: []int32{2, 3}}},
	} {
		require.Equal(t, codeInvalidReplicaAssignment, create(-1, list), list)
	}
	valid := assignments{{Partition: 1, Replicas: []int32{3}}, {Replicas: []int32{2}}}
	require.Equal(t, codeInvalidRequest, create(5, valid))
	require.Zero(t, create(2, valid))

	grow := func(validateOnly bool, count int32, brokers ...int32) int16 {
		topic := kmsg.CreatePartitionsRequestTopic{Topic: "placed", Count: count}
		for _, id := range brokers {
			topic.Assignment = append(topic.Assignment, kmsg.CreatePartitionsRequestTopicAssignment{Replicas: []int32{id}})
		}
		return a.grow(validateOnly, topic)[0]
	}
	require.Equal(t, codeInvalidReplicaAssignment, grow(false, 3, 44))
	require.Equal(t, codeInvalidReplicaAssignment, grow(false, 4, 1))
	require.Equal(t, codeInvalidPartitions, grow(true, fsm.MaxPartitions+1))
	require.Zero(t, grow(false, 4, 1, 3))
	require.Equal(t, 4, a.topic("placed").NumPartitions())
}

func TestDeleteByIDKeepsRecreatedTopic(t *testing.T) {
	a := newTopicAdmin(t, fsm.FeatureLevel)
	a.create(false, newTopicSpec("twice"))
	first := a.topic("twice").UUID
	a.Meta.Lag = true // The node still sees the deleted topic.
	a.Meta.MustApply(t, fsm.NewCommand(&metav1.DeleteTopic{Name: "twice", Uuid: first[:], TimeMs: 1}))
	a.Meta.CreateTopic(t, "twice", 1, nil)

	type ref = kmsg.DeleteTopicsRequestTopic
	codes := a.remove(ref{TopicID: first}, ref{Topic: new("twice"), TopicID: first}, ref{}, ref{Topic: new("no such")})
	require.Equal(t, []int16{codeUnknownTopicID, codeInvalidRequest, codeInvalidRequest, codeUnknownTopicOrPartition}, codes)
	require.Equal(t, []int16{0}, a.remove(ref{TopicID: a.topic("twice").UUID}))
}

func TestAdminRequestsTimeOutWithoutQuorum(t *testing.T) {
	a := newTopicAdmin(t, fsm.FeatureLevel)
	a.Meta.Down = reason.New(reason.NoLeader, "no quorum")
	timedOut := []int16{codeRequestTimedOut, codeRequestTimedOut}
	require.Equal(t, timedOut, a.create(false, newTopicSpec("a"), newTopicSpec("b")))
	require.Equal(t, timedOut, a.alter([]string{"pad", "b"}))
	require.Equal(t, timedOut[:1], a.remove(kmsg.DeleteTopicsRequestTopic{Topic: new("pad")}))
}

func TestInternalTopicsAreNotCreatedAutomatically(t *testing.T) {
	a := newTopicAdmin(t, fsm.FeatureLevel)
	for _, name := range []string{"__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata"} {
		require.Equal(t, []int16{codeUnknownTopicOrPartition}, a.autoCreate(name))
	}
	require.Equal(t, []int16{0}, a.autoCreate("__mine"))
}

func TestNewConfigValuesRequireFeatureLevel(t *testing.T) {
	a := newTopicAdmin(t, fsm.FeatureLevelKafkaRules-1)
	specs := []topicSpec{newTopicSpec("a", "retention.ms", "0"), newTopicSpec("b", "cleanup.policy", ""), newTopicSpec("c", "cleanup.policy", "delete , compact")}
	require.Equal(t, []int16{codeInvalidConfig, codeInvalidConfig, 0}, a.create(false, specs...))
	require.Equal(t, "delete,compact", a.topic("c").Config["cleanup.policy"])
	a.Meta.FinishUpgrade(t)
	require.Equal(t, []int16{0, 0}, a.create(false, specs[:2]...))
}

func TestIncrementalTopicConfigs(t *testing.T) {
	a := newTopicAdmin(t, fsm.FeatureLevel)
	pad := []string{"pad"}
	add := func(item string) configOp {
		return configOp{Name: "leader.replication.throttled.replicas", Op: kmsg.IncrementalAlterConfigOpAppend, Value: &item}
	}
	require.Equal(t, []int16{0}, a.alter(pad, add("0:1"), add("0:2, 0:1"), configOp{Name: "no.such.key", Op: kmsg.IncrementalAlterConfigOpDelete}))
	require.Equal(t, []int16{codeInvalidRequest}, a.alter(pad, add("0:3"), configOp{Name: "retention.ms"}))
	require.Equal(t, []int16{codeInvalidRequest}, a.alter(pad, configOp{Name: "cleanup.policy", Op: 9, Value: new("delete")}))
	require.Equal(t, map[string]string{"leader.replication.throttled.replicas": "0:1,0:2"}, a.topic("pad").Config)
}

func TestAlterConfigsReplacesAllOnLaggingNode(t *testing.T) {
	a := newTopicAdmin(t, fsm.FeatureLevel)
	a.Meta.Lag = true
	a.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterTopic{Name: "pad", SetConfig: map[string]string{"retention.ms": "9"}}))
	req := &kmsg.AlterConfigsRequest{Version: 2, Resources: []kmsg.AlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "pad",
		Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "segment.ms", Value: new("8")}, {Name: "flush.ms"}},
	}}}
	require.Zero(t, roundTrip(t, a.conn, req, &kmsg.AlterConfigsResponse{}).Resources[0].ErrorCode)
	require.Equal(t, map[string]string{"segment.ms": "8"}, a.topic("pad").Config)
}

func TestDescribeTopicConfigs(t *testing.T) {
	a := newTopicAdmin(t, fsm.FeatureLevel)
	a.create(false, newTopicSpec("t", "max.message.bytes", "300000000", "message.format.version", "3.0-IV1", fsm.ConfigConditionalAppend, "TRUE"))
	req := &kmsg.DescribeConfigsRequest{Version: 4, IncludeSynonyms: true, IncludeDocumentation: true, Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t", ConfigNames: []string{}},
	}}
	configs := roundTrip(t, a.conn, req, &kmsg.DescribeConfigsResponse{}).Resources[0].Configs
	require.Len(t, configs, len(slices.DeleteFunc(fsm.ConfigKeys(), fsm.IsExtensionConfig))+2)
	for _, config := range configs {
		require.NotZero(t, config.ConfigType, config.Name)
		require.NotEmpty(t, *config.Documentation, config.Name)
		if config.Name == "max.message.bytes" {
			require.Equal(t, "300000000", *config.Value)
			require.Contains(t, *config.Documentation, "so 8388608 applies")
			require.Equal(t, "message.max.bytes", config.ConfigSynonyms[1].Name)
		}
	}
}

func TestOldestVersionsOfTopicRequests(t *testing.T) {
	a := newTopicAdmin(t, fsm.FeatureLevel)
	for version := range int16(2) {
		created := roundTrip(t, a.conn, &kmsg.CreateTopicsRequest{Version: version, Topics: []topicSpec{newTopicSpec("old")}}, &kmsg.CreateTopicsResponse{})
		require.Zero(t, created.Topics[0].ErrorCode)
		deleted := roundTrip(t, a.conn, &kmsg.DeleteTopicsRequest{TopicNames: []string{"old"}}, &kmsg.DeleteTopicsResponse{})
		require.Zero(t, deleted.Topics[0].ErrorCode)
	}
}
