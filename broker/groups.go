package broker

import (
	"context"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
)

const (
	maxGroupTopics          = 1000
	maxClientIDBytes        = 249
	defaultSessionTimeout   = 30 * time.Second
	defaultRebalanceTimeout = 5 * time.Minute
	minRebalanceTimeout     = time.Second
	maxRebalanceTimeout     = 24 * time.Hour
	// rebalanceInterval is the heartbeat interval of a member that is waiting for partitions or must revoke partitions.
	rebalanceInterval = 250 * time.Millisecond
)

// Heartbeat is a request that keeps a member in a consumer group. A member joins by sending epoch 0. Timeouts of 0 in
// Member select the defaults.
type Heartbeat struct {
	Group    string
	Member   group.Spec
	Epoch    int32
	Sequence int64
	// Owned lists the partitions that the member currently consumes.
	Owned []TopicPartitions
}

// Assignment is the response to a Heartbeat.
type Assignment struct {
	Epoch int32
	// Interval is the time until the member should send its next heartbeat.
	Interval time.Duration
	// Assigned lists the partitions that the member may consume. It must revoke any others that it owns.
	Assigned []TopicPartitions
}

// Heartbeat adds a member to a consumer group or extends its session, and returns its assignment.
func (b *Broker) Heartbeat(ctx context.Context, h *Heartbeat) (*Assignment, error) {
	if err := checkHeartbeat(h); err != nil {
		return nil, err
	}
	if err := b.auth.Authorize(ctx, access.Read, access.Group(h.Group)); err != nil {
		return nil, err
	}
	for _, topic := range h.Member.Topics {
		if topic == group.NoTopic {
			continue
		}
		if err := b.auth.Authorize(ctx, access.Read, access.Topic(topic)); err != nil {
			return nil, err
		}
	}
	owned, err := b.partitionIDs(ctx, h.Owned)
	if err != nil {
		return nil, err
	}
	result, err := b.RunGroupCommand(ctx, group.Command{Group: h.Group, Heartbeat: &group.Heartbeat{
		Spec: h.Member, Sequence: h.Sequence, Epoch: h.Epoch, Owned: owned,
	}})
	if err != nil {
		return nil, err
	}
	return b.newAssignment(ctx, result, h.Member.SessionTimeoutMs)
}

// newAssignment builds the response to a heartbeat, including the interval until the next one.
func (b *Broker) newAssignment(ctx context.Context, result group.Result, sessionTimeoutMs int32) (a *Assignment, err error) {
	a = &Assignment{
		Epoch: result.Epoch, Interval: groupconfig.DefaultHeartbeat(time.Duration(sessionTimeoutMs) * time.Millisecond),
	}
	if result.Waiting {
		a.Interval = min(a.Interval, rebalanceInterval)
	}
	a.Assigned, err = b.resolveAssignment(ctx, result.Assigned)
	return a, err
}

// checkHeartbeat validates a heartbeat and fills in defaults.
func checkHeartbeat(h *Heartbeat) error {
	m := &h.Member
	if err := checkMember(h.Group, m.MemberID, h.Epoch); err != nil {
		return err
	}
	if m.InstanceID != "" {
		if err := group.ValidateName(m.InstanceID); err != nil {
			return reason.Invalid("instance_id", "%s", err)
		}
	}
	if n := len(m.ClientID); n > maxClientIDBytes {
		return reason.Invalid("client_id", "got %d bytes; the limit is %d", n, maxClientIDBytes)
	}
	if h.Sequence <= 0 {
		return reason.Invalid("sequence", "got %d; must be positive", h.Sequence)
	}
	var err error
	if m.Topics, err = normalizeSubscription(m.Topics); err != nil {
		return err
	}
	m.SessionTimeoutMs, err = checkTimeout("session_timeout_ms", m.SessionTimeoutMs, defaultSessionTimeout,
		groupconfig.MinSessionTimeout, groupconfig.MaxSessionTimeout)
	if err != nil {
		return err
	}
	m.RebalanceTimeoutMs, err = checkTimeout("rebalance_timeout_ms", m.RebalanceTimeoutMs, defaultRebalanceTimeout, minRebalanceTimeout, maxRebalanceTimeout)
	return err
}

// normalizeSubscription validates the topics that a member subscribes to, and returns them sorted and without duplicates.
func normalizeSubscription(names []string) ([]string, error) {
	topics := slices.Compact(slices.Sorted(slices.Values(names)))
	if n := len(topics); n == 0 || n > maxGroupTopics {
		return nil, reason.Invalid("topics", "got %d topics; must be between 1 and %d", n, maxGroupTopics)
	}
	for _, t := range topics {
		if err := fsm.ValidateName(t); err != nil {
			return nil, reason.Invalid("topics", "%s", err)
		}
	}
	if n := (group.Spec{Topics: topics}).TopicBytes(); n > group.MaxSubscriptionBytes {
		return nil, reason.Invalid("topics", "the topic names total %d bytes; the limit is %d", n, group.MaxSubscriptionBytes)
	}
	return topics, nil
}

func checkMember(groupName, memberID string, epoch int32) error {
	if err := locate.CheckGroupName(groupName); err != nil {
		return err
	}
	if err := group.ValidateName(memberID); err != nil {
		return reason.Invalid("member_id", "%s", err)
	}
	if epoch < 0 {
		return reason.Invalid("member_epoch", "got %d; must not be negative", epoch)
	}
	return nil
}

// checkTimeout validates a timeout in milliseconds, and replaces 0 with the default.
func checkTimeout(field string, ms int32, defaultValue, lowest, highest time.Duration) (int32, error) {
	d := time.Duration(ms) * time.Millisecond
	switch {
	case ms == 0:
		return int32(defaultValue.Milliseconds()), nil
	case d < lowest || d > highest:
		return 0, reason.Invalid(field, "got %s; must be between %s and %s", d, lowest, highest)
	default:
		return ms, nil
	}
}

// LeaveGroup removes a member from its group. It succeeds if the member has already left.
func (b *Broker) LeaveGroup(ctx context.Context, name string, l group.Leave) error {
	if err := b.auth.Authorize(ctx, access.Read, access.Group(name)); err != nil {
		return err
	}
	if err := checkMember(name, l.MemberID, l.Epoch); err != nil {
		return err
	}
	_, err := b.RunGroupCommand(ctx, group.Command{Group: name, Leave: &l})
	if err != nil && reason.Of(err).Reason == reason.UnknownMember {
		return nil
	}
	return err
}

// ConsumerTimeouts returns the configured timeouts for a group's KIP-848 members. It does not block.
func (b *Broker) ConsumerTimeouts(group string) groupconfig.Consumer {
	return groupconfig.ConsumerOf(b.meta.View().GroupConfig(group))
}
