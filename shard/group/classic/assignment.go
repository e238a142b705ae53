package classic

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TopicPartitions lists partitions of one topic.
type TopicPartitions struct {
	Topic      string
	Partitions []int32
}

// Assigned decodes the member's assignment, assuming that the member is a consumer. It returns nil if the assignment
// cannot be decoded.
func (m *Member) Assigned() []TopicPartitions {
	var assignment kmsg.ConsumerMemberAssignment
	_ = assignment.ReadFrom(m.Assignment) // only the topics matter; the bytes after them may be malformed
	var out []TopicPartitions
	for _, t := range assignment.Topics {
		out = append(out, TopicPartitions(t))
	}
	return out
}

// HasConsumers reports whether the members are consumers, whose subscriptions can be read.
func (s *State) HasConsumers() bool { return s.ProtocolType == "consumer" }

// Topics returns the sorted topics that a member subscribes to, or nil if the members are not consumers. It ignores the
// rest of the subscription, which changes with each generation.
func (s *State) Topics(m *Member) []string {
	if !s.HasConsumers() {
		return nil
	}
	var subscription kmsg.ConsumerMemberMetadata
	_ = subscription.ReadFrom(m.Subscription(s.Protocol)) // only the topics matter; the bytes after them may be malformed
	slices.Sort(subscription.Topics)
	return subscription.Topics
}

// SubscriptionsKnown reports whether Topics is reliable for all members: they are consumers, and their subscriptions
// can be decoded.
func (s *State) SubscriptionsKnown() bool {
	return !slices.ContainsFunc(s.Members, func(m Member) bool {
		var subscription kmsg.ConsumerMemberMetadata
		return !s.HasConsumers() || subscription.ReadFrom(m.Subscription(s.Protocol)) != nil && len(subscription.Topics) == 0
	})
}
