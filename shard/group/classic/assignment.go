package classic

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ConsumerType is the protocol type of consumers, as opposed to that of Kafka Connect's workers, for example.
const ConsumerType = "consumer"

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
func (s *State) HasConsumers() bool { return s.ProtocolType == ConsumerType }

// Topics returns the sorted topics that a member subscribes to, or nil if the members are not consumers. It ignores the
// rest of the subscription, which changes with each generation.
func (s *State) Topics(m *Member) []string {
	if !s.HasConsumers() {
		return nil
	}
	subscription, _ := ParseSubscription(m.Subscription(s.Protocol))
	return subscription.Topics
}

// SubscriptionsKnown reports whether Topics is reliable for all members: they are consumers, and their subscriptions
// can be decoded.
func (s *State) SubscriptionsKnown() bool {
	return !slices.ContainsFunc(s.Members, func(m Member) bool {
		_, ok := ParseSubscription(m.Subscription(s.Protocol))
		return !s.HasConsumers() || !ok
	})
}

// Subscription is what a consumer sends as the metadata of a protocol.
type Subscription struct {
	// Topics is sorted.
	Topics []string
	// Owned lists the partitions that a cooperative member keeps while it rejoins.
	Owned []TopicPartitions
	Rack  string

	version int16
}

// ParseSubscription decodes a consumer's metadata. The bytes after the topics may be malformed, because some clients
// state a version whose fields they do not send.
func ParseSubscription(metadata []byte) (s Subscription, ok bool) {
	var decoded kmsg.ConsumerMemberMetadata
	err := decoded.ReadFrom(metadata)
	slices.Sort(decoded.Topics)
	s.Topics, s.version = decoded.Topics, decoded.Version
	for _, t := range decoded.OwnedPartitions {
		s.Owned = append(s.Owned, TopicPartitions(t))
	}
	if decoded.Rack != nil {
		s.Rack = *decoded.Rack
	}
	return s, err == nil || len(s.Topics) > 0
}

// EncodeAssignment encodes partitions as a group leader would, in the version of the subscription of the member that
// receives them.
func EncodeAssignment(partitions []TopicPartitions, metadata []byte) []byte {
	const latestVersion = 3
	subscription, _ := ParseSubscription(metadata)
	// The user data is null, as in Kafka. sarama would keep an empty value, which its sticky assignor cannot decode.
	assignment := kmsg.ConsumerMemberAssignment{Version: min(max(subscription.version, 0), latestVersion)}
	for _, tp := range partitions {
		assignment.Topics = append(assignment.Topics, kmsg.ConsumerMemberAssignmentTopic(tp))
	}
	return assignment.AppendTo(nil)
}
