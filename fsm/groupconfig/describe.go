package groupconfig

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/streamhouse/streamhouse/fsm"
)

// Entry is a config of a group.
type Entry struct {
	// Value is the value that the group sets, or else the default.
	Name, Value string
	// Usable equals Value, unless that cannot take effect. It is then the nearest valid value or the default, except
	// that the name of a dead-letter topic is never replaced.
	Usable string
	// Note says which value applies instead of the one that the group sets, and why. It is empty if that value applies.
	Note string
	Type Type
	// Default is the value that applies if the group does not set one.
	Default string
	// IsSet reports whether the group sets the value.
	IsSet bool
	// Extension reports whether Apache Kafka lacks the config.
	Extension bool
}

// Describe returns all configs of a group that sets the given ones, sorted by name.
func Describe(set map[string]string) []Entry {
	var all []Entry
	for _, name := range slices.Sorted(maps.Keys(definitions)) {
		d := definitions[name]
		e := Entry{Name: name, Type: d.kind, Default: d.defaultValue, Extension: d.extension}
		if name == ConsumerHeartbeatIntervalMs {
			e.Default = strconv.FormatInt(DefaultHeartbeat(ConsumerOf(set).Session).Milliseconds(), 10)
		}
		if e.Value, e.IsSet = set[name]; e.IsSet {
			e.Usable, e.Note = explain(set, name)
		} else {
			e.Value, e.Usable = e.Default, e.Default
		}
		all = append(all, e)
	}
	return all
}

// explain returns Entry.Usable and Entry.Note for a config that a group sets.
func explain(set map[string]string, name string) (usable, note string) {
	switch usable, applies, why := effectOf(set, name); {
	case why == nil:
		return usable, ""
	case name == DeadLetterTopic:
		return usable, fmt.Sprintf("The value %.64q cannot take effect (%s), so dead records wait until it is changed.", usable, why)
	default:
		return usable, fsm.SubstitutionNote(set[name], applies, why.Error())
	}
}

// effectOf returns Entry.Usable for a config that a group sets, and the value that applies given the other configs. If
// that is not the group's value, why gives the reason.
func effectOf(set map[string]string, name string) (usable, applies string, why error) {
	d := definitions[name]
	usable, why = d.interpret(set[name])
	switch share, given := ShareOf(set), values(set).duration(name); {
	case name == ShareHeartbeatIntervalMs && share.Heartbeat != given:
		return usable, strconv.FormatInt(share.Heartbeat.Milliseconds(), 10), errors.New("must be at most half of " + ShareSessionTimeoutMs)
	case name == BackoffMaxMs && share.BackoffMax != given:
		return usable, strconv.FormatInt(share.BackoffMax.Milliseconds(), 10), errors.New("must be at least " + BackoffMs)
	default:
		return usable, usable, why
	}
}
