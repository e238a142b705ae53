package group

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Every replica must be able to apply the leader's entries and to read the resulting state back from a snapshot. The
// leader therefore validates every command that it did not create itself. Validation errors have the reason
// INVALID_FIELD.

const (
	// maxClientBytes limits the length of a member's client id and host.
	maxClientBytes = 255
	// MaxCommitMetadata limits the metadata string of a committed offset.
	MaxCommitMetadata = 4096
	// MaxSubscriptionBytes limits the total length of the topic names that one member subscribes to.
	MaxSubscriptionBytes = 32 << 10
)

const (
	// maxNameBytes limits the length of a group name.
	maxNameBytes = 255
	// MaxKafkaNameBytes is the length of the longest string in Kafka's protocol.
	MaxKafkaNameBytes = 1<<15 - 1
)

// ValidateKafkaName checks the name that a Kafka client gives to a group, a member or an instance. Kafka accepts any
// string, but the log requires non-empty, valid UTF-8.
func ValidateKafkaName(name string) error {
	switch {
	case name == "" || len(name) > MaxKafkaNameBytes:
		return fmt.Errorf("got %d bytes; must be between 1 and %d", len(name), MaxKafkaNameBytes)
	case !utf8.ValidString(name):
		return fmt.Errorf("%.64q is not valid UTF-8", name)
	}
	return nil
}

// ValidateName checks the name of a group, a member or an instance. It accepts up to 255 bytes of UTF-8 without control
// characters, so that names are safe to print.
func ValidateName(name string) error {
	switch {
	case name == "" || len(name) > maxNameBytes:
		return fmt.Errorf("got %d bytes; must be between 1 and %d", len(name), maxNameBytes)
	case !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl):
		return fmt.Errorf("%q contains control characters or invalid UTF-8", name)
	}
	return nil
}

func (c *Command) check() error {
	validate := ValidateName
	if c.Delete != nil || c.Copy != nil { // these also apply to the groups of Kafka clients, whose names are less restricted
		validate = ValidateKafkaName
	}
	if err := validate(c.Group); err != nil {
		return reason.Invalid("group", "%s", err)
	}
	switch {
	case c.Heartbeat != nil:
		return c.Heartbeat.check()
	case c.Copy != nil:
		return c.Copy.check()
	case c.Leave != nil:
		if err := ValidateName(c.Leave.MemberID); err != nil {
			return reason.Invalid("leave.member_id", "%s", err)
		}
		if c.Leave.Epoch < 0 {
			return reason.Invalid("leave.epoch", "got %d; must not be negative", c.Leave.Epoch)
		}
		return nil
	case c.Delete != nil:
		if c.Delete.UnchangedSinceMs < 0 {
			return reason.Invalid("delete.unchanged_since_ms", "got %d; must not be negative", c.Delete.UnchangedSinceMs)
		}
		return nil
	default:
		return reason.Invalid("command", "unknown command type")
	}
}

func (h *Heartbeat) check() error {
	switch {
	case h.Epoch < 0:
		return reason.Invalid("heartbeat.epoch", "got %d; must not be negative", h.Epoch)
	case h.Sequence <= 0:
		return reason.Invalid("heartbeat.sequence", "got %d; must be positive", h.Sequence)
	}
	return h.Spec.check()
}

func (s *Spec) check() error {
	if err := ValidateName(s.MemberID); err != nil {
		return reason.Invalid("member.member_id", "%s", err)
	}
	if s.InstanceID != "" {
		if err := ValidateName(s.InstanceID); err != nil {
			return reason.Invalid("member.instance_id", "%s", err)
		}
	}
	switch {
	case s.Kafka || s.Pattern != "" || len(s.Names) > 0 || s.Assignor != "" || s.Rack != "" || s.IsClassic():
		return reason.Invalid("member.kafka", "Kafka members must send their heartbeats to the coordinator's Kafka listener")
	case len(s.ClientID) > maxClientBytes, len(s.ClientHost) > maxClientBytes:
		return reason.Invalid("member.client_id", "the client id has %d bytes and the host has %d; the limit for each is %d", len(s.ClientID), len(s.ClientHost), maxClientBytes)
	case s.SessionTimeoutMs <= 0 || s.RebalanceTimeoutMs <= 0:
		return reason.Invalid("member.session_timeout_ms", "got a session timeout of %d ms and a rebalance timeout of %d ms; both must be positive", s.SessionTimeoutMs, s.RebalanceTimeoutMs)
	}
	for _, t := range s.Topics {
		if err := fsm.ValidateName(t); err != nil {
			return reason.Invalid("member.topics", "%s", err)
		}
	}
	if n := s.TopicBytes(); n == 0 || n > MaxSubscriptionBytes {
		return reason.Invalid("member.topics", "the topic names total %d bytes; must be between 1 and %d", n, MaxSubscriptionBytes)
	}
	return nil
}

// Check validates a commit before it is written to the log.
func (c *Commit) Check() error {
	if err := ValidateName(c.Group); err != nil {
		return reason.Invalid("group", "%s", err)
	}
	if c.Committer.MemberID != "" {
		if err := ValidateName(c.Committer.MemberID); err != nil {
			return reason.Invalid("member_id", "%s", err)
		}
	}
	switch {
	case c.Committer.Sequence < 0:
		return reason.Invalid("commit_sequence", "got %d; must not be negative", c.Committer.Sequence)
	case c.Committer.Sequence > 0 && c.Committer.MemberID == "":
		return reason.Invalid("commit_sequence", "got %d; must be 0 without a member id", c.Committer.Sequence)
	}
	for _, o := range c.Offsets {
		if o.Offset < 0 || len(o.Metadata) > MaxCommitMetadata || !utf8.ValidString(o.Metadata) { // snapshots store the metadata as a protobuf string
			return reason.Invalid("offsets", "invalid offset %d for partition id %d with %d bytes of metadata; "+
				"the offset must not be negative, and the metadata must be valid UTF-8 of at most %d bytes",
				o.Offset, o.PartitionID, len(o.Metadata), MaxCommitMetadata)
		}
	}
	return nil
}
