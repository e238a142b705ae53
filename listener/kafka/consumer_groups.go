package kafka

import (
	"cmp"
	"context"
	"fmt"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// This file serves the consumer group protocol of KIP-848, in which the coordinator assigns the partitions.
// StreamHouse's own clients use the same coordinator, so both kinds of client can be members of one group.

const (
	// A member sends leaveEpoch to leave permanently. A static member sends staticLeaveEpoch to leave temporarily.
	leaveEpoch       = -1
	staticLeaveEpoch = -2
	// The member types of ConsumerGroupDescribe (KIP-1099).
	classicMemberType  = 0
	consumerMemberType = 1
)

// consumerGroupHeartbeat handles ConsumerGroupHeartbeat v0-v1 (KIP-848, KIP-1082). The handler is stateless, because
// the coordinator stores every field that a member has sent.
//
// Deviations from Apache Kafka:
//   - Every response contains the assignment.
//   - A join request may omit fields.
//   - A group that does not exist is reported as UNKNOWN_MEMBER_ID, which makes clients rejoin.
func (c *requestContext) consumerGroupHeartbeat(ctx context.Context, r *kmsg.ConsumerGroupHeartbeatRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	if a := r.ServerAssignor; a != nil && *a != group.UniformAssignor && *a != group.RangeAssignor {
		res.ErrorCode = codeUnsupportedAssignor
		res.ErrorMessage = new(fmt.Sprintf("unsupported assignor %.64q: must be %s or %s", *a, group.UniformAssignor, group.RangeAssignor))
		return res, nil
	}
	if err := c.consumerHeartbeat(ctx, r, res); err != nil {
		res.ErrorCode, res.ErrorMessage = consumerHeartbeatCode(err), c.message(ctx, err)
	}
	return res, nil
}

// consumerHeartbeat applies a heartbeat to the group and, on success, fills in res.
func (c *requestContext) consumerHeartbeat(ctx context.Context, r *kmsg.ConsumerGroupHeartbeatRequest, res *kmsg.ConsumerGroupHeartbeatResponse) error {
	g, err := c.localGroup(ctx, access.Read, r.Group)
	memberID := r.MemberID
	switch {
	case err != nil:
		return err
	case r.MemberEpoch < staticLeaveEpoch:
		return reason.Invalid("member_epoch", "got %d; must be at least %d", r.MemberEpoch, staticLeaveEpoch)
	case memberID == "" && r.MemberEpoch != 0:
		return reason.Invalid("member_id", "must be set if the member epoch is %d", r.MemberEpoch)
	case memberID == "":
		memberID = uuid.NewString()
	case r.MemberEpoch == leaveEpoch, r.MemberEpoch == staticLeaveEpoch:
		if err := g.LeaveConsumer(ctx, classic.MemberRef{MemberID: memberID, InstanceID: stringOrEmpty(r.InstanceID)}, r.MemberEpoch == staticLeaveEpoch); err != nil {
			return err
		}
		res.MemberID, res.MemberEpoch = &memberID, r.MemberEpoch
		return nil
	}
	var owned []broker.OwnedPartitions
	if r.Topics != nil {
		owned = make([]broker.OwnedPartitions, len(r.Topics))
		for i, t := range r.Topics {
			owned[i] = broker.OwnedPartitions{TopicUUID: t.TopicID, Partitions: t.Partitions}
		}
	}
	timeouts := c.broker.ConsumerTimeouts(r.Group)
	a, err := g.ConsumerHeartbeat(ctx, &group.ConsumerHeartbeat{
		MemberID: memberID, ClientID: c.clientID, ClientHost: c.host, Epoch: r.MemberEpoch,
		SessionTimeoutMs: int32(timeouts.Session.Milliseconds()), RebalanceTimeoutMs: r.RebalanceTimeoutMillis,
		InstanceID: r.InstanceID, Rack: r.RackID, Assignor: r.ServerAssignor, Pattern: r.SubscribedTopicRegex, Names: r.SubscribedTopicNames,
	}, owned)
	if err != nil {
		return err
	}
	res.MemberID, res.MemberEpoch, res.HeartbeatIntervalMillis = &memberID, a.Epoch, int32(cmp.Or(timeouts.Heartbeat, a.Interval).Milliseconds())
	res.Assignment = c.heartbeatAssignment(a.Assigned)
	return nil
}

// heartbeatAssignment converts assigned partitions to the response format, which identifies topics by id.
func (c *requestContext) heartbeatAssignment(assigned []broker.TopicPartitions) *kmsg.ConsumerGroupHeartbeatResponseAssignment {
	out := &kmsg.ConsumerGroupHeartbeatResponseAssignment{}
	view := c.broker.View()
	for _, tp := range assigned {
		if t, ok := view.Topic(tp.Topic); ok {
			out.Topics = append(out.Topics, kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: t.UUID, Partitions: tp.Partitions})
		}
	}
	return out
}

// consumerGroupDescribe handles ConsumerGroupDescribe v0-v1 (KIP-848, KIP-1099). A classic group is reported as not
// found.
//
// Kafka rejects the request if the caller may not describe one of the group's topics. This handler omits that topic
// instead.
func (c *requestContext) consumerGroupDescribe(ctx context.Context, r *kmsg.ConsumerGroupDescribeRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrConsumerGroupDescribeResponse()
	for _, name := range r.Groups {
		out := kmsg.NewConsumerGroupDescribeResponseGroup()
		out.Group = name
		found, err := c.consumerGroup(ctx, name)
		if out.ErrorCode, out.ErrorMessage = groupCode(err), c.message(ctx, err); err == nil {
			c.describeConsumerGroup(&out, new(c.admin.FilterTopics(ctx, found)))
			if r.IncludeAuthorizedOperations {
				out.AuthorizedOperations = c.authorizedOperations(ctx, access.Group(name))
			}
		}
		res.Groups = append(res.Groups, out)
	}
	return res, nil
}

// consumerGroup returns the state of a group that uses the consumer protocol. It fails for a classic group.
func (c *requestContext) consumerGroup(ctx context.Context, name string) (found group.NamedState, err error) {
	g, err := c.localGroup(ctx, access.Describe, name)
	if err != nil {
		return found, err
	}
	if found, err = g.State(ctx); err == nil && !usesConsumerProtocol(&found.State) {
		err = reason.New(reason.GroupNotFound, "group %q uses the classic protocol, not the consumer protocol", name)
	}
	return found, err
}

func (c *requestContext) describeConsumerGroup(out *kmsg.ConsumerGroupDescribeResponseGroup, g *group.NamedState) {
	out.Epoch, out.AssignmentEpoch, out.State, out.AssignorName = g.Epoch, g.Epoch, groupStateName(&g.State), g.Assignor()
	for i := range g.Members {
		member := &g.Members[i]
		m := kmsg.NewConsumerGroupDescribeResponseGroupMember()
		m.MemberID, m.InstanceID, m.MemberEpoch, m.MemberType = member.Spec.MemberID, stringOrNull(member.Spec.InstanceID), member.Epoch, consumerMemberType
		if member.Spec.IsClassic() {
			m.MemberType = classicMemberType
		}
		if member.Away {
			m.MemberEpoch = staticLeaveEpoch
		}
		m.ClientID, m.ClientHost, m.RackID = member.Spec.ClientID, "/"+member.Spec.ClientHost, stringOrNull(member.Spec.Rack)
		m.SubscribedTopics, m.SubscribedTopicRegex = member.Spec.SubscribedNames(), &member.Spec.Pattern
		m.Assignment, m.TargetAssignment = c.topicPartitions(member.Assigned), c.topicPartitions(member.Target)
		out.Members = append(out.Members, m)
	}
}

func (c *requestContext) topicPartitions(ids []uint64) (out kmsg.Assignment) {
	view := c.broker.View()
	for _, tp := range c.broker.TopicPartitions(ids) {
		if t, ok := view.Topic(tp.Topic); ok {
			out.TopicPartitions = append(out.TopicPartitions, kmsg.AssignmentTopicPartition{TopicID: t.UUID, Topic: tp.Topic, Partitions: tp.Partitions})
		}
	}
	return out
}
