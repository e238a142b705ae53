package kafka_test

import (
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// classicMember is a member that uses the classic protocol, and subscribes to the run's first topic.
type classicMember struct {
	*groupRun
	// request is the member's next JoinGroup request. It also holds the member id and the instance id.
	request    *kmsg.JoinGroupRequest
	generation int32
	assigned   []int32
}

// newClassic returns a member that has not joined yet. If change is not nil, it modifies the member's JoinGroup
// request.
func (g *groupRun) newClassic(change func(*kmsg.JoinGroupRequest)) *classicMember {
	m := &classicMember{groupRun: g, request: join("", "range")(g.group).(*kmsg.JoinGroupRequest)}
	m.request.Version, m.request.SessionTimeoutMillis, m.request.RebalanceTimeoutMillis = 9, 60_000, 60_000
	m.own()
	if change != nil {
		change(m.request)
	}
	return m
}

// own sets the partitions that the member's next join reports as owned, as a cooperative assignor does.
func (m *classicMember) own(partitions ...int32) *classicMember {
	subscription := kmsg.ConsumerMemberMetadata{Version: 3, Topics: []string{m.name}, Generation: -1}
	if len(partitions) > 0 {
		subscription.OwnedPartitions = []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: m.name, Partitions: partitions}}
	}
	for i := range m.request.Protocols {
		m.request.Protocols[i].Metadata = subscription.AppendTo(nil)
	}
	return m
}

// park sends a request, and returns a function that waits for its response.
func (g *groupRun) park(req kmsg.Request) func() kmsg.Response {
	c, err := net.DialTimeout("tcp", g.coordinator, 10*time.Second)
	require.NoError(g.t, err)
	var res kmsg.Response
	done := make(chan error, 1)
	go func() {
		defer func() { _ = c.Close() }()
		var err error
		res, err = roundTrip(c, req)
		done <- err
	}()
	return func() kmsg.Response {
		require.NoError(g.t, <-done, "%T", req)
		return res
	}
}

// startJoin sends JoinGroup, and returns a function that waits for the response and summarizes it. Generations are
// only compared with the member's previous one, because Apache Kafka counts them differently.
func (m *classicMember) startJoin() func() string {
	req := *m.request
	wait := m.park(&req)
	return func() string {
		res := wait().(*kmsg.JoinGroupResponse)
		if res.MemberID != "" {
			m.request.MemberID = res.MemberID
		}
		if res.ErrorCode != 0 {
			return codeName(res.ErrorCode)
		}
		change := "the same"
		if res.Generation > m.generation {
			change = "a higher"
		} else if res.Generation < m.generation {
			change = "a lower"
		}
		m.generation = res.Generation
		return fmt.Sprintf("%s generation, protocol %s, has a leader: %t, %d members", change, *res.Protocol, res.LeaderID != "", len(res.Members))
	}
}

func (m *classicMember) join() string { return m.startJoin()() }

// startSync sends SyncGroup, and returns a function that waits for the response and summarizes it.
func (m *classicMember) startSync(assignments ...kmsg.SyncGroupRequestGroupAssignment) func() string {
	wait := m.park(&kmsg.SyncGroupRequest{
		Version: 5, Group: m.group, MemberID: m.request.MemberID, InstanceID: m.request.InstanceID, Generation: m.generation,
		ProtocolType: &m.request.ProtocolType, Protocol: &m.request.Protocols[0].Name, GroupAssignment: assignments,
	})
	return func() string {
		res := wait().(*kmsg.SyncGroupResponse)
		if res.ErrorCode != 0 {
			return codeName(res.ErrorCode)
		}
		var assignment kmsg.ConsumerMemberAssignment
		if err := assignment.ReadFrom(res.MemberAssignment); err != nil {
			return fmt.Sprintf("%q", res.MemberAssignment)
		}
		m.assigned = nil
		for _, topic := range assignment.Topics {
			m.assigned = append(m.assigned, topic.Partitions...)
		}
		return fmt.Sprintf("%d partitions", len(m.assigned))
	}
}

func (m *classicMember) sync() string { return m.startSync()() }

// rejoin joins and syncs, and summarizes both responses.
func (m *classicMember) rejoin() string { return m.join() + "; " + m.sync() }

func (m *classicMember) heartbeat() string {
	return codeName(m.send(&kmsg.HeartbeatRequest{
		Group: m.group, MemberID: m.request.MemberID, InstanceID: m.request.InstanceID, Generation: m.generation,
	}).(*kmsg.HeartbeatResponse).ErrorCode)
}

func (m *classicMember) leave() string {
	res := m.send(&kmsg.LeaveGroupRequest{
		Group: m.group, Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.request.MemberID, InstanceID: m.request.InstanceID}},
	}).(*kmsg.LeaveGroupResponse)
	if res.ErrorCode != 0 {
		return "request: " + codeName(res.ErrorCode)
	}
	return codeName(res.Members[0].ErrorCode)
}

// commitOne commits an offset for one partition.
func (m *classicMember) commitOne(version int16, partition int32) string {
	return codeName(m.commit(version, m.request.MemberID, m.generation, offsetAt(partition, 7))[0])
}

// copy returns a member with the same identity that acts independently, such as an earlier state of m.
func (m *classicMember) copy() *classicMember {
	c, request := *m, *m.request
	c.request, request.Protocols = &request, slices.Clone(request.Protocols)
	return &c
}

// formGeneration makes the members join a new classic group, and leaves it in CompletingRebalance. The first one leads.
func (g *groupRun) formGeneration(members ...*classicMember) {
	var joins []func() string
	for i, m := range members {
		if m.request.InstanceID == nil {
			require.Equal(g.t, "MEMBER_ID_REQUIRED", m.join())
		}
		if i == 0 {
			m.join()
			continue
		}
		joins = append(joins, m.startJoin())
		g.awaitClassicMembers(i + 1)
	}
	if len(joins) > 0 {
		members[0].join()
	}
	for _, wait := range joins {
		wait()
	}
}

func (g *groupRun) awaitClassicMembers(count int) {
	require.Eventually(g.t, func() bool { return len(g.describeClassic().Members) == count }, time.Minute, 10*time.Millisecond)
}

func (g *groupRun) describeClassic() kmsg.DescribeGroupsResponseGroup {
	return g.send(&kmsg.DescribeGroupsRequest{Groups: []string{g.group}}).(*kmsg.DescribeGroupsResponse).Groups[0]
}

// assignEvenly completes a rebalance of a classic group that the first member leads.
func (g *groupRun) assignEvenly(members ...*classicMember) {
	partitions := slices.Collect(slices.Chunk([]int32{0, 1, 2, 3, 4, 5}, migrationPartitions/len(members)))
	var assignments []kmsg.SyncGroupRequestGroupAssignment
	for i, m := range members {
		topic := kmsg.ConsumerMemberAssignmentTopic{Topic: g.name, Partitions: partitions[i]}
		assignment := kmsg.ConsumerMemberAssignment{Version: 3, Topics: []kmsg.ConsumerMemberAssignmentTopic{topic}}
		assignments = append(assignments, kmsg.SyncGroupRequestGroupAssignment{
			MemberID: m.request.MemberID, MemberAssignment: assignment.AppendTo(nil),
		})
	}
	for i, m := range members {
		require.Equal(g.t, fmt.Sprintf("%d partitions", len(partitions[i])), m.startSync(assignments...)())
		assignments = nil
	}
}

// formClassic makes the members form a stable classic group.
func (g *groupRun) formClassic(members ...*classicMember) {
	g.formGeneration(members...)
	g.assignEvenly(members...)
}
