package kafka

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group/sharemembers"
)

// shareProtocol is both the group type and the protocol type of a share group.
const shareProtocol = "share"

// shareGroupHeartbeat handles ShareGroupHeartbeat v1 (KIP-932).
//
// Deviations from Apache Kafka:
//   - The response to a join already has the assignment.
//   - The member needs Read on its topics, not only Describe, because a subscription fixes the group's start offsets.
//   - An unknown member may leave, and is adopted if it lists its topics. Otherwise it gets UNKNOWN_MEMBER_ID, even if the
//     group does not exist.
func (c *requestContext) shareGroupHeartbeat(ctx context.Context, r *kmsg.ShareGroupHeartbeatRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrShareGroupHeartbeatResponse()
	if r.RackID != nil && strings.TrimSpace(*r.RackID) == "" {
		res.ErrorCode, res.ErrorMessage = codeInvalidRequest, c.message(ctx, reason.Invalid("rack_id", "must be null or not empty"))
		return res, nil
	}
	m, interval, err := c.admin.QueueService().Heartbeat(ctx, r.GroupID, &sharemembers.Member{
		ID: r.MemberID, Epoch: r.MemberEpoch, ClientID: c.clientID, ClientHost: c.host, Rack: stringOrEmpty(r.RackID), Topics: r.SubscribedTopicNames,
	})
	if err != nil {
		res.ErrorCode, res.ErrorMessage = consumerHeartbeatCode(err), c.message(ctx, err)
		return res, nil
	}
	res.MemberID, res.MemberEpoch, res.HeartbeatIntervalMillis = &m.ID, m.Epoch, int32(interval.Milliseconds())
	if m.Epoch != leaveEpoch && (m.Epoch != r.MemberEpoch || r.SubscribedTopicNames != nil) {
		res.Assignment = &kmsg.ShareGroupHeartbeatResponseAssignment{}
		for _, a := range m.Assigned {
			res.Assignment.TopicPartitions = append(res.Assignment.TopicPartitions,
				kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{TopicID: a.TopicUUID, Partitions: a.Partitions})
		}
	}
	return res, nil
}

// shareGroupDescribe handles ShareGroupDescribe v1 (KIP-932).
//
// Kafka rejects the request if the caller may not describe one of the group's topics. This handler omits that topic
// instead.
func (c *requestContext) shareGroupDescribe(ctx context.Context, r *kmsg.ShareGroupDescribeRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrShareGroupDescribeResponse()
	queues := c.admin.QueueService()
	for _, name := range r.GroupIDs {
		out := kmsg.NewShareGroupDescribeResponseGroup()
		d, err := queues.LocalMembers(ctx, name)
		if out.GroupID, out.ErrorCode, out.ErrorMessage = name, groupCode(err), c.message(ctx, err); err == nil {
			out.GroupState, out.GroupEpoch, out.AssignmentEpoch, out.Assignor = shareStateName(len(d.Members)), d.Epoch, d.Epoch, "simple"
			if queues.Config(name).AssignAll {
				out.Assignor = "all"
			}
			for i := range d.Members {
				out.Members = append(out.Members, describeShareMember(&d.Members[i]))
			}
			if r.IncludeAuthorizedOperations {
				out.AuthorizedOperations = c.authorizedOperations(ctx, access.Group(name))
			}
		}
		res.Groups = append(res.Groups, out)
	}
	return res, nil
}

func describeShareMember(m *sharemembers.Member) kmsg.ShareGroupDescribeResponseGroupMember {
	out := kmsg.ShareGroupDescribeResponseGroupMember{
		MemberID: m.ID, MemberEpoch: m.Epoch, RackID: stringOrNull(m.Rack), ClientID: m.ClientID, ClientHost: "/" + m.ClientHost,
		SubscribedTopicNames: m.Topics,
	}
	for _, a := range m.Assigned {
		out.Assignment.TopicPartitions = append(out.Assignment.TopicPartitions,
			kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{TopicID: a.TopicUUID, Topic: a.Topic, Partitions: a.Partitions})
	}
	return out
}

func shareStateName(members int) string {
	if members == 0 {
		return "Empty"
	}
	return "Stable"
}

// listShareGroups adds the share groups to a response that has the consumer groups. Clients keep one entry for each name,
// so a share group must not replace a consumer group.
func (c *requestContext) listShareGroups(ctx context.Context, r *kmsg.ListGroupsRequest, res *kmsg.ListGroupsResponse) error {
	queues, err := c.admin.QueueService().LocalQueues(ctx, len(r.TypesFilter) > 0)
	listed := make(map[string]bool, len(res.Groups))
	for i := range res.Groups {
		listed[res.Groups[i].Group] = true
	}
	for _, q := range queues {
		if state := shareStateName(q.Members); !listed[q.Name] && passesFilter(r.StatesFilter, state) {
			res.Groups = append(res.Groups, kmsg.ListGroupsResponseGroup{Group: q.Name, GroupState: state, ProtocolType: shareProtocol, GroupType: shareProtocol})
		}
	}
	return err
}
