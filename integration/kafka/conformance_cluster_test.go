package kafka_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// clusterExchanges cover the requests of administrative tools.
func clusterExchanges() []exchange {
	return slices.Concat(
		[]exchange{
			{name: "create", req: createTopic("", 3), ignore: "Configs"},
			{name: "create another", req: createTopic("-b", 2), ignore: "Configs"},
			{name: "wait for the second topic", req: describePages(10, nil, "-b"), waitFor: `"Partition":1`},
		},
		descriptionExchanges(), placementExchanges(), brokerConfigExchanges(), groupConfigExchanges(), credentialExchanges(),
	)
}

// fixedRequest adapts a fixed request to the req field of an exchange.
func fixedRequest(r kmsg.Request) func(string) kmsg.Request {
	return func(string) kmsg.Request { return r }
}

func describePages(limit int32, cursor *kmsg.DescribeTopicPartitionsRequestCursor, suffixes ...string) func(string) kmsg.Request {
	return func(name string) kmsg.Request {
		r := &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: limit}
		for _, suffix := range suffixes {
			r.Topics = append(r.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name + suffix})
		}
		if cursor != nil {
			r.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: name + cursor.Topic, Partition: cursor.Partition}
		}
		return r
	}
}

// topicMetadata returns the bootstrap node's metadata for the run's topic.
func (p peer) topicMetadata(t *testing.T) *kmsg.MetadataResponse {
	t.Helper()
	return p.request(t, p.addr, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &p.name}}}).(*kmsg.MetadataResponse)
}

// brokerID returns the bootstrap node's broker id, formatted as a config resource name.
func (p peer) brokerID(t *testing.T) string {
	t.Helper()
	brokers := p.topicMetadata(t).Brokers
	i := slices.IndexFunc(brokers, func(b kmsg.MetadataResponseBroker) bool { return hostPort(b.Host, b.Port) == p.addr })
	return strconv.Itoa(int(brokers[i].NodeID))
}

func descriptionExchanges() []exchange {
	type cursor = kmsg.DescribeTopicPartitionsRequestCursor
	metadata := func(suffixes ...string) func(string) kmsg.Request {
		return func(name string) kmsg.Request {
			r := &kmsg.MetadataRequest{IncludeClusterAuthorizedOperations: true, IncludeTopicAuthorizedOperations: true}
			for _, suffix := range suffixes {
				r.Topics = append(r.Topics, kmsg.MetadataRequestTopic{Topic: new(name + suffix)})
			}
			return r
		}
	}
	return []exchange{
		{name: "features for an old client", run: func(t *testing.T, p peer) any {
			t.Helper()
			res := request(t, p.addr, &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "x", ClientSoftwareVersion: "1"}).(*kmsg.ApiVersionsResponse)
			return slices.ContainsFunc(res.SupportedFeatures, func(f kmsg.ApiVersionsResponseSupportedFeature) bool { return f.MinVersion == 0 })
		}},
		{name: "authorized operations", req: metadata(""), version: new(int16(10))},
		{name: "authorized operations of an unknown topic", req: metadata("-none")},
		{name: "metadata of a topic named twice", req: metadata("", "")},
		{name: "metadata by id, as the Java client requests it", run: func(t *testing.T, p peer) any {
			t.Helper()
			return p.request(t, p.addr, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(""), TopicID: topicID(t, p.addr, p.name)}}})
		}},
		{name: "metadata by an unknown id", req: fixedRequest(&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(""), TopicID: [16]byte{7}}}})},
		{name: "the first replica is the leader", run: func(t *testing.T, p peer) any {
			t.Helper()
			return slices.ContainsFunc(p.topicMetadata(t).Topics[0].Partitions, func(d kmsg.MetadataResponseTopicPartition) bool { return d.Replicas[0] != d.Leader })
		}},
		{name: "cluster", req: fixedRequest(&kmsg.DescribeClusterRequest{EndpointType: 1, IncludeClusterAuthorizedOperations: true, IncludeFencedBrokers: true})},
		{name: "controller endpoints", req: fixedRequest(&kmsg.DescribeClusterRequest{EndpointType: 2})},
		{name: "unknown endpoints", req: fixedRequest(&kmsg.DescribeClusterRequest{EndpointType: 9})},
		{name: "a page that ends inside a topic", req: describePages(4, nil, "-b", "")},
		{name: "a page that ends with a topic", req: describePages(3, nil, "", "-b")},
		{name: "a page from a cursor", req: describePages(9, &cursor{Partition: 2}, "", "-b")},
		{name: "a page without a limit", req: describePages(0, nil, "")},
		{name: "a cursor beyond the partitions", req: describePages(9, &cursor{Partition: 7}, "", "-b")},
		{name: "a cursor outside the topics", req: describePages(9, &cursor{Topic: "-a"}, "", "-b")},
		{name: "a negative cursor", req: describePages(9, &cursor{Partition: -1}, "")},
		{name: "pages of unknown and invalid topics", req: describePages(9, nil, "-none", "/x")},
		{name: "a coordinator of an unknown type", req: fixedRequest(&kmsg.FindCoordinatorRequest{CoordinatorType: 9, CoordinatorKeys: []string{"k"}})},
		{name: "transactions", req: fixedRequest(&kmsg.ListTransactionsRequest{StateFilters: []string{"PrepareEpochFence", "Asleep"}, DurationFilterMillis: -1})},
	}
}

func placementExchanges() []exchange {
	elect := func(electionType int8, suffix string) func(string) kmsg.Request {
		return func(name string) kmsg.Request {
			topics := []kmsg.ElectLeadersRequestTopic{{Topic: name + suffix, Partitions: []int32{0, 99}}}
			return &kmsg.ElectLeadersRequest{ElectionType: electionType, Topics: topics, TimeoutMillis: 10_000}
		}
	}
	reassign := func(partition int32, target func(replicas []int32) []int32) func(*testing.T, peer) any {
		return func(t *testing.T, p peer) any {
			t.Helper()
			replicas := target(p.topicMetadata(t).Topics[0].Partitions[0].Replicas)
			return p.request(t, p.addr, &kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: 10_000, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
				Topic: p.name, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: partition, Replicas: replicas}},
			}}})
		}
	}
	quorum := func(topic string) *kmsg.DescribeQuorumRequest {
		return &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{{Topic: topic, Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}}
	}
	logDirs := func(partitions ...int32) func(string) kmsg.Request {
		return func(name string) kmsg.Request {
			return &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{{Topic: name, Partitions: partitions}}}
		}
	}
	return []exchange{
		{name: "a preferred election", req: elect(0, "")},
		{name: "an unclean election", req: elect(1, "")},
		{name: "an election in an unknown topic", req: elect(0, "-none")},
		{name: "an election of an unknown type", req: elect(5, "")},
		{name: "reassign to the same replicas", run: reassign(0, slices.Clone)},
		{name: "reassign an unknown partition", run: reassign(99, slices.Clone)},
		{name: "reassign to an unknown broker", run: reassign(0, func(r []int32) []int32 { return []int32{r[0], r[1], 99} })},
		{name: "reassign to a repeated broker", run: reassign(0, func(r []int32) []int32 { return []int32{r[0], r[1], r[1]} })},
		{name: "reassign to no replicas", run: reassign(0, func([]int32) []int32 { return []int32{} })},
		{name: "reassign to fewer replicas without allowing a replication factor change", run: reassign(0, func(r []int32) []int32 { return r[:2] })},
		{name: "cancel a nonexistent reassignment", run: reassign(0, func([]int32) []int32 { return nil })},
		{name: "list reassignments", req: fixedRequest(&kmsg.ListPartitionReassignmentsRequest{TimeoutMillis: 10_000})},
		{name: "log directories", req: logDirs(1, 99), ignore: "Dir TotalBytes UsableBytes", waitFor: `"Partition":1`},
		{name: "log directories for an empty partition list", req: logDirs(), ignore: "Dir TotalBytes UsableBytes"},
		{name: "move to an unknown directory", req: func(name string) kmsg.Request {
			topics := []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: name, Partitions: []int32{0}}}
			return &kmsg.AlterReplicaLogDirsRequest{Dirs: []kmsg.AlterReplicaLogDirsRequestDir{{Dir: "/no/such/directory", Topics: topics}}}
		}},
		{name: "quorum", run: func(t *testing.T, p peer) any {
			t.Helper()
			res := p.request(t, p.addr, quorum("__cluster_metadata")).(*kmsg.DescribeQuorumResponse)
			q := res.Topics[0].Partitions[0]
			leads := slices.ContainsFunc(q.CurrentVoters, func(v kmsg.DescribeQuorumResponseTopicPartitionReplicaState) bool {
				return v.ReplicaID == q.LeaderID && v.LogEndOffset >= q.HighWatermark && v.LastCaughtUpTimestamp > 0
			})
			return []any{res.ErrorCode, q.ErrorCode, len(q.CurrentVoters), len(q.Observers), len(res.Nodes), q.LeaderEpoch > 0, q.HighWatermark > 0, leads}
		}},
		{name: "quorum of another log", req: fixedRequest(quorum("other"))},
	}
}

// describeResource returns a run function that describes the configs of a resource. In name, BROKER is replaced with
// the bootstrap node's id and NAME with the run's name.
func describeResource(kind kmsg.ConfigResourceType, name string, keys ...string) func(*testing.T, peer) any {
	return func(t *testing.T, p peer) any {
		t.Helper()
		resource := kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: p.resourceName(t, name), ConfigNames: keys}
		res := p.request(t, p.addr, &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{resource}}).(*kmsg.DescribeConfigsResponse)
		res.Resources[0].ResourceName = name
		return res
	}
}

type configOp = kmsg.IncrementalAlterConfigsRequestResourceConfig

// alterResource returns a run function that changes the configs of a resource and returns the error code. The name is
// expanded as in describeResource.
func alterResource(kind kmsg.ConfigResourceType, name string, ops ...configOp) func(*testing.T, peer) any {
	return func(t *testing.T, p peer) any {
		t.Helper()
		resources := []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kind, ResourceName: p.resourceName(t, name), Configs: ops}}
		return p.request(t, p.addr, &kmsg.IncrementalAlterConfigsRequest{Resources: resources}).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode
	}
}

func (p peer) resourceName(t *testing.T, name string) string {
	t.Helper()
	return strings.NewReplacer("BROKER", p.brokerID(t), "NAME", p.name).Replace(name)
}

func brokerConfigExchanges() []exchange {
	const broker, logger = kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger
	return []exchange{
		{name: "the identity of a broker", run: describeResource(broker, "BROKER", "broker.id", "node.id", "listeners", "advertised.listeners"), ignore: "Value Source ReadOnly"},
		{name: "a broker without a rack", run: describeResource(broker, "BROKER", "broker.rack")},
		{name: "configs of an unknown broker", run: describeResource(broker, "99")},
		{name: "configs of a non-numeric broker id", run: describeResource(broker, "first")},
		{name: "default configs of brokers", run: describeResource(broker, "", "broker.id", "num.partitions")},
		{name: "set a read-only config of a broker", run: alterResource(broker, "BROKER", configOp{Name: "broker.id", Value: new("7")})},
		{name: "remove a throttle", run: alterResource(broker, "BROKER", configOp{Name: "leader.replication.throttled.rate", Op: kmsg.IncrementalAlterConfigOpDelete})},
		{name: "set the root logger", run: alterResource(logger, "BROKER", configOp{Name: "root", Value: new("WARN")})},
		{name: "the root logger", run: describeResource(logger, "BROKER", "root"), ignore: "Documentation"},
		{name: "loggers of an empty broker id", run: describeResource(logger, "")},
		{name: "set an unknown logger", run: alterResource(logger, "BROKER", configOp{Name: "no.such.logger", Value: new("WARN")})},
		{name: "set an unknown log level", run: alterResource(logger, "BROKER", configOp{Name: "root", Value: new("LOUD")})},
		{name: "unset the root logger", run: alterResource(logger, "BROKER", configOp{Name: "root", Op: kmsg.IncrementalAlterConfigOpDelete})},
		{name: "list brokers and loggers", req: fixedRequest(&kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{int8(broker), int8(logger)}}), ignore: "Name Type"},
		{name: "list client metrics", req: fixedRequest(&kmsg.ListConfigResourcesRequest{}), version: new(int16(0))},
		{name: "list an unknown type", req: fixedRequest(&kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{3}})},
	}
}

func groupConfigExchanges() []exchange {
	const group, session, heartbeat = kmsg.ConfigResourceTypeGroupConfig, "consumer.session.timeout.ms", "consumer.heartbeat.interval.ms"
	set := func(key, value string) configOp { return configOp{Name: key, Value: &value} }
	return []exchange{
		{name: "all configs of a group", run: describeResource(group, "NAME"), ignore: "Value"},
		{name: "the default session timeout", run: describeResource(group, "NAME", session)},
		{name: "configs of an empty group id", run: describeResource(group, "")},
		{name: "set the timeouts", run: alterResource(group, "NAME", set(session, "50000"), set(heartbeat, "7000"))},
		{name: "the timeouts", run: describeResource(group, "NAME", session, heartbeat), waitFor: "50000"},
		{name: "a member receives the configured heartbeat interval", run: func(t *testing.T, p peer) any {
			t.Helper()
			r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
			r.Group, r.MemberID, r.RebalanceTimeoutMillis, r.SubscribedTopicNames = p.name, "configured-member", 60_000, []string{p.name}
			r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			res := p.request(t, coordinatorOf(t, p.addr, p.name), r).(*kmsg.ConsumerGroupHeartbeatResponse)
			return []any{res.ErrorCode, res.HeartbeatIntervalMillis}
		}, waitFor: "7000"},
		{name: "the group is listed", run: func(t *testing.T, p peer) any {
			t.Helper()
			listed := p.request(t, p.addr, &kmsg.ListConfigResourcesRequest{}).(*kmsg.ListConfigResourcesResponse).ConfigResources
			listed = slices.DeleteFunc(listed, func(r kmsg.ListConfigResourcesResponseConfigResource) bool { return r.Name != p.name })
			slices.SortFunc(listed, func(a, b kmsg.ListConfigResourcesResponseConfigResource) int { return int(a.Type - b.Type) })
			return listed
		}},
		{name: "a session timeout of one millisecond", run: alterResource(group, "NAME", set(session, "1"))},
		{name: "a non-numeric session timeout", run: alterResource(group, "NAME", set(session, "long"))},
		{name: "a heartbeat interval above the session timeout", run: alterResource(group, "NAME", set(heartbeat, "55000"))},
		{name: "an unknown config of a group", run: alterResource(group, "NAME", set("no.such.config", "1"))},
		{name: "a duplicate group config", run: alterResource(group, "NAME", set(session, "50000"), set(session, "51000"))},
		{name: "a null config of a group", run: alterResource(group, "NAME", configOp{Name: session})},
		{name: "append to the session timeout", run: alterResource(group, "NAME", configOp{Name: session, Value: new("1"), Op: kmsg.IncrementalAlterConfigOpAppend})},
		{name: "set a config of an empty group id", run: alterResource(group, "", set(session, "50000"))},
		{name: "replace the configs of a group", req: func(name string) kmsg.Request {
			configs := []kmsg.AlterConfigsRequestResourceConfig{{Name: heartbeat, Value: new("8000")}}
			return &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: group, ResourceName: name, Configs: configs}}}
		}},
		{name: "the replaced configs", run: describeResource(group, "NAME", session, heartbeat), waitFor: "8000"},
	}
}

func credentialExchanges() []exchange {
	quotas := func(filter kmsg.DescribeClientQuotasRequestComponent) func(string) kmsg.Request {
		return fixedRequest(&kmsg.DescribeClientQuotasRequest{Components: []kmsg.DescribeClientQuotasRequestComponent{filter}})
	}
	deletePassword := func(user string, mechanism int8) func(string) kmsg.Request {
		return fixedRequest(&kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: user, Mechanism: mechanism}}})
	}
	return []exchange{
		{name: "quotas of an unknown entity type", req: quotas(kmsg.DescribeClientQuotasRequestComponent{EntityType: "tenant", MatchType: kmsg.QuotasMatchTypeAny})},
		{name: "quotas with an exact match on a null name", req: quotas(kmsg.DescribeClientQuotasRequestComponent{EntityType: "user"})},
		{name: "remove a quota that is not set", req: fixedRequest(&kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: new("carol")}},
			Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "request_percentage", Remove: true}},
		}}})},
		{name: "delete a password of an unknown mechanism", req: deletePassword("carol", 7)},
		{name: "delete the password of an empty user name", req: deletePassword("", 1)},
		{name: "delete a nonexistent password", req: deletePassword("carol", 1)},
	}
}
