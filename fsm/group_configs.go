package fsm

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"unicode/utf8"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/persistent"
)

func init() {
	declare((*mutation).alterGroupConfig, commandRules{level: FeatureLevelKafkaRules, subject: groupConfigsSubject})
}

// Limits on consumer group configs. A config does not expire with its group, so these limits cap the memory that a
// client can consume on every node.
const (
	maxConfiguredGroups     = 10_000
	maxConfiguredGroupBytes = 1024
	maxGroupConfigBytes     = 2048
)

// groupConfigs maps the name of a consumer group to the configs that are set for it. No entry is empty.
type groupConfigs = persistent.SortedMap[string, map[string]string]

func newGroupConfigs() groupConfigs { return persistent.NewSortedMap[string, map[string]string]() }

// GroupConfigChange describes a change to the configs of a consumer group. The proposer validates the keys and values;
// Apply enforces only the limits.
type GroupConfigChange struct {
	Set   map[string]string
	Unset []string
	// Replace removes all configs that are not in Set.
	Replace bool
	// BasedOn is the ConfigChecksum that the group's configs must have, or 0.
	BasedOn uint64
}

// GroupConfig returns the configs that are set for a consumer group, or nil. The caller must not modify them.
func (v *View) GroupConfig(group string) map[string]string {
	config, _ := v.groupConfigs.Get(group)
	return config
}

// GroupConfigs iterates over the consumer groups that have configs, sorted by name. The caller must not modify the
// configs.
func (v *View) GroupConfigs() iter.Seq2[string, map[string]string] {
	return v.groupConfigs.All()
}

// SameGroupConfigs reports whether two views have the same consumer group configs. Both views must come from the same
// State.
func (v *View) SameGroupConfigs(other *View) bool { return v.groupConfigs == other.groupConfigs }

// PreviewGroupConfig returns the configs that a group would have after a change. It returns a *Rejection if Apply would
// reject the change.
func (v *View) PreviewGroupConfig(group string, change GroupConfigChange) (map[string]string, error) {
	if v.featureLevel < FeatureLevelKafkaRules {
		return nil, LevelTooLow(groupConfigsSubject, FeatureLevelKafkaRules, v.featureLevel)
	}
	config, r := v.changedGroupConfig(group, change)
	if r != nil {
		return nil, r
	}
	return config, nil
}

const groupConfigsSubject = "a group config"

func (v *View) changedGroupConfig(group string, change GroupConfigChange) (map[string]string, *Rejection) {
	config := make(map[string]string)
	if !change.Replace {
		maps.Copy(config, v.GroupConfig(group))
	}
	maps.DeleteFunc(config, func(key, _ string) bool { return slices.Contains(change.Unset, key) })
	maps.Copy(config, change.Set)
	return config, checkGroupConfig(v.groupConfigs, group, config)
}

func checkGroupName(group string) *Rejection {
	if group == "" || len(group) > maxConfiguredGroupBytes || !utf8.ValidString(group) {
		return invalid("group", "got %.64q (%d bytes); must be 1 to %d bytes of UTF-8", group, len(group), maxConfiguredGroupBytes)
	}
	return nil
}

// checkGroupConfig rejects a group's new configs if they exceed a limit.
func checkGroupConfig(all groupConfigs, group string, config map[string]string) *Rejection {
	if r := checkGroupName(group); r != nil {
		return r
	}
	size := 0
	for key, value := range config {
		size += len(key) + len(value)
	}
	if size > maxGroupConfigBytes {
		return invalid("config", "the configs of the group would have %d bytes; the limit is %d", size, maxGroupConfigBytes)
	}
	if _, known := all.Get(group); !known && len(config) > 0 && all.Len() >= maxConfiguredGroups {
		return invalid("config", "the cluster has reached the limit of %d groups with configs; delete the configs of unused groups", all.Len())
	}
	return nil
}

func (m *mutation) alterGroupConfig(c *metav1.AlterGroupConfig) *Rejection {
	config, r := m.changedGroupConfig(c.GetGroup(), GroupConfigChange{Set: c.GetSetConfig(), Unset: c.GetUnsetConfig(), Replace: c.GetReplace()})
	if r == nil {
		r = m.checkConfigChecksum(c.GetConfigChecksum(), m.GroupConfig(c.GetGroup()), config)
	}
	switch {
	case r != nil:
		return r
	case maps.Equal(config, m.GroupConfig(c.GetGroup())):
	case len(config) == 0:
		m.groupConfigs = m.groupConfigs.Delete(c.GetGroup())
	default:
		m.groupConfigs = m.groupConfigs.Set(c.GetGroup(), config)
	}
	return nil
}

func (sw *snapshotWriter) groupConfigs(v *View) {
	for group, config := range v.GroupConfigs() {
		sw.message(&metav1.SnapshotItem{Item: &metav1.SnapshotItem_GroupConfig{GroupConfig: &metav1.GroupConfigItem{Group: group, Config: config}}})
	}
}

func (b *viewBuilder) groupConfig(item *metav1.GroupConfigItem) error {
	if r := checkGroupConfig(b.groupConfigs, item.GetGroup(), item.GetConfig()); r != nil {
		return r
	}
	if _, duplicate := b.groupConfigs.Get(item.GetGroup()); duplicate {
		return fmt.Errorf("the configs of group %q appear twice", item.GetGroup())
	}
	if len(item.GetConfig()) == 0 {
		return fmt.Errorf("the configs of group %q are empty", item.GetGroup())
	}
	b.groupConfigs = b.groupConfigs.Set(item.GetGroup(), item.GetConfig())
	return nil
}
