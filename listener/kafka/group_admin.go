package kafka

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// Kafka's names for the two group protocols, which it also uses as group types. The protocol type of classic consumers
// is "consumer" too.
const (
	classicProtocol  = "classic"
	consumerProtocol = "consumer"
)

// deadState is the state of a group that does not exist.
const deadState = "Dead"

// describeGroups handles DescribeGroups v0-v6 (KIP-345, KIP-430, KIP-1043).
//
// Kafka reports a group that uses the consumer protocol as Dead. This handler describes it as a classic group instead,
// so that tools that predate KIP-848 can see its members.
func (c *requestContext) describeGroups(ctx context.Context, r *kmsg.DescribeGroupsRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrDescribeGroupsResponse()
	for _, name := range r.Groups {
		out := kmsg.NewDescribeGroupsResponseGroup()
		out.Group = name
		err := c.describeGroup(ctx, &out)
		if r.Version >= 6 && out.State == deadState {
			err = group.ErrNoGroup
		}
		out.ErrorMessage = c.message(ctx, err)
		if out.ErrorCode = groupCode(err); err == nil && r.IncludeAuthorizedOperations {
			out.AuthorizedOperations = c.authorizedOperations(ctx, access.Group(name))
		}
		res.Groups = append(res.Groups, out)
	}
	return res, nil
}

func (c *requestContext) describeGroup(ctx context.Context, out *kmsg.DescribeGroupsResponseGroup) error {
	g, err := c.broker.LocalGroup(ctx, access.Describe, out.Group)
	if err != nil {
		return err
	}
	classicGroup, err := g.Classic()
	if err != nil {
		return err
	}
	if len(classicGroup.Members) > 0 {
		describeClassic(out, &classicGroup)
		return nil
	}
	found, err := g.State(ctx)
	switch {
	case errors.Is(err, group.ErrNoGroup):
		out.State = deadState
	case err != nil:
		return err
	case len(found.Members) > 0:
		c.describeAsClassic(out, new(c.admin.FilterTopics(ctx, found)))
	default:
		out.State, out.ProtocolType = "Empty", protocolTypeOf(&found.State)
	}
	return nil
}

// describeClassic describes a classic group. During a rebalance it omits the protocol, subscriptions and assignments,
// because they are out of date.
func describeClassic(out *kmsg.DescribeGroupsResponseGroup, g *classic.Description) {
	out.State, out.ProtocolType = g.Phase, g.ProtocolType
	for i := range g.Members {
		m := &g.Members[i]
		d := kmsg.NewDescribeGroupsResponseGroupMember()
		d.MemberID, d.InstanceID, d.ClientID, d.ClientHost = m.ID, stringOrNull(m.InstanceID), m.ClientID, m.ClientHost
		if !g.Rebalancing() {
			out.Protocol, d.ProtocolMetadata, d.MemberAssignment = g.Protocol, m.Subscription(g.Protocol), m.Assignment
		}
		out.Members = append(out.Members, d)
	}
}

// describeAsClassic describes a group that uses the consumer protocol, encoding its subscriptions and assignments as
// classic consumers do.
func (c *requestContext) describeAsClassic(out *kmsg.DescribeGroupsResponseGroup, g *group.NamedState) {
	out.State, out.ProtocolType, out.Protocol = "Stable", consumerProtocol, g.Assignor()
	for i := range g.Members {
		m := &g.Members[i]
		d := kmsg.NewDescribeGroupsResponseGroupMember()
		d.MemberID, d.InstanceID, d.ClientID, d.ClientHost = m.Spec.MemberID, stringOrNull(m.Spec.InstanceID), m.Spec.ClientID, "/"+m.Spec.ClientHost
		// The user data is empty instead of null, which @platformatic/kafka cannot decode.
		subscription := kmsg.ConsumerMemberMetadata{UserData: []byte{}}
		for _, topic := range m.Spec.Topics {
			if topic != group.NoTopic && len(topic) <= group.MaxKafkaNameBytes {
				subscription.Topics = append(subscription.Topics, topic)
			}
		}
		assignment := kmsg.ConsumerMemberAssignment{UserData: []byte{}}
		for _, tp := range c.broker.TopicPartitions(m.Assigned) {
			assignment.Topics = append(assignment.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: tp.Topic, Partitions: tp.Partitions})
		}
		d.ProtocolMetadata, d.MemberAssignment = subscription.AppendTo(nil), assignment.AppendTo(nil)
		out.Members = append(out.Members, d)
	}
}

// usesConsumerProtocol reports whether the group's most recent members used the consumer protocol. As in Kafka, a group
// that only has offsets counts as classic.
func usesConsumerProtocol(g *group.State) bool { return g.Epoch > 0 && g.Classic == nil }

func protocolTypeOf(g *group.State) string {
	switch {
	case usesConsumerProtocol(g):
		return consumerProtocol
	case g.Classic != nil:
		return g.Classic.ProtocolType
	default:
		return ""
	}
}

// groupStateName returns Kafka's name for the stored state of a group.
func groupStateName(g *group.State) string {
	switch {
	case len(g.Members) == 0 && (g.Classic == nil || len(g.Classic.Members) == 0):
		return "Empty"
	case g.Reconciling:
		return "Reconciling"
	default:
		return "Stable"
	}
}

// listGroups handles ListGroups v0-v5 (KIP-518, KIP-848, KIP-932). It returns the groups that this node coordinates;
// clients query every node.
//
// Unlike in Kafka, permission to describe the cluster does not reveal all groups.
func (c *requestContext) listGroups(ctx context.Context, r *kmsg.ListGroupsRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrListGroupsResponse()
	groups, err := c.broker.LocalGroups(ctx)
	for i := range groups {
		if g := listedGroup(&groups[i]); passesFilter(r.StatesFilter, g.GroupState) && passesFilter(r.TypesFilter, g.GroupType) {
			res.Groups = append(res.Groups, g)
		}
	}
	if err == nil && passesFilter(r.TypesFilter, shareProtocol) {
		err = c.listShareGroups(ctx, r, res)
	}
	res.ErrorCode = listGroupsCode(err)
	return res, nil
}

func listedGroup(g *broker.ListedGroup) kmsg.ListGroupsResponseGroup {
	out := kmsg.NewListGroupsResponseGroup()
	out.Group, out.GroupState, out.ProtocolType, out.GroupType = g.Name, groupStateName(&g.State), protocolTypeOf(&g.State), classicProtocol
	switch {
	case g.Rebalance != nil:
		out.GroupState, out.ProtocolType = g.Rebalance.Phase, g.Rebalance.ProtocolType
	case usesConsumerProtocol(&g.State):
		out.GroupType = consumerProtocol
	}
	return out
}

// passesFilter reports whether value is in filter, ignoring case and surrounding whitespace. An empty filter matches
// everything.
func passesFilter(filter []string, value string) bool {
	return len(filter) == 0 || slices.ContainsFunc(filter, func(x string) bool { return strings.EqualFold(strings.TrimSpace(x), value) })
}

// deleteGroups handles DeleteGroups v0-v2 (KIP-229).
//
// Unlike in Kafka, any node accepts the request.
func (c *requestContext) deleteGroups(ctx context.Context, r *kmsg.DeleteGroupsRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrDeleteGroupsResponse()
	seen := make(map[string]bool)
	for _, name := range r.Groups {
		if seen[name] { // Kafka returns one result for each group, and every deletion takes an entry in the log.
			continue
		}
		seen[name] = true
		out := kmsg.NewDeleteGroupsResponseGroup()
		err := c.deleteGroup(ctx, name)
		out.Group, out.ErrorCode, out.ErrorMessage = name, groupCode(err), c.message(ctx, err)
		res.Groups = append(res.Groups, out)
	}
	return res, nil
}

func (c *requestContext) deleteGroup(ctx context.Context, name string) error {
	if g, err := c.broker.LocalGroup(ctx, access.Delete, name); codeOf(err) == codeGroupAuthorization {
		return err
	} else if err == nil {
		// Static members do not send LeaveGroup, so clients wait for exactly the session timeout and then delete the
		// group. Expire the sessions now instead of at the next periodic check.
		if err := g.ExpireSessions(ctx); err != nil {
			return err
		}
		// The members of a classic group are not in the Raft log until their rebalance completes, so check the
		// in-memory state too.
		if classicGroup, err := g.Classic(); err == nil && len(classicGroup.Members) > 0 {
			return group.ErrNotEmpty
		}
	}
	_, err := c.admin.DeleteGroup(ctx, &streamhousev1.DeleteGroupRequest{Group: name})
	if isWrongGroupType(err) {
		return c.admin.DeleteShareGroup(ctx, name)
	}
	if groupCode(err) == codeInvalidGroup { // a group with an invalid name cannot exist
		return group.ErrNoGroup
	}
	return err
}
