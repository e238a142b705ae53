package group

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pattern"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// This file serves the membership requests of Kafka clients. These clients connect directly to the coordinator, so the
// methods here are never called from another node.

// NoTopic represents an empty subscription below fsm.FeatureLevelKafkaRules. No topic can have this name.
const NoTopic = "."

const (
	// maxKafkaMemberBytes limits Spec.TopicBytes of a Kafka member, because every heartbeat entry in the log repeats
	// the Spec.
	maxKafkaMemberBytes = 4 << 20
	// maxPatternBytes limits the length of a pattern, and thereby the work of compiling and matching it.
	maxPatternBytes = 64 << 10
	// defaultKafkaRebalanceTimeout is the default of max.poll.interval.ms.
	defaultKafkaRebalanceTimeout = 5 * time.Minute
	// These are the limits of releases that predate fsm.FeatureLevelKafkaRules. They apply below that level, because a
	// node on such a release may still become the coordinator.
	legacyClientIDBytes    = 249
	legacyRebalanceTimeout = 24 * time.Hour
)

// ErrInvalidPattern is wrapped by the error for a subscription pattern that does not compile.
var ErrInvalidPattern = reason.Sentinel(reason.InvalidField, "invalid regular expression in the subscription")

// ConsumerHeartbeat is a heartbeat of a Kafka member in the consumer protocol (KIP-848). A nil field means that the
// value has not changed since the member's previous heartbeat.
type ConsumerHeartbeat struct {
	MemberID, ClientID, ClientHost string
	// Epoch is the member's epoch, or 0 to join.
	Epoch            int32
	SessionTimeoutMs int32
	// RebalanceTimeoutMs keeps its previous value if it is zero or negative.
	RebalanceTimeoutMs                  int32
	InstanceID, Rack, Assignor, Pattern *string
	Names                               []string
	// Owned are the ids of the partitions that the member still consumes.
	Owned []uint64
}

// TopicAccess determines which topics the sender of a heartbeat may read.
type TopicAccess struct {
	// Require returns an error if the member may not read a topic that it subscribes to by name.
	Require func(topic string) error
	// Allows reports whether the member may read a topic that matches its pattern.
	Allows func(topic string) bool
}

// consumerCache is the coordinator's non-replicated state for a Kafka member. It is immutable.
type consumerCache struct {
	// spec is the member's complete Spec. Below fsm.FeatureLevelKafkaRules, the log stores only part of it.
	spec Spec
	// matches lists the topics in view that match spec.Pattern, before filtering by permission.
	view    *fsm.View
	matches []string
}

func (c *Coordinator) kafkaRulesEnabled() bool {
	return c.view().FeatureLevel() >= fsm.FeatureLevelKafkaRules
}

// ConsumerHeartbeat applies a Kafka member's heartbeat. It first fills in the omitted fields from the member's stored
// Spec, and matches the pattern against the current topics. It uses no per-connection state.
func (c *Coordinator) ConsumerHeartbeat(ctx context.Context, name string, r *ConsumerHeartbeat, access TopicAccess) (Result, error) {
	if err := c.checkKafkaWrite(name); err != nil {
		return Result{}, err
	}
	key := memberKey{name, r.MemberID}
	stored, err := c.findConsumer(name, r.MemberID, r.InstanceID)
	if err != nil && r.Epoch != 0 {
		if r.InstanceID != nil && c.heldByClassic(name, *r.InstanceID) {
			return Result{}, classic.ErrFencedInstance // ErrUnknownMember would make the member rejoin and evict its successor
		}
		return Result{}, err
	}
	sess := c.sessions.get(key)
	h := Heartbeat{Epoch: r.Epoch, Owned: r.Owned}
	previous := stored.Spec
	switch {
	case r.Epoch == 0:
		previous = Spec{RebalanceTimeoutMs: int32(defaultKafkaRebalanceTimeout.Milliseconds())}
	case !previous.Kafka && sess.consumer != nil:
		previous = sess.consumer.spec
	}
	resolved, err := c.resolve(r.merge(previous), sess.consumer, access)
	if err != nil {
		return Result{}, err
	}
	if h.Spec = resolved.spec; !c.kafkaRulesEnabled() {
		h.Spec = h.Spec.toLegacy()
	}
	if h.Owned == nil { // keep partitions that this node's metadata does not include yet
		h.Owned = slices.DeleteFunc(slices.Concat(stored.Assigned, stored.Revoking), c.view().PartitionDeleted)
	}
	if err := c.checkNameBudget(name, nil); err != nil {
		return Result{}, err
	}
	if err := c.Admit(ctx, name); err != nil {
		return Result{}, err
	}
	if h.Sequence, err = c.sessions.touchNext(key, h.Epoch, stored.Sequence, time.Now()); err != nil {
		return Result{}, err
	}
	result, err := c.heartbeat(ctx, name, h)
	if err == nil {
		c.sessions.update(key, func(sess *session) { sess.consumer = resolved })
	}
	return result, err
}

// merge applies the changes of a heartbeat to a member's Spec. It puts the topics that are subscribed by name in Names,
// and leaves Topics for resolve to fill in.
func (r *ConsumerHeartbeat) merge(previous Spec) Spec {
	valueOr := func(field *string, previous string) string {
		if field == nil {
			return previous
		}
		return *field
	}
	s := Spec{
		Kafka: true, MemberID: r.MemberID, ClientID: truncate(r.ClientID, MaxKafkaNameBytes), ClientHost: r.ClientHost,
		SessionTimeoutMs: r.SessionTimeoutMs, RebalanceTimeoutMs: previous.RebalanceTimeoutMs, Names: previous.SubscribedNames(),
		InstanceID: valueOr(r.InstanceID, previous.InstanceID), Assignor: valueOr(r.Assignor, previous.Assignor),
		Pattern: valueOr(r.Pattern, previous.Pattern), Rack: strings.ToValidUTF8(valueOr(r.Rack, previous.Rack), "\uFFFD"),
	}
	if r.RebalanceTimeoutMs > 0 {
		s.RebalanceTimeoutMs = r.RebalanceTimeoutMs
	}
	if r.Names != nil {
		s.Names = normalizeTopics(r.Names)
	}
	return s
}

// normalizeTopics returns the topics of a subscription, sorted and without duplicates. An invalid topic name is kept,
// but never matches a topic.
func normalizeTopics(names []string) []string {
	topics := make([]string, len(names))
	for i, name := range names {
		topics[i] = strings.ToValidUTF8(name, "\uFFFD")
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// resolve validates the result of merge and fills in its Topics. The matches of a pattern are cached until the pattern
// or the cluster's topics change. Permissions are checked on every heartbeat.
func (c *Coordinator) resolve(s Spec, cached *consumerCache, access TopicAccess) (*consumerCache, error) {
	if err := ValidateKafkaName(s.MemberID); err != nil {
		return nil, reason.Invalid("member_id", "%s", err)
	}
	if err := ValidateKafkaName(s.InstanceID); err != nil && s.InstanceID != "" {
		return nil, reason.Invalid("instance_id", "%s", err)
	}
	for _, topic := range s.Names {
		if err := access.Require(topic); err != nil {
			return nil, err
		}
	}
	out := &consumerCache{}
	if s.Pattern == "" {
		s.Topics, s.Names = s.Names, nil
	} else {
		var err error
		out.view = c.view()
		if cached != nil && cached.spec.Pattern == s.Pattern && cached.view.SameTopics(out.view) {
			out.matches = cached.matches
		} else if out.matches, err = matchTopics(out.view, s.Pattern); err != nil {
			return nil, err
		}
		allowed := slices.DeleteFunc(slices.Clone(out.matches), func(topic string) bool { return !access.Allows(topic) })
		s.Topics = slices.Compact(slices.Sorted(slices.Values(append(allowed, s.Names...))))
	}
	if n := s.TopicBytes(); n > maxKafkaMemberBytes {
		return nil, reason.Invalid("subscribed_topic_names", "the subscription has %d bytes, including the matches of its pattern; the limit is %d",
			n, maxKafkaMemberBytes)
	}
	out.spec = s
	return out, nil
}

// matchTopics returns the topics whose entire name matches a pattern in RE2 syntax.
func matchTopics(view *fsm.View, text string) (matches []string, err error) {
	if len(text) > maxPatternBytes {
		return nil, fmt.Errorf("%w: it has %d bytes; the limit is %d", ErrInvalidPattern, len(text), maxPatternBytes)
	}
	if err := pattern.CheckCost(text); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidPattern, err)
	}
	// Wrapping the pattern in anchors would change which patterns are valid: "a)|(b" would compile, and `\Qa` would
	// not.
	re, err := regexp.Compile(text)
	if err != nil {
		return nil, fmt.Errorf("%w: %.500s", ErrInvalidPattern, strings.ToValidUTF8(err.Error(), "\uFFFD"))
	}
	re.Longest()
	for t := range view.Topics() {
		if fsm.IsLetterTopic(t.Name) { // A pattern such as .*orders must not start to match when a queue's job fails.
			continue
		}
		if loc := re.FindStringIndex(t.Name); loc != nil && loc[0] == 0 && loc[1] == len(t.Name) {
			matches = append(matches, t.Name)
		}
	}
	return matches, nil
}

// toLegacy returns a copy of s without the fields and values that older nodes reject.
func (s Spec) toLegacy() Spec {
	topics := slices.DeleteFunc(slices.Clone(s.Topics), func(topic string) bool { return fsm.ValidateName(topic) != nil })
	if len(topics) == 0 {
		topics = []string{NoTopic}
	}
	return Spec{
		MemberID: s.MemberID, InstanceID: s.InstanceID, ClientID: truncate(s.ClientID, legacyClientIDBytes), ClientHost: s.ClientHost, Topics: topics,
		SessionTimeoutMs: s.SessionTimeoutMs, RebalanceTimeoutMs: min(s.RebalanceTimeoutMs, int32(legacyRebalanceTimeout.Milliseconds())),
	}
}

// truncate shortens text to at most limit bytes of valid UTF-8.
func truncate(text string, limit int) string {
	return strings.ToValidUTF8(text[:min(len(text), limit)], "")
}

// findConsumer looks up a member of the consumer protocol by its instance id if that is set, and otherwise by its
// member id. It returns ErrUnknownMember if the member or the group does not exist. It returns
// classic.ErrFencedInstance if both ids are set and another member holds the instance id.
func (c *Coordinator) findConsumer(name, memberID string, instanceID *string) (found Member, err error) {
	err = ErrUnknownMember
	moved := c.readGroup(name, func(r *Registry) {
		g := r.groups[name]
		if g == nil {
			return
		}
		m := g.membership.members[memberID]
		if instanceID != nil && *instanceID != "" {
			m = g.membership.instance(*instanceID)
		}
		switch {
		case m == nil:
		case memberID != "" && m.spec.MemberID != memberID:
			err = classic.ErrFencedInstance
		default:
			found, err = m.state(), nil
		}
	})
	return found, cmp.Or(moved, err)
}

// LeaveConsumer removes a member of the consumer protocol. If temporary is set, a static member keeps its partitions
// until its session expires.
func (c *Coordinator) LeaveConsumer(ctx context.Context, name string, by classic.MemberRef, temporary bool) error {
	if err := c.checkKafkaWrite(name); err != nil {
		return err
	}
	m, err := c.findConsumer(name, by.MemberID, &by.InstanceID)
	if err != nil {
		return err
	}
	_, err = c.proposeWithCause(ctx, Command{Group: name, Leave: &Leave{MemberID: m.Spec.MemberID, Temporary: temporary}}, classic.LeaveCause(by))
	return err
}
