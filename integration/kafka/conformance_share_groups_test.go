package kafka_test

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareGroupExchanges cover the members, offsets and configs of share groups.
func shareGroupExchanges() []exchange {
	return append([]exchange{
		{name: "create", req: createTopic("", 2), ignore: "Configs"},
		{name: "create a second topic", req: createTopic("-right", 1), ignore: "Configs"},
		{name: "write", req: produce(0, records(nil, nil, nil)), toLeader: true, waitFor: `"ErrorCode":0`, ignore: "LogStartOffset"},
		{name: "members", run: groupScenario("-members", shareMembers), ignore: "GroupEpoch AssignmentEpoch MemberEpoch"},
		{name: "invalid heartbeats", run: groupScenario("-invalid", invalidShareHeartbeats)},
		{name: "offsets", run: groupScenario("-offsets", shareOffsets)},
		{name: "a group that does not exist", run: groupScenario("-absent", func(g *groupRun) { g.administerShareGroup("absent") })},
		{name: "an empty group id", run: groupScenario("-empty", emptyShareGroupID)},
		{name: "share requests for a consumer group", run: groupScenario("-consumers", shareRequestsForConsumers)},
		{name: "consumer requests for a share group", run: groupScenario("-shared", consumerRequestsForShareGroup)},
		{name: "a group id as the key of a share coordinator", req: fixedRequest(&kmsg.FindCoordinatorRequest{CoordinatorType: 2, CoordinatorKeys: []string{"g"}})},
	}, shareConfigExchanges()...)
}

// shareConfigExchanges omits the values that are outside only Kafka's ranges.
func shareConfigExchanges() (all []exchange) {
	const group = kmsg.ConfigResourceTypeGroupConfig
	var keys []string
	var valid []configOp
	for _, values := range [][]string{ // a key, a valid value, and invalid ones
		{"share.auto.offset.reset", "by_duration:P1DT2H", "earlist", "EARLIEST"},
		{"share.isolation.level", "read_committed", "READ_COMMITTED"},
		{"share.record.lock.duration.ms", "20000", "999", "3600001", "2147483648"},
		{"share.delivery.count.limit", "3", "0", "many"},
		{"share.partition.max.record.locks", "100", "99"},
		{"share.renew.acknowledge.enable", "FALSE", "no"},
		{"share.session.timeout.ms", "50000", "0"},
		{"share.heartbeat.interval.ms", "6000", "0"},
		{"errors.deadletterqueue.topic.name", "dlq.missing"},
		{"errors.deadletterqueue.copy.record.enable", "true", "1"},
	} {
		keys, valid = append(keys, values[0]), append(valid, configOp{Name: values[0], Value: &values[1]})
		for _, value := range values[2:] {
			all = append(all, exchange{name: values[0] + "=" + value, run: alterResource(group, "NAME", configOp{Name: values[0], Value: &value})})
		}
	}
	return append(all,
		exchange{name: "the default configs", run: describeResource(group, "NAME", keys...)},
		exchange{name: "set all configs", run: alterResource(group, "NAME", valid...)},
		exchange{name: "the configured heartbeat interval", waitFor: "6000", run: groupScenario("", func(g *groupRun) {
			g.observed["interval"] = g.shareHeartbeat("a", 0, "missing").HeartbeatIntervalMillis
		})},
		exchange{name: "delete the configured group", run: groupScenario("", func(g *groupRun) {
			g.shareHeartbeat("a", -1)
			g.observed["delete"] = g.send(deleteGroup(g.group))
		})},
		exchange{name: "the configs remain", run: describeResource(group, "NAME", keys...), waitFor: "50000"},
	)
}

func (g *groupRun) shareHeartbeat(id string, epoch int32, topics ...string) *kmsg.ShareGroupHeartbeatResponse {
	r := &kmsg.ShareGroupHeartbeatRequest{GroupID: g.group, MemberID: id, MemberEpoch: epoch, RackID: new("zone"), SubscribedTopicNames: topics}
	return g.send(r).(*kmsg.ShareGroupHeartbeatResponse)
}

// awaitShareAssignment joins until a member has the given number of partitions of the first topic, and returns its epoch.
func (g *groupRun) awaitShareAssignment(id string, partitions int) (epoch int32) {
	require.Eventually(g.t, func() bool {
		res := g.shareHeartbeat(id, epoch, g.name)
		epoch = res.MemberEpoch
		return res.Assignment != nil && len(res.Assignment.TopicPartitions) == 1 && len(res.Assignment.TopicPartitions[0].Partitions) == partitions
	}, time.Minute, 50*time.Millisecond)
	return epoch
}

func (g *groupRun) describeShareGroup() kmsg.Response {
	res := g.send(&kmsg.ShareGroupDescribeRequest{GroupIDs: []string{g.group}, IncludeAuthorizedOperations: true}).(*kmsg.ShareGroupDescribeResponse)
	for _, m := range res.Groups[0].Members {
		for _, topic := range m.Assignment.TopicPartitions {
			slices.Sort(topic.Partitions)
		}
	}
	return res
}

type shareOffsetsTopic = kmsg.DescribeShareGroupOffsetsRequestGroupTopic

func (g *groupRun) describeShareOffsets(topics ...shareOffsetsTopic) kmsg.Response {
	return g.send(&kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: g.group, Topics: topics}}})
}

// alterShareOffsets sets the start offsets of a topic's first partitions.
func (g *groupRun) alterShareOffsets(topic string, offsets ...int64) kmsg.Response {
	r := &kmsg.AlterShareGroupOffsetsRequest{GroupID: g.group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: topic}}}
	for i, offset := range offsets {
		r.Topics[0].Partitions = append(r.Topics[0].Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: int32(i), StartOffset: offset})
	}
	return g.send(r)
}

func (g *groupRun) deleteShareOffsets(topic string) kmsg.Response {
	return g.send(&kmsg.DeleteShareGroupOffsetsRequest{GroupID: g.group, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topic}}})
}

// administerShareGroup describes the group, and then tries to delete its offsets, to set them, and to delete the group.
func (g *groupRun) administerShareGroup(label string) {
	g.observed[label] = map[string]any{
		"description": g.describeShareGroup(), "listing": g.listing(), "stable listing": g.listing("stable"),
		"delete offsets": g.deleteShareOffsets(g.name), "alter offsets": g.alterShareOffsets(g.name, 0, 0), "delete": g.send(deleteGroup(g.group)),
		"final listing": g.listing(),
	}
}

func shareMembers(g *groupRun) {
	epoch := g.awaitShareAssignment("a", 2)
	g.observed["unchanged"] = g.shareHeartbeat("a", epoch)
	g.observed["future epoch"] = g.shareHeartbeat("a", epoch+9)
	g.observed["unknown member"] = g.shareHeartbeat("b", epoch)
	for _, kind := range []string{"Share", "consumer", "classic"} {
		groups := g.send(&kmsg.ListGroupsRequest{TypesFilter: []string{kind}}).(*kmsg.ListGroupsResponse).Groups
		g.observed["listed as "+kind] = slices.ContainsFunc(groups, func(l kmsg.ListGroupsResponseGroup) bool { return l.Group == g.group })
	}
	resources := g.send(&kmsg.ListConfigResourcesRequest{}).(*kmsg.ListConfigResourcesResponse).ConfigResources
	g.observed["has configs"] = slices.ContainsFunc(resources, func(r kmsg.ListConfigResourcesResponseConfigResource) bool { return r.Name == g.group })
	g.administerShareGroup("with a member")
	g.awaitShareAssignment("b", 1)
	g.awaitShareAssignment("a", 1)
	g.observed["leave"], g.observed["epoch after leaving"] = g.shareHeartbeat("a", -1), g.shareHeartbeat("b", -1).MemberEpoch
	g.administerShareGroup("without members")
}

func invalidShareHeartbeats(g *groupRun) {
	g.observed["no topics"] = g.shareHeartbeat("a", 0)
	g.observed["empty topics"] = g.shareHeartbeat("a", 0, []string{}...)
	g.observed["epoch -2"] = g.shareHeartbeat("a", -2, g.name)
	g.observed["empty rack"] = g.send(&kmsg.ShareGroupHeartbeatRequest{GroupID: g.group, MemberID: "a", RackID: new(""), SubscribedTopicNames: []string{g.name}})
	for _, id := range []string{"", " ", strings.Repeat("m", 37)} {
		g.observed["member id "+id] = g.shareHeartbeat(id, 0, g.name)
	}
	g.observed["listing"] = g.listing()
	g.observed["invalid topic"] = g.shareHeartbeat(strings.Repeat("m", 36), 0, "no such topic").Assignment
}

func shareOffsets(g *groupRun) {
	g.observed["before"] = g.describeShareOffsets()
	g.observed["alter"] = g.alterShareOffsets(g.name, 1, 0, 0)
	g.observed["alter a missing topic"] = g.alterShareOffsets("missing", 0)
	g.observed["all"], g.observed["none"] = g.describeShareOffsets(), g.describeShareOffsets([]shareOffsetsTopic{}...)
	for _, suffix := range []string{"-right", "-missing", ""} {
		g.observed["describe"+suffix] = g.describeShareOffsets(shareOffsetsTopic{Topic: g.name + suffix, Partitions: []int32{0}})
		g.observed["delete"+suffix] = g.deleteShareOffsets(g.name + suffix)
	}
	g.observed["after"], g.observed["listing"] = g.describeShareOffsets(), g.listing()
}

func emptyShareGroupID(g *groupRun) {
	g.group = ""
	g.observed["responses"] = []any{g.shareHeartbeat("a", 0, g.name), g.describeShareGroup(), g.alterShareOffsets(g.name, 0), g.deleteShareOffsets(g.name)}
}

func shareRequestsForConsumers(g *groupRun) {
	g.observed["commit"] = g.commit(9, "", -1, offsetAt(0, 1))
	g.observed["join"], g.observed["offsets"] = g.shareHeartbeat("a", 0, g.name), g.describeShareOffsets()
	g.administerShareGroup("consumer group")
	g.observed["join after the deletion"] = g.shareHeartbeat("a", 0, g.name).ErrorCode
}

func consumerRequestsForShareGroup(g *groupRun) {
	g.observed["create"] = g.alterShareOffsets(g.name, 0, 0)
	g.join("a consumer", nil)
	g.observed["classic join"] = g.send(join("", "range")(g.group)).(*kmsg.JoinGroupResponse).ErrorCode
	g.observed["classic heartbeat"] = g.send(&kmsg.HeartbeatRequest{Group: g.group, MemberID: "m", Generation: 1})
	for _, version := range []int16{8, 9} {
		g.observed[fmt.Sprint("commit v", version)] = g.commit(version, "", -1, offsetAt(0, 1))
	}
	g.observed["offsets"] = g.offsets(nil, -1)
	g.observed["delete offsets"] = g.send(&kmsg.OffsetDeleteRequest{Group: g.group})
	g.observed["classic description"] = g.send(&kmsg.DescribeGroupsRequest{Groups: []string{g.group}})
	g.observed["description"] = g.send(&kmsg.ConsumerGroupDescribeRequest{Groups: []string{g.group}})
	g.observed["delete"] = g.send(deleteGroup(g.group))
	g.observed["commit after the deletion"] = g.commit(9, "", -1, offsetAt(0, 1))
}
