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
	MaxUnsettled = "share.partition.max.unsettled.records"

	BacklogRetain = "share.backlog.retain.enable"

	DeadLetterEnable = "errors.deadletterqueue.enable"
	DeadLetterRetain = "errors.deadletterqueue.retain.enable"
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
//
// A value that a release has stored must stay valid, and one release stored the configs of share groups without using
// them. A further restriction therefore belongs in lowest, highest or usable, which Check enforces for new values.
type definition struct {
	kind         Type
	defaultValue string
	// min and max limit the integers that are accepted. A max of 0 means the largest 32-bit integer.
	min, max int64
	// lowest and highest limit the integers that can take effect, if highest is set. Others count as the nearest of them.
	lowest, highest int64
	// check rejects an invalid string. If usable rejects a stored string, it counts as the result of instead.
	// All may be nil.
	check, usable func(string) error
	instead       func(string) string
	// extension is set if Apache Kafka lacks the config.
	extension bool
}

// definitions lists the group configs of Kafka 4.4, and the extensions.
var definitions = map[string]definition{
	ConsumerSessionTimeoutMs:    {defaultValue: "45000", min: MinSessionTimeout.Milliseconds(), max: MaxSessionTimeout.Milliseconds()},
	ConsumerHeartbeatIntervalMs: {min: minHeartbeatInterval.Milliseconds(), max: MaxSessionTimeout.Milliseconds()},

	AutoOffsetReset:          {kind: String, defaultValue: "latest", usable: checkAutoOffsetReset, instead: nearestStart},
	IsolationLevel:           {kind: String, defaultValue: "read_uncommitted", check: oneOf("read_committed", "read_uncommitted")},
	LockDurationMs:           {defaultValue: "30000", min: minLockDuration.Milliseconds(), highest: maxLockDuration.Milliseconds()},
	DeliveryLimit:            {defaultValue: strconv.Itoa(defaultDeliveries), min: 1, highest: maxDeliveries},
	MaxLocks:                 {defaultValue: "2000", min: 100, highest: maxLocks},
	RenewEnable:              {kind: Bool, defaultValue: "true"},
	ShareSessionTimeoutMs:    {defaultValue: "45000", min: 1, lowest: MinSessionTimeout.Milliseconds(), highest: MaxSessionTimeout.Milliseconds()},
	ShareHeartbeatIntervalMs: {defaultValue: "5000", min: 1, lowest: minHeartbeatInterval.Milliseconds(), highest: MaxSessionTimeout.Milliseconds()},
	DeadLetterTopic:          {kind: String, usable: checkDeadLetterTopic, instead: keepDeadLetterTopic},
	DeadLetterCopy:           {kind: Bool, defaultValue: "false"},

	Assignor:     {kind: String, defaultValue: "simple", check: oneOf("simple", "all"), extension: true},
	BackoffMs:    {defaultValue: "0", extension: true},
	BackoffMaxMs: {defaultValue: "900000", extension: true},
	DelayEnable:  {kind: Bool, defaultValue: "false", extension: true},
	Ordering:     {kind: String, defaultValue: "none", check: oneOf("none", "key"), extension: true},
	MaxUnsettled: {defaultValue: strconv.Itoa(defaultMaxUnsettled), min: 100, max: maxUnsettled, extension: true},

	BacklogRetain: {kind: Bool, defaultValue: "false", extension: true},

	DeadLetterEnable: {kind: Bool, defaultValue: "true", extension: true},
	DeadLetterRetain: {kind: Bool, defaultValue: "false", extension: true},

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
	case d.extension && d.check != nil && d.check(value) != nil: // The words of Kafka's own configs are case-sensitive.
		value = strings.ToLower(value)
		return value, d.check(value)
	case d.check != nil:
		return value, d.check(value)
	default:
		return strings.ToValidUTF8(value, "\uFFFD"), nil
	}
}

// interpret returns the value that takes effect for a stored one. If the two differ in meaning, why gives the reason.
func (d *definition) interpret(stored string) (value string, why error) {
	value, why = d.parse(stored) // A later release may have accepted more values.
	if why != nil {
		return d.defaultValue, why
	}
	if d.usable != nil {
		if why = d.usable(value); why != nil {
			return d.instead(value), why
		}
	}
	if d.highest > 0 {
		lowest := max(d.min, d.lowest)
		if n, _ := strconv.ParseInt(value, 10, 64); n < lowest || n > d.highest {
			return strconv.FormatInt(min(max(n, lowest), d.highest), 10), fmt.Errorf("must be from %d to %d", lowest, d.highest)
		}
	}
	return value, nil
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

// CheckUsable returns an error for a string that Parse has accepted, but that cannot take effect.
func CheckUsable(name, value string) error {
	if usable := definitions[name].usable; usable != nil {
		if err := usable(value); err != nil {
			return reason.Invalid("config", "invalid %s %.64q: %s", name, value, err)
		}
	}
	return nil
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

// Check returns an error if a change leaves a group with a value that cannot take effect, or with configs that
// contradict each other or the topics that it consumes as a queue. An earlier release or a mirror can have stored such
// values, and they do not block a change of other configs.
func Check(before, config map[string]string, topics []*fsm.Topic) error {
	v := values(config)
	changed := func(name string) bool {
		old, wasSet := before[name]
		value, isSet := config[name]
		return value != old || isSet != wasSet
	}
	for _, name := range slices.Sorted(maps.Keys(config)) {
		if _, known := definitions[name]; !known {
			continue
		}
		_, _, why := effectOf(config, name)
		if _, _, whyBefore := effectOf(before, name); why != nil && (changed(name) || whyBefore == nil) {
			return reason.Invalid("config", "invalid %s %.64q: %s", name, config[name], why)
		}
	}
	heartbeat, session := v.integer(ConsumerHeartbeatIntervalMs), v.integer(ConsumerSessionTimeoutMs)
	if heartbeat >= session && (changed(ConsumerHeartbeatIntervalMs) || changed(ConsumerSessionTimeoutMs)) {
		return reason.Invalid("config", "invalid %s %d: must be less than %s, which is %d",
			ConsumerHeartbeatIntervalMs, heartbeat, ConsumerSessionTimeoutMs, session)
	}
	if name := v.text(DeadLetterTopic); slices.ContainsFunc(topics, func(t *fsm.Topic) bool { return t.Name == name }) {
		return reason.Invalid("config", "invalid %s %q: the queue would consume its own dead letters", DeadLetterTopic, name)
	}
	return nil
}

// values are the configs that a group sets.
type values map[string]string

// text returns the effective value of a config.
func (v values) text(name string) string {
	d := definitions[name]
	stored, ok := v[name]
	if !ok {
		return d.defaultValue
	}
	value, _ := d.interpret(stored)
	return value
}

func (v values) integer(name string) int {
	n, _ := strconv.Atoi(v.text(name)) // Only a config without a default fails, and counts as 0.
	return n
}
