package kafka

import (
	"context"
	"regexp"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/group"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// This file has the groups whose partitions the cluster assigns: KIP-848, and the protocol of StreamHouse's own clients. Both kinds of
// clients can be members of one group.

const (
	// consumerSessionMs is the session of such a member, which clients do not choose.
	consumerSessionMs = 45_000
	defaultRebalance  = 5 * time.Minute
	// Epochs that leave: for good, and for a moment.
	leaveEpoch = -1
	awayEpoch  = -2
)

// assignors are the names that clients may ask for. There is one way to assign, which moves as little as possible.
var assignors = []string{"uniform", "range"}

// consumer is a member as its connection knows it: requests leave out the parts that have not changed.
type consumer struct {
	spec  group.Spec
	epoch int32
	// sequence is that of the last heartbeat. It grows although the clock of this node may be behind that of the last coordinator.
	sequence int64
	names    []string       // of topics
	regex    *regexp.Regexp // of more topics; may be nil
}

// topics returns the names that there are now. A pattern finds only topics that the member may read.
func (m *consumer) topics(view *fsm.View, mayRead func(topic string) bool) []string {
	names := slices.Clone(m.names)
	for t := range view.Topics() {
		if m.regex != nil && m.regex.MatchString(t.Name) && !slices.Contains(names, t.Name) && mayRead(t.Name) {
			names = append(names, t.Name)
		}
	}
	if len(names) == 0 {
		return []string{broker.NoTopic}
	}
	return names
}

// consumerGroupHeartbeat takes a member into a group, keeps it there, or removes it.
func (c *call) consumerGroupHeartbeat(ctx context.Context, r *kmsg.ConsumerGroupHeartbeatRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	res.MemberEpoch = r.MemberEpoch
	fail := func(err error) (kmsg.Response, error) {
		res.ErrorCode, res.ErrorMessage = groupCode(err), c.message(ctx, err)
		return res, nil
	}
	if r.ServerAssignor != nil && !slices.Contains(assignors, *r.ServerAssignor) {
		res.ErrorCode, res.ErrorMessage = codeUnsupportedAssignor, textOrNull("there are uniform and range")
		return res, nil
	}
	g, err := c.broker.GroupLedHere(ctx, access.Read, r.Group)
	if err != nil {
		return fail(err)
	}
	if r.MemberID == "" && r.MemberEpoch == 0 {
		r.MemberID = uuid.NewString()
	}
	key := [2]string{r.Group, r.MemberID}
	m := c.consumers[key]
	if m == nil {
		if m, err = c.findConsumer(g, r); err != nil {
			return fail(err)
		}
		c.consumers[key] = m
	}
	res.MemberID = &r.MemberID
	if r.MemberEpoch < 0 {
		delete(c.consumers, key)
		return fail(c.broker.LeaveGroup(ctx, r.Group, group.Leave{MemberID: r.MemberID, Epoch: m.epoch, Away: r.MemberEpoch == awayEpoch}))
	}
	if err := m.update(r); err != nil {
		res.ErrorCode, res.ErrorMessage = codeInvalidRegex, textOrNull(err.Error())
		return res, nil
	}
	m.spec.Topics = m.topics(c.broker.View(), func(topic string) bool { return c.auth.Allows(ctx, access.Read, access.Topic(topic)) })
	owned, err := c.owned(g, r)
	if err != nil {
		return fail(err)
	}
	m.sequence = max(time.Now().UnixMicro(), m.sequence+1)
	a, err := c.broker.Heartbeat(ctx, &broker.Heartbeat{Group: r.Group, Member: m.spec, Epoch: r.MemberEpoch, Sequence: m.sequence, Owned: owned})
	if err != nil {
		delete(c.consumers, key)
		return fail(err)
	}
	m.epoch = a.Epoch
	res.MemberEpoch, res.HeartbeatIntervalMillis = a.Epoch, int32(a.Interval.Milliseconds())
	res.Assignment = c.assignment(a.Assigned)
	return res, nil
}

// findConsumer returns a new member, or one whose connection is new, as the group knows it.
func (c *call) findConsumer(g *broker.LedGroup, r *kmsg.ConsumerGroupHeartbeatRequest) (*consumer, error) {
	m := &consumer{spec: group.Spec{
		MemberID: r.MemberID, ClientID: c.clientID, ClientHost: c.host, SessionTimeoutMs: consumerSessionMs,
		RebalanceTimeoutMs: int32(defaultRebalance.Milliseconds()),
	}}
	known, err := g.Member(r.MemberID)
	if err == nil {
		m.sequence = known.Sequence
	}
	if r.MemberEpoch == 0 {
		return m, nil
	}
	if err != nil {
		return nil, err
	}
	m.names, m.spec, m.epoch = known.Spec.Topics, known.Spec, known.Epoch
	return m, nil
}

// update takes the parts of a request that are there.
func (m *consumer) update(r *kmsg.ConsumerGroupHeartbeatRequest) error {
	if r.SubscribedTopicNames != nil {
		m.names = r.SubscribedTopicNames
	}
	if pattern := r.SubscribedTopicRegex; pattern != nil {
		m.regex = nil
		if *pattern != "" {
			var err error
			if m.regex, err = regexp.Compile("^(?:" + *pattern + ")$"); err != nil {
				return err
			}
		}
	}
	if r.InstanceID != nil {
		m.spec.InstanceID = *r.InstanceID
	}
	if r.RebalanceTimeoutMillis > 0 {
		m.spec.RebalanceTimeoutMs = r.RebalanceTimeoutMillis
	}
	return nil
}

// owned returns the partitions that a member has: those that it lists, or else all that it was given.
func (c *call) owned(g *broker.LedGroup, r *kmsg.ConsumerGroupHeartbeatRequest) ([]broker.TopicPartitions, error) {
	if r.Topics == nil && r.MemberEpoch > 0 {
		known, err := g.Member(r.MemberID)
		if err != nil {
			return nil, err
		}
		return c.broker.TopicPartitions(slices.Concat(known.Assigned, known.Revoking)), nil
	}
	var owned []broker.TopicPartitions
	view := c.broker.View()
	for _, t := range r.Topics {
		if topic, ok := view.TopicByUUID(t.TopicID); ok {
			owned = append(owned, broker.TopicPartitions{Topic: topic.Name, Partitions: t.Partitions})
		}
	}
	return owned, nil
}

// assignment names partitions by the ids of their topics.
func (c *call) assignment(assigned []broker.TopicPartitions) *kmsg.ConsumerGroupHeartbeatResponseAssignment {
	out := &kmsg.ConsumerGroupHeartbeatResponseAssignment{}
	view := c.broker.View()
	for _, tp := range assigned {
		if t, ok := view.Topic(tp.Topic); ok {
			out.Topics = append(out.Topics, kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: t.UUID, Partitions: tp.Partitions})
		}
	}
	return out
}

// consumerGroupDescribe describes these groups; others are not found.
func (c *call) consumerGroupDescribe(ctx context.Context, r *kmsg.ConsumerGroupDescribeRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrConsumerGroupDescribeResponse()
	for _, name := range r.Groups {
		out := kmsg.NewConsumerGroupDescribeResponseGroup()
		out.Group, out.State, out.AssignorName = name, "Dead", assignors[0]
		g, err := c.broker.GroupLedHere(ctx, access.Describe, name)
		var found group.Named
		if err == nil {
			found, err = g.State(ctx)
		}
		if err == nil && (found.Classic != nil || found.Epoch == 0) {
			err = group.ErrNoGroup
		}
		if out.ErrorCode, out.ErrorMessage = groupCode(err), c.message(ctx, err); err == nil {
			c.describeConsumers(&out, new(c.broker.Visible(ctx, found)))
		}
		res.Groups = append(res.Groups, out)
	}
	return res, nil
}

func (c *call) describeConsumers(out *kmsg.ConsumerGroupDescribeResponseGroup, g *group.Named) {
	out.Epoch, out.AssignmentEpoch, out.State = g.Epoch, g.Epoch, "Stable"
	switch {
	case len(g.Members) == 0:
		out.State = "Empty"
	case g.Moving:
		out.State = "Reconciling"
	}
	for i := range g.Members {
		known := &g.Members[i]
		m := kmsg.NewConsumerGroupDescribeResponseGroupMember()
		m.MemberID, m.InstanceID, m.MemberEpoch = known.Spec.MemberID, textOrNull(known.Spec.InstanceID), known.Epoch
		m.ClientID, m.ClientHost, m.SubscribedTopics = known.Spec.ClientID, known.Spec.ClientHost, known.Spec.Topics
		m.Assignment, m.TargetAssignment = c.topicPartitions(known.Assigned), c.topicPartitions(known.Target)
		out.Members = append(out.Members, m)
	}
}

func (c *call) topicPartitions(ids []uint64) (out kmsg.Assignment) {
	view := c.broker.View()
	for _, tp := range c.broker.TopicPartitions(ids) {
		if t, ok := view.Topic(tp.Topic); ok {
			out.TopicPartitions = append(out.TopicPartitions, kmsg.AssignmentTopicPartition{TopicID: t.UUID, Topic: tp.Topic, Partitions: tp.Partitions})
		}
	}
	return out
}
