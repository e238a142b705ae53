package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	sessionTimeout = 2 * time.Second
	// RebalanceTimeout is how long a rebalance waits for a member before it removes that member.
	RebalanceTimeout = 300 * time.Millisecond
)

// Member is a member of a classic consumer group that subscribes to one topic. It gives up all partitions in every
// rebalance. It is not safe for concurrent use.
type Member struct {
	*Client
	group, topic string
	partitions   int32

	id         string
	generation int32
}

// NewMember returns a member that has not joined yet. partitions is the topic's number of partitions.
func NewMember(c *Client, group, topic string, partitions int32) *Member {
	return &Member{Client: c, group: group, topic: topic, partitions: partitions, generation: -1}
}

func (m *Member) coordinator() coordinator { return coordinator{groupCoordinator, m.group} }

// Join starts or joins a rebalance, and returns the member's partitions. After an error, the caller must join again.
func (m *Member) Join(ctx context.Context) ([]int32, error) {
	// The generation in the user data changes the subscription, so that every join starts a rebalance.
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{m.topic}, UserData: []byte{byte(m.generation)}}
	joined, err := call(ctx, m.Client, m.coordinator(), &kmsg.JoinGroupRequest{
		Version: 5, Group: m.group, MemberID: m.id, ProtocolType: "consumer",
		SessionTimeoutMillis: int32(sessionTimeout.Milliseconds()), RebalanceTimeoutMillis: int32(RebalanceTimeout.Milliseconds()),
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "random", Metadata: subscription.AppendTo(nil)}},
	}, func(r *kmsg.JoinGroupResponse) int16 { return r.ErrorCode })
	if errors.Is(err, kerr.MemberIDRequired) {
		m.id = joined.MemberID
		return m.Join(ctx)
	}
	if err != nil {
		return nil, m.failed(err)
	}
	m.id, m.generation = joined.MemberID, joined.Generation
	synced, err := call(ctx, m.Client, m.coordinator(), &kmsg.SyncGroupRequest{
		Version: 3, Group: m.group, Generation: m.generation, MemberID: m.id, GroupAssignment: m.assign(joined.Members),
	}, func(r *kmsg.SyncGroupResponse) int16 { return r.ErrorCode })
	if err != nil {
		return nil, m.failed(err)
	}
	var assignment kmsg.ConsumerMemberAssignment
	if err := assignment.ReadFrom(synced.MemberAssignment); err != nil {
		return nil, errors.Join(ErrProtocol, err)
	}
	return assignment.Topics[0].Partitions, nil
}

// assign distributes the partitions, starting with a random member so that they often change their owners. members is
// empty unless this member leads the group.
func (m *Member) assign(members []kmsg.JoinGroupResponseMember) (all []kmsg.SyncGroupRequestGroupAssignment) {
	shift := m.cfg.Rand.IntN(max(len(members), 1))
	for i, member := range members {
		owned := kmsg.ConsumerMemberAssignmentTopic{Topic: m.topic}
		for number := range m.partitions {
			if (int(number)+shift)%len(members) == i {
				owned.Partitions = append(owned.Partitions, number)
			}
		}
		assignment := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{owned}}
		all = append(all, kmsg.SyncGroupRequestGroupAssignment{MemberID: member.MemberID, MemberAssignment: assignment.AppendTo(nil)})
	}
	return all
}

// Heartbeat keeps the member's session alive. After an error, the caller must join again.
func (m *Member) Heartbeat(ctx context.Context) error {
	_, err := call(ctx, m.Client, m.coordinator(), &kmsg.HeartbeatRequest{Version: 3, Group: m.group, Generation: m.generation, MemberID: m.id},
		func(r *kmsg.HeartbeatResponse) int16 { return r.ErrorCode })
	return m.failed(err)
}

func (m *Member) failed(err error) error {
	if errors.Is(err, kerr.UnknownMemberID) {
		m.id = ""
	}
	return err
}
