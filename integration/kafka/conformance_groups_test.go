package kafka_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// groupExchanges cover group membership and committed offsets. Each scenario uses its own group, and sends every
// request on a new connection.
func groupExchanges() []exchange {
	return []exchange{
		{name: "create", req: createTopic("", 2), ignore: "Configs"},
		{name: "create the first co-partitioned topic", req: createTopic("-left", 5), ignore: "Configs"},
		{name: "create the second co-partitioned topic", req: createTopic("-right", 5), ignore: "Configs"},
		{name: "fields of a commit", run: groupScenario("-fields", commitFields)},
		{name: "a long group id with a tab", run: groupScenario("-\t"+strings.Repeat("g", 2000), commitFields)},
		{name: "commits to a group that does not exist", run: groupScenario("-absent", commitsToUnknownGroup)},
		{name: "commits and fetches of members", run: groupScenario("-commits", memberCommits)},
		{name: "the range assignor", run: groupScenario("-range", rangeAssignment)},
		{name: "a pattern subscription across connections", run: groupScenario("-pattern", patternSubscription)},
		{name: "joins beyond the limits of the gRPC API", run: groupScenario("-large", largeJoins)},
		{name: "invalid heartbeats", run: groupScenario("-invalid", invalidHeartbeats)},
		{name: "a static member", run: groupScenario("-static", staticMember)},
		{name: "a group that its last member has left", run: groupScenario("-left", emptiedGroup)},
		{name: "a classic group in a rebalance", run: groupScenario("-classic", classicRebalance)},
		{name: "a classic group whose last session has expired", run: groupScenario("-expired", expiredSession)},
		{name: "an empty group id", run: groupScenario("-unused", emptyGroupID)},
	}
}

// groupRun is a scenario in progress. It collects the observations to compare.
type groupRun struct {
	peer
	t                  *testing.T
	group, coordinator string
	observed           map[string]any
}

func groupScenario(suffix string, scenario func(*groupRun)) func(*testing.T, peer) any {
	return func(t *testing.T, p peer) any {
		t.Helper()
		g := p.newGroupRun(t, suffix, p.name+"-right") // this topic is created last
		scenario(g)
		return g.observed
	}
}

// newGroupRun starts a scenario once the group's coordinator knows the topic.
func (p peer) newGroupRun(t *testing.T, suffix, topic string) *groupRun {
	t.Helper()
	g := &groupRun{peer: p, t: t, group: p.name + suffix, observed: make(map[string]any)}
	g.coordinator = coordinatorOf(t, p.addr, g.group)
	g.awaitTopic(topic)
	return g
}

// awaitTopic waits until the coordinator knows a topic.
func (g *groupRun) awaitTopic(topic string) {
	require.Eventually(g.t, func() bool { return topicID(g.t, g.coordinator, topic) != [16]byte{} }, time.Minute, 50*time.Millisecond)
}

func (g *groupRun) send(req kmsg.Request) kmsg.Response { return g.request(g.t, g.coordinator, req) }

// commit commits offsets for partitions of the run's first topic, and returns the error code of each partition.
func (g *groupRun) commit(version int16, member string, epoch int32, partitions ...kmsg.OffsetCommitRequestTopicPartition) (codes []int16) {
	r := kmsg.NewPtrOffsetCommitRequest()
	r.Version, r.Group, r.MemberID, r.Generation = version, g.group, member, epoch
	r.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: g.name, Partitions: partitions}}
	results := request(g.t, g.coordinator, r).(*kmsg.OffsetCommitResponse).Topics[0].Partitions
	slices.SortFunc(results, func(x, y kmsg.OffsetCommitResponseTopicPartition) int { return int(x.Partition - y.Partition) })
	for _, p := range results {
		codes = append(codes, p.ErrorCode)
	}
	return codes
}

func offsetAt(partition int32, offset int64) kmsg.OffsetCommitRequestTopicPartition {
	return kmsg.OffsetCommitRequestTopicPartition{Partition: partition, Offset: offset, LeaderEpoch: -1}
}

// offsets fetches the committed offsets of the run's first topic, and returns the error code and the offsets as text.
func (g *groupRun) offsets(member *string, epoch int32) []string {
	r := kmsg.NewPtrOffsetFetchRequest()
	r.Groups = []kmsg.OffsetFetchRequestGroup{{
		Group: g.group, MemberID: member, MemberEpoch: epoch, Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: g.name, Partitions: []int32{0, 1}}},
	}}
	res := g.send(r).(*kmsg.OffsetFetchResponse).Groups[0]
	out := []string{fmt.Sprint("error ", res.ErrorCode)}
	for _, topic := range res.Topics {
		for _, p := range topic.Partitions {
			out = append(out, fmt.Sprintf("offset %d, leader epoch %d, metadata %.8q of %d bytes", p.Offset, p.LeaderEpoch, *p.Metadata, len(*p.Metadata)))
		}
	}
	return out
}

// listing returns the group's entry in ListGroups.
func (g *groupRun) listing(states ...string) []kmsg.ListGroupsResponseGroup {
	groups := g.send(&kmsg.ListGroupsRequest{StatesFilter: states}).(*kmsg.ListGroupsResponse).Groups
	return append([]kmsg.ListGroupsResponseGroup{}, slices.DeleteFunc(groups, func(l kmsg.ListGroupsResponseGroup) bool { return l.Group != g.group })...)
}

type consumerHeartbeat = kmsg.ConsumerGroupHeartbeatRequest

// groupMember is a member that uses the KIP-848 consumer protocol.
type groupMember struct {
	*groupRun
	id    string
	epoch int32
	owned []kmsg.ConsumerGroupHeartbeatRequestTopic
}

// join adds a member that subscribes to the run's first topic, and records the error code under the member's id. If
// change is not nil, it modifies the request first.
func (g *groupRun) join(id string, change func(*consumerHeartbeat)) *groupMember {
	m := &groupMember{groupRun: g, id: id, owned: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
	g.observed["join of "+id] = m.heartbeat(func(r *consumerHeartbeat) {
		r.RebalanceTimeoutMillis, r.SubscribedTopicNames = 60_000, []string{g.name}
		if change != nil {
			change(r)
		}
	})
	return m
}

func (m *groupMember) heartbeat(change func(*consumerHeartbeat)) int16 {
	r := &consumerHeartbeat{Group: m.group, MemberID: m.id, MemberEpoch: m.epoch, RebalanceTimeoutMillis: -1, Topics: m.owned}
	if change != nil {
		change(r)
	}
	res := m.send(r).(*kmsg.ConsumerGroupHeartbeatResponse)
	if res.ErrorCode != 0 || res.MemberEpoch < 0 {
		return res.ErrorCode
	}
	if m.epoch = res.MemberEpoch; res.Assignment != nil {
		m.owned = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for _, topic := range res.Assignment.Topics {
			m.owned = append(m.owned, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: topic.TopicID, Partitions: slices.Sorted(slices.Values(topic.Partitions))})
		}
	}
	return 0
}

// partitions returns the partition numbers that the member owns in each topic.
func (m *groupMember) partitions() (byTopic [][]int32) {
	for _, topic := range m.owned {
		byTopic = append(byTopic, topic.Partitions)
	}
	return byTopic
}

// awaitAssignment sends heartbeats until every member owns at least one partition, and the members together own total
// partitions.
func (g *groupRun) awaitAssignment(total int, members ...*groupMember) {
	require.Eventually(g.t, func() bool {
		sum, allAssigned := 0, true
		for _, m := range members {
			allAssigned = m.heartbeat(nil) == 0 && len(m.owned) > 0 && allAssigned
			sum += len(slices.Concat(m.partitions()...))
		}
		return allAssigned && sum == total
	}, time.Minute, 50*time.Millisecond)
}

// describe returns the ConsumerGroupDescribe response with the client addresses, the assignments and the epochs masked.
// The epochs cannot be compared, because Apache Kafka counts them differently.
func (g *groupRun) describe() kmsg.ConsumerGroupDescribeResponseGroup {
	r := &kmsg.ConsumerGroupDescribeRequest{Groups: []string{g.group}, IncludeAuthorizedOperations: true}
	out := g.send(r).(*kmsg.ConsumerGroupDescribeResponse).Groups[0]
	out.Epoch, out.AssignmentEpoch = 0, 0
	for i := range out.Members {
		m := &out.Members[i]
		m.MemberEpoch, m.ClientHost = min(m.MemberEpoch, 1), m.ClientHost[:1]
		m.Assignment, m.TargetAssignment = kmsg.Assignment{}, kmsg.Assignment{}
	}
	return out
}

func commitFields(g *groupRun) {
	withEpoch, earliest := offsetAt(0, 41), offsetAt(1, -2)
	withEpoch.LeaderEpoch, earliest.Metadata = 12, new("replay")
	g.observed["commit"] = g.commit(9, "assigns-itself", -1, withEpoch, earliest)
	g.observed["offsets"] = g.offsets(nil, -1)
	fits, tooLong := offsetAt(0, 42), offsetAt(1, 43)
	fits.Metadata, tooLong.Metadata = new(strings.Repeat("ü", 4096)), new(strings.Repeat("u", 4097))
	g.observed["commit of long metadata"] = g.commit(8, "", -1, fits, tooLong)
	g.observed["offsets with long metadata"] = g.offsets(nil, -1)
	g.observed["description"] = g.send(&kmsg.DescribeGroupsRequest{Groups: []string{g.group}, IncludeAuthorizedOperations: true})
	g.observed["deletion"] = g.send(deleteGroup(g.group))
}

func commitsToUnknownGroup(g *groupRun) {
	g.observed["v8"] = g.commit(8, "m", 4, offsetAt(0, 1))
	g.observed["v9"] = g.commit(9, "m", 4, offsetAt(0, 1))
	g.observed["description"] = g.describe()
}

func memberCommits(g *groupRun) {
	a := g.join("a", nil)
	g.awaitAssignment(2, a)
	firstEpoch := a.epoch
	b := g.join("b", nil)
	g.awaitAssignment(2, a, b)
	kept, revoked := a.partitions()[0][0], b.partitions()[0][0]
	g.observed["both partitions"] = g.commit(9, "a", a.epoch, offsetAt(0, 3), offsetAt(1, 3))
	g.observed["old epoch, kept partition"] = g.commit(9, "a", firstEpoch, offsetAt(kept, 3))
	g.observed["old epoch, revoked partition"] = g.commit(9, "a", firstEpoch, offsetAt(kept, 4), offsetAt(revoked, 4))
	g.observed["future epoch"] = g.commit(9, "a", a.epoch+1, offsetAt(kept, 5))
	g.observed["empty member id"] = g.commit(9, "", -1, offsetAt(kept, 6))
	g.observed["fetch by a member"] = g.offsets(new("a"), a.epoch)
	g.observed["fetch in an old epoch"] = g.offsets(new("a"), firstEpoch)
	g.observed["fetch by an unknown member"] = g.offsets(new("c"), a.epoch)
	secondEpoch := a.epoch
	b.heartbeat(func(r *consumerHeartbeat) { r.MemberEpoch = -1 })
	g.awaitAssignment(2, a)
	g.observed["old epoch, regained partition"] = g.commit(9, "a", secondEpoch, offsetAt(revoked, 7))
}

func rangeAssignment(g *groupRun) {
	withRangeAssignor := func(instance *string) func(*consumerHeartbeat) {
		return func(r *consumerHeartbeat) {
			r.SubscribedTopicNames, r.ServerAssignor, r.InstanceID = []string{g.name + "-left", g.name + "-right"}, new("range"), instance
		}
	}
	b, a, static := g.join("b", withRangeAssignor(nil)), g.join("a", withRangeAssignor(nil)), g.join("c", withRangeAssignor(new("pod-0")))
	g.awaitAssignment(10, a, b, static)
	g.observed["assignments"] = fmt.Sprint(static.partitions(), a.partitions(), b.partitions())
	g.observed["assignor"] = g.describe().AssignorName
}

func patternSubscription(g *groupRun) {
	m := g.join("m", func(r *consumerHeartbeat) {
		r.SubscribedTopicRegex, r.RackID = new(g.name+"-(left|la.e)"), new("zone-b")
	})
	g.awaitAssignment(2+5, m)
	g.request(g.t, g.addr, createTopic("-late", 1)(g.name))
	g.awaitAssignment(2+5+1, m)
	g.observed["description"] = g.describe()
}

func largeJoins(g *groupRun) {
	g.join("long-timeout", func(r *consumerHeartbeat) { r.RebalanceTimeoutMillis = math.MaxInt32 - 1 })
	g.join("short-timeout", func(r *consumerHeartbeat) { r.RebalanceTimeoutMillis = 300 })
	g.join("misspelled", func(r *consumerHeartbeat) { r.SubscribedTopicNames = []string{g.name, "orders/eu"} })
	g.join(strings.Repeat("m", 400), func(r *consumerHeartbeat) { r.InstanceID = new(strings.Repeat("i", 400)) })
	g.join("wide", func(r *consumerHeartbeat) {
		for i := range 1500 {
			r.SubscribedTopicNames = append(r.SubscribedTopicNames, fmt.Sprintf("%s.change-data-capture.%d", g.name, i))
		}
	})
}

func invalidHeartbeats(g *groupRun) {
	m := g.join("m", nil)
	g.join("bad pattern", func(r *consumerHeartbeat) { r.SubscribedTopicRegex = new("a)|(b") })
	g.join("bad assignor", func(r *consumerHeartbeat) { r.ServerAssignor = new("sticky") })
	g.observed["epoch -3"] = m.heartbeat(func(r *consumerHeartbeat) { r.MemberEpoch = -3 })
	g.observed["future epoch"] = m.heartbeat(func(r *consumerHeartbeat) { r.MemberEpoch += 5 })
	g.observed["no member id"] = m.heartbeat(func(r *consumerHeartbeat) { r.MemberID = "" })
	g.observed["leave by an unknown member"] = m.heartbeat(func(r *consumerHeartbeat) { r.MemberID, r.MemberEpoch = "other", -1 })
}

func staticMember(g *groupRun) {
	static := func(r *consumerHeartbeat) { r.InstanceID = new("pod-3") }
	first := g.join("first", static)
	g.awaitAssignment(2, first)
	g.join("duplicate", static)
	g.observed["temporary leave"] = first.heartbeat(func(r *consumerHeartbeat) { r.InstanceID, r.MemberEpoch = new("pod-3"), -2 })
	g.observed["temporarily absent member"] = g.describe().Members
	g.join("second", static)
	g.observed["heartbeat of the replaced member"] = first.heartbeat(static)
	g.observed["removal"] = g.send(&kmsg.LeaveGroupRequest{Group: g.group, Members: []kmsg.LeaveGroupRequestMember{
		{InstanceID: new("pod-3"), MemberID: "first"}, {InstanceID: new("pod-4")}, {InstanceID: new("pod-3"), Reason: new("scaled down")},
	}})
	g.observed["description"] = g.describe()
}

func emptiedGroup(g *groupRun) {
	m := g.join("m", nil)
	g.awaitAssignment(2, m)
	m.heartbeat(func(r *consumerHeartbeat) { r.MemberEpoch = -1 })
	g.observed["heartbeat"] = m.heartbeat(nil)
	g.observed["commit"] = g.commit(9, "m", m.epoch, offsetAt(0, 1))
	g.observed["listing"] = g.listing(" empty ")
	g.observed["deletion"] = g.send(deleteGroup(g.group))
}

func classicRebalance(g *groupRun) {
	r := join("", "range", "roundrobin")(g.group).(*kmsg.JoinGroupRequest)
	r.SessionTimeoutMillis, r.RebalanceTimeoutMillis = 60_000, 60_000
	r.MemberID = g.send(r).(*kmsg.JoinGroupResponse).MemberID
	joined := g.send(r).(*kmsg.JoinGroupResponse)
	g.observed["protocol"] = joined.Protocol
	// Apache Kafka can respond to JoinGroup before the new group's record is committed, and it reads only committed groups.
	require.Eventually(g.t, func() bool { return len(g.listing()) > 0 }, time.Minute, 10*time.Millisecond)
	g.observed["listing"] = g.listing("CompletingRebalance")
	described := g.send(&kmsg.DescribeGroupsRequest{Groups: []string{g.group}}).(*kmsg.DescribeGroupsResponse).Groups[0]
	g.observed["description"] = fmt.Sprintf("%s %q %q", described.State, described.Protocol, described.Members[0].ProtocolMetadata)
	g.observed["deletion"] = g.send(deleteGroup(g.group))
	g.observed["sync with another protocol"] = g.send(&kmsg.SyncGroupRequest{
		Group: g.group, MemberID: r.MemberID, Generation: joined.Generation, ProtocolType: new("consumer"), Protocol: new("sticky"),
	}).(*kmsg.SyncGroupResponse).ErrorCode
	g.observed["listing after the sync"] = g.listing()
}

func expiredSession(g *groupRun) {
	r := join("", "range")(g.group).(*kmsg.JoinGroupRequest)
	r.SessionTimeoutMillis = 6000 // the lowest that Kafka allows by default
	r.MemberID = g.send(r).(*kmsg.JoinGroupResponse).MemberID
	generation := g.send(r).(*kmsg.JoinGroupResponse).Generation
	g.send(&kmsg.SyncGroupRequest{Group: g.group, MemberID: r.MemberID, Generation: generation, ProtocolType: new("consumer"), Protocol: new("range")})
	g.observed["commit"] = g.commit(8, r.MemberID, generation, offsetAt(0, 1))
	require.Eventually(g.t, func() bool {
		return g.send(&kmsg.DescribeGroupsRequest{Groups: []string{g.group}}).(*kmsg.DescribeGroupsResponse).Groups[0].State == "Empty"
	}, time.Minute, 10*time.Millisecond)
	g.observed["deletion"] = g.send(deleteGroup(g.group))
}

func emptyGroupID(g *groupRun) {
	g.observed["join"] = g.send(join("", "range")("")).(*kmsg.JoinGroupResponse).ErrorCode
	g.observed["heartbeat"] = g.send(&kmsg.HeartbeatRequest{MemberID: "m"})
	g.join("m", func(r *consumerHeartbeat) { r.Group = "" })
}
