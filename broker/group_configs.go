package broker

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// These are the only group configs that have an effect. They apply to KIP-848 members, which cannot choose these values
// themselves.
const (
	GroupSessionTimeoutMs    = "consumer.session.timeout.ms"
	GroupHeartbeatIntervalMs = "consumer.heartbeat.interval.ms"
)

const (
	defaultConsumerSession = 45 * time.Second
	minConsumerHeartbeat   = 100 * time.Millisecond
)

// GroupConfigType is the type of a config's value.
type GroupConfigType int

// The types of group configs.
const (
	GroupConfigInt GroupConfigType = iota
	GroupConfigBool
	GroupConfigString
	GroupConfigList
)

// groupConfigDef defines a group config.
type groupConfigDef struct {
	kind         GroupConfigType
	defaultValue string
	// min and max limit an integer. A max of 0 means no upper limit.
	min, max int64
	// choices, if not empty, lists the valid strings.
	choices []string
}

// groupConfigDefs lists the group configs of Kafka 4.4. All but the first two have no effect; they are stored and
// reported so that tools can copy them.
var groupConfigDefs = map[string]groupConfigDef{
	GroupSessionTimeoutMs:    {min: minSessionTimeout.Milliseconds(), max: maxSessionTimeout.Milliseconds()},
	GroupHeartbeatIntervalMs: {min: minConsumerHeartbeat.Milliseconds(), max: maxSessionTimeout.Milliseconds()},

	"consumer.assignment.interval.ms":           {defaultValue: "1000"},
	"errors.deadletterqueue.copy.record.enable": {defaultValue: "false", kind: GroupConfigBool},
	"errors.deadletterqueue.topic.name":         {kind: GroupConfigString},
	"share.assignment.interval.ms":              {defaultValue: "1000"},
	"share.auto.offset.reset":                   {defaultValue: "latest", kind: GroupConfigString},
	"share.delivery.count.limit":                {defaultValue: "5", min: 2},
	"share.heartbeat.interval.ms":               {defaultValue: "5000", min: 1},
	"share.isolation.level":                     {defaultValue: "read_uncommitted", kind: GroupConfigString, choices: []string{"read_committed", "read_uncommitted"}},
	"share.partition.max.record.locks":          {defaultValue: "2000", min: 100},
	"share.record.lock.duration.ms":             {defaultValue: "30000", min: 1000},
	"share.renew.acknowledge.enable":            {defaultValue: "true", kind: GroupConfigBool},
	"share.session.timeout.ms":                  {defaultValue: "45000", min: 1},
	"streams.assignment.interval.ms":            {defaultValue: "1000"},
	"streams.assignor.name":                     {kind: GroupConfigString},
	"streams.heartbeat.interval.ms":             {defaultValue: "5000", min: 1},
	"streams.initial.rebalance.delay.ms":        {defaultValue: "3000"},
	"streams.num.standby.replicas":              {defaultValue: "0"},
	"streams.rack.aware.assignment.tags":        {kind: GroupConfigList},
	"streams.session.timeout.ms":                {defaultValue: "45000", min: 1},
}

// GroupConfig is a config of a group with its effective value.
type GroupConfig struct {
	Name, Value string
	Type        GroupConfigType
	// Default is the value that applies if the group does not set one.
	Default string
	// IsSet reports whether the group sets the value.
	IsSet bool
}

// ConsumerTimeouts are the timeouts of the KIP-848 members of a group.
type ConsumerTimeouts struct {
	Session time.Duration
	// Heartbeat is the configured heartbeat interval, or 0 to let the coordinator choose one.
	Heartbeat time.Duration
}

// ConsumerTimeouts returns the configured timeouts for a group's KIP-848 members. It does not block.
func (b *Broker) ConsumerTimeouts(group string) ConsumerTimeouts {
	t := consumerTimeouts(b.meta.View().GroupConfig(group))
	if t.Heartbeat >= t.Session { // possible after two concurrent changes that were each valid on their own
		t.Heartbeat = 0
	}
	return t
}

func consumerTimeouts(config map[string]string) ConsumerTimeouts {
	duration := func(key string, defaultValue time.Duration) time.Duration {
		ms, err := strconv.ParseInt(config[key], 10, 32)
		if err != nil {
			return defaultValue
		}
		return time.Duration(ms) * time.Millisecond
	}
	return ConsumerTimeouts{Session: duration(GroupSessionTimeoutMs, defaultConsumerSession), Heartbeat: duration(GroupHeartbeatIntervalMs, 0)}
}

// EffectiveGroupConfigs returns all configs of a group that sets the given ones, sorted by name.
func EffectiveGroupConfigs(set map[string]string) []GroupConfig {
	var all []GroupConfig
	for _, name := range slices.Sorted(maps.Keys(groupConfigDefs)) {
		def := groupConfigDefs[name]
		c := GroupConfig{Name: name, Type: def.kind, Default: def.defaultValue}
		switch name {
		case GroupSessionTimeoutMs:
			c.Default = strconv.FormatInt(defaultConsumerSession.Milliseconds(), 10)
		case GroupHeartbeatIntervalMs:
			c.Default = strconv.FormatInt(min(consumerTimeouts(set).Session/heartbeatsPerSession, maxHeartbeatInterval).Milliseconds(), 10)
		}
		if c.Value, c.IsSet = set[name]; !c.IsSet {
			c.Value = c.Default
		}
		all = append(all, c)
	}
	return all
}

// ParseGroupConfigChange validates the values of a change, and returns the change in the form in which it is stored.
func ParseGroupConfigChange(change fsm.GroupConfigChange) (fsm.GroupConfigChange, error) {
	set := make(map[string]string, len(change.Set))
	for name, value := range change.Set {
		var err error
		if set[name], err = parseGroupConfig(name, value); err != nil {
			return change, err
		}
	}
	change.Set = set
	change.Unset = slices.DeleteFunc(slices.Clone(change.Unset), func(name string) bool { // unknown configs are never set
		_, known := groupConfigDefs[name]
		return !known
	})
	return change, nil
}

// CheckGroupConfigs returns an error if the configs of a group contradict each other.
func CheckGroupConfigs(config map[string]string) error {
	if t := consumerTimeouts(config); t.Heartbeat >= t.Session {
		return reason.Invalid("config", "invalid %s %d: must be less than %s, which is %d",
			GroupHeartbeatIntervalMs, t.Heartbeat.Milliseconds(), GroupSessionTimeoutMs, t.Session.Milliseconds())
	}
	return nil
}

// parseGroupConfig validates a value and returns the form in which it is stored.
func parseGroupConfig(name, value string) (string, error) {
	def, known := groupConfigDefs[name]
	if !known {
		return "", reason.Invalid("config", "unknown group config %.64q", name)
	}
	value = strings.TrimSpace(value)
	var want string
	switch {
	case def.kind == GroupConfigInt:
		n, err := strconv.ParseInt(value, 10, 32)
		if err == nil && n >= def.min && (def.max == 0 || n <= def.max) {
			return strconv.FormatInt(n, 10), nil
		}
		if want = fmt.Sprintf("an integer of at least %d", def.min); def.max > 0 {
			want = fmt.Sprintf("an integer from %d to %d", def.min, def.max)
		}
	case def.kind == GroupConfigBool:
		if lower := strings.ToLower(value); lower == "true" || lower == "false" {
			return lower, nil
		}
		want = "true or false"
	case len(def.choices) > 0 && !slices.Contains(def.choices, value):
		want = strings.Join(def.choices, " or ")
	default:
		return strings.ToValidUTF8(value, "\uFFFD"), nil
	}
	return "", reason.Invalid("config", "invalid %s %.64q: must be %s", name, value, want)
}
