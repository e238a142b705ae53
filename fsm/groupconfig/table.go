package groupconfig

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// The configs that have an effect.
const (
	ConsumerSessionTimeoutMs    = "consumer.session.timeout.ms"
	ConsumerHeartbeatIntervalMs = "consumer.heartbeat.interval.ms"

	AutoOffsetReset          = "share.auto.offset.reset"
	IsolationLevel           = "share.isolation.level"
	LockDurationMs           = "share.record.lock.duration.ms"
	DeliveryLimit            = "share.delivery.count.limit"
	MaxLocks                 = "share.partition.max.record.locks"
	RenewEnable              = "share.renew.acknowledge.enable"
	ShareSessionTimeoutMs    = "share.session.timeout.ms"
	ShareHeartbeatIntervalMs = "share.heartbeat.interval.ms"
	DeadLetterTopic          = "errors.deadletterqueue.topic.name"
	DeadLetterCopy           = "errors.deadletterqueue.copy.record.enable"

	Assignor     = "share.assignor"
	BackoffMs    = "share.retry.backoff.ms"
	BackoffMaxMs = "share.retry.backoff.max.ms"
	DelayEnable  = "share.delay.enable"
	Ordering     = "share.ordering"
)

// Type is the type of a config's value.
type Type int

// The types of group configs.
const (
	Int Type = iota
	Bool
	String
	List
)

// definition describes a group config.
type definition struct {
	kind         Type
	defaultValue string
	// min and max limit an integer. A max of 0 means the largest 32-bit integer.
	min, max int64
	// check validates a string. It may be nil.
	check func(string) error
	// extension is set if Apache Kafka lacks the config.
	extension bool
}

// definitions lists the group configs of Kafka 4.4, and the extensions.
var definitions = map[string]definition{
	ConsumerSessionTimeoutMs:    {defaultValue: "45000", min: MinSessionTimeout.Milliseconds(), max: MaxSessionTimeout.Milliseconds()},
	ConsumerHeartbeatIntervalMs: {min: minHeartbeatInterval.Milliseconds(), max: MaxSessionTimeout.Milliseconds()},

	AutoOffsetReset:          {kind: String, defaultValue: "latest", check: checkAutoOffsetReset},
	IsolationLevel:           {kind: String, defaultValue: "read_uncommitted", check: oneOf("read_committed", "read_uncommitted")},
	LockDurationMs:           {defaultValue: "30000", min: minLockDuration.Milliseconds(), max: maxLockDuration.Milliseconds()},
	DeliveryLimit:            {defaultValue: "5", min: 1, max: maxDeliveries},
	MaxLocks:                 {defaultValue: "2000", min: 100, max: maxLocks},
	RenewEnable:              {kind: Bool, defaultValue: "true"},
	ShareSessionTimeoutMs:    {defaultValue: "45000", min: MinSessionTimeout.Milliseconds(), max: MaxSessionTimeout.Milliseconds()},
	ShareHeartbeatIntervalMs: {defaultValue: "5000", min: minHeartbeatInterval.Milliseconds(), max: MaxSessionTimeout.Milliseconds()},
	DeadLetterTopic:          {kind: String, check: checkDeadLetterTopic},
	DeadLetterCopy:           {kind: Bool, defaultValue: "false"},

	Assignor:     {kind: String, defaultValue: "simple", check: oneOf("simple", "all"), extension: true},
	BackoffMs:    {defaultValue: "0", extension: true},
	BackoffMaxMs: {defaultValue: "900000", extension: true},
	DelayEnable:  {kind: Bool, defaultValue: "false", extension: true},
	Ordering:     {kind: String, defaultValue: "none", check: oneOf("none", "key"), extension: true},

	// These configs have no effect. They are stored and reported so that tools can copy them.
	"consumer.assignment.interval.ms":    {defaultValue: "1000"},
	"share.assignment.interval.ms":       {defaultValue: "1000"},
	"streams.assignment.interval.ms":     {defaultValue: "1000"},
	"streams.assignor.name":              {kind: String},
	"streams.heartbeat.interval.ms":      {defaultValue: "5000", min: 1},
	"streams.initial.rebalance.delay.ms": {defaultValue: "3000"},
	"streams.num.standby.replicas":       {defaultValue: "0"},
	"streams.rack.aware.assignment.tags": {kind: List},
	"streams.session.timeout.ms":         {defaultValue: "45000", min: 1},
}

func oneOf(choices ...string) func(string) error {
	return func(value string) error {
		if slices.Contains(choices, value) {
			return nil
		}
		return errors.New("must be " + strings.Join(choices, " or "))
	}
}

// parse validates a value and returns the form in which it is stored.
func (d *definition) parse(value string) (string, error) {
	value = strings.TrimSpace(value)
	switch {
	case d.kind == Int:
		limit := d.max
		if limit == 0 {
			limit = math.MaxInt32
		}
		if n, err := strconv.ParseInt(value, 10, 64); err == nil && n >= d.min && n <= limit {
			return strconv.FormatInt(n, 10), nil
		}
		return "", fmt.Errorf("must be an integer from %d to %d", d.min, limit)
	case d.kind == Bool:
		value = strings.ToLower(value)
		return value, oneOf("true", "false")(value)
	case d.check != nil:
		return value, d.check(value)
	default:
		return strings.ToValidUTF8(value, "\uFFFD"), nil
	}
}

// Parse validates the value of a config, and returns the form in which it is stored.
func Parse(name, value string) (string, error) {
	d, known := definitions[name]
	if !known {
		return "", reason.Invalid("config", "unknown group config %.64q", name)
	}
	parsed, err := d.parse(value)
	if err != nil {
		return "", reason.Invalid("config", "invalid %s %.64q: %s", name, value, err)
	}
	return parsed, nil
}

// ParseChange validates the values of a change, and returns the change in the form in which it is stored.
func ParseChange(change fsm.GroupConfigChange) (fsm.GroupConfigChange, error) {
	set := make(map[string]string, len(change.Set))
	for name, value := range change.Set {
		var err error
		if set[name], err = Parse(name, value); err != nil {
			return change, err
		}
	}
	change.Set = set
	change.Unset = slices.DeleteFunc(slices.Clone(change.Unset), func(name string) bool { // unknown configs are never set
		_, known := definitions[name]
		return !known
	})
	return change, nil
}

// Check returns an error if the configs of a group contradict each other, or the topics that it consumes as a queue.
// Earlier releases did not compare the timeouts of share groups, so timeouts that are as before are not checked.
func Check(before, config map[string]string, topics []*fsm.Topic) error {
	v := values(config)
	for _, names := range [][2]string{{ConsumerHeartbeatIntervalMs, ConsumerSessionTimeoutMs}, {ShareHeartbeatIntervalMs, ShareSessionTimeoutMs}} {
		if config[names[0]] == before[names[0]] && config[names[1]] == before[names[1]] {
			continue
		}
		// A default heartbeat interval adapts to the session timeout.
		if heartbeat, session := v.integer(names[0]), v.integer(names[1]); config[names[0]] != "" && heartbeat >= session {
			return reason.Invalid("config", "invalid %s %d: must be less than %s, which is %d", names[0], heartbeat, names[1], session)
		}
	}
	if name := v.text(DeadLetterTopic); slices.ContainsFunc(topics, func(t *fsm.Topic) bool { return t.Name == name }) {
		return reason.Invalid("config", "invalid %s %q: the queue would consume its own dead letters", DeadLetterTopic, name)
	}
	return nil
}

// values are the configs that a group sets.
type values map[string]string

// text returns the effective value of a config. Earlier releases accepted more values for the configs of share groups,
// and such a value counts as the default.
func (v values) text(name string) string {
	d := definitions[name]
	if value, ok := v[name]; ok {
		if value, err := d.parse(value); err == nil {
			return value
		}
	}
	return d.defaultValue
}

func (v values) integer(name string) int {
	n, _ := strconv.Atoi(v.text(name)) // Only a config without a default fails, and counts as 0.
	return n
}

// Entry is a config of a group with its effective value.
type Entry struct {
	Name, Value string
	Type        Type
	// Default is the value that applies if the group does not set one.
	Default string
	// IsSet reports whether the group sets the value.
	IsSet bool
	// Extension reports whether Apache Kafka lacks the config.
	Extension bool
}

// Effective returns all configs of a group that sets the given ones, sorted by name.
func Effective(set map[string]string) []Entry {
	var all []Entry
	for _, name := range slices.Sorted(maps.Keys(definitions)) {
		d := definitions[name]
		e := Entry{Name: name, Value: values(set).text(name), Type: d.kind, Default: d.defaultValue, Extension: d.extension}
		if name == ConsumerHeartbeatIntervalMs {
			e.Default = strconv.FormatInt(DefaultHeartbeat(ConsumerOf(set).Session).Milliseconds(), 10)
		}
		if _, e.IsSet = set[name]; !e.IsSet {
			e.Value = e.Default
		}
		all = append(all, e)
	}
	return all
}
