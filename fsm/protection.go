package fsm

import (
	"fmt"
	"maps"
	"strconv"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Apply enforces deletion protection, so that no request passes it by racing with the one that enables it. All replicas
// must reach the same result. Nothing in this file may therefore read topicConfigs, and a change to its rules or to the
// defaults that they use needs a feature level.

// defaultDeleteRetentionMs is the default of delete.retention.ms: one day.
const defaultDeleteRetentionMs = 24 * 60 * 60 * 1000

// Protected reports whether deletion protection is in effect for a topic. A mirror's copy has the configs of its
// source, but must follow the source's trims and changes, so its protection starts with its promotion.
func (v *View) Protected(t *Topic) bool {
	return v.featureLevel >= FeatureLevelUndelete && t.Config[ConfigDeletionProtection] == "true" && !t.Mirrored()
}

// CheckDeletable returns a *Rejection if a topic is protected against its deletion.
func (v *View) CheckDeletable(t *Topic) error { return v.checkDeletable(t).orNil() }

func (v *View) checkDeletable(t *Topic) *Rejection {
	return v.checkUnprotected(t, "it cannot be deleted")
}

// CheckTrimmable returns a *Rejection if a topic is protected against a client's request to delete records.
func (v *View) CheckTrimmable(t *Topic) error { return v.checkTrimmable(t).orNil() }

func (v *View) checkTrimmable(t *Topic) *Rejection {
	return v.checkUnprotected(t, "its records cannot be deleted")
}

// checkRequestedTrim lets the trims of retention and of mirrors pass.
func (v *View) checkRequestedTrim(p *Partition, c *metav1.TrimPartition) *Rejection {
	if c.GetRequested() {
		return v.checkTrimmable(v.TopicOf(p))
	}
	return nil
}

// CheckAlterable returns a *Rejection if a topic is protected against a change.
func (v *View) CheckAlterable(t *Topic, c *metav1.AlterTopic) error {
	return v.checkAlterable(t, c).orNil()
}

func (v *View) checkAlterable(t *Topic, c *metav1.AlterTopic) *Rejection {
	if !v.Protected(t) {
		return nil
	}
	next := t.WithConfigsOf(c)
	if changes := DestructiveChanges(t, next); len(changes) > 0 {
		return v.checkUnprotected(t, fmt.Sprintf("the change of %s is rejected, because it can delete records", changes[0]))
	}
	if v.Protected(next) {
		return nil
	}
	// A tool that replaces all configs would otherwise remove the protection as a side effect of any change.
	next.Config[ConfigDeletionProtection] = t.Config[ConfigDeletionProtection]
	if !maps.Equal(next.Config, t.Config) || int64(c.GetPartitions()) > int64(t.NumPartitions()) {
		return v.checkUnprotected(t, "a request that removes "+ConfigDeletionProtection+" must change nothing else")
	}
	return nil
}

func (v *View) checkUnprotected(t *Topic, consequence string) *Rejection {
	if !v.Protected(t) {
		return nil
	}
	return reject(reason.TopicProtected, `topic %s is protected, so %s; "streamhouse topic alter %s --unset-config %s" lifts the protection`,
		t.Name, consequence, t.Name, ConfigDeletionProtection)
}

// WithConfigsOf returns a copy of the topic with the configs and the compaction hold that a command would leave. It
// does not validate the command.
func (t *Topic) WithConfigsOf(c *metav1.AlterTopic) *Topic {
	next := *t
	next.Config = make(map[string]string)
	maps.Copy(next.Config, t.Config)
	for _, key := range c.GetUnsetConfig() {
		delete(next.Config, key)
	}
	maps.Copy(next.Config, c.GetSetConfig())
	// A later change back to the compact policy is as explicit as enabling compaction.
	next.CompactionHeld = t.CompactionHeld && next.hasCompactPolicy() && !c.GetEnableCompaction()
	return &next
}

// DestructiveChange is a change after which a topic deletes records that it would have kept, or deletes them sooner.
type DestructiveChange struct {
	// Key is a topic config, or "compaction" for the end of a compaction hold.
	Key string
	// From and To are the effective values, so they include the defaults.
	From, To string
}

// String returns a phrase such as "retention.ms from 604800000 to 1000".
func (c DestructiveChange) String() string {
	return fmt.Sprintf("%s from %s to %s", c.Key, c.From, c.To)
}

// DestructiveChanges compares two states of a topic, of which it reads only Config and CompactionHeld. It returns an
// added cleanup policy, the end of a compaction hold, and each effective limit that is lower than before. The other
// configs of compaction only decide when a removal happens that is already allowed.
func DestructiveChanges(before, after *Topic) (changes []DestructiveChange) {
	from, to := before.cleanupPolicy(), after.cleanupPolicy()
	added := func(policy string) bool { return strings.Contains(to, policy) && !strings.Contains(from, policy) }
	if added("delete") || added("compact") {
		changes = append(changes, DestructiveChange{ConfigCleanupPolicy, from, to})
	}
	if before.hasCompactPolicy() && before.CompactionHeld && after.compacts() {
		changes = append(changes, DestructiveChange{"compaction", "held", "enabled"})
	}
	compare := func(key string, from, to int64) {
		if isLowerLimit(to, from) {
			changes = append(changes, DestructiveChange{key, strconv.FormatInt(from, 10), strconv.FormatInt(to, 10)})
		}
	}
	have, want := before.EffectiveConfig(), after.EffectiveConfig()
	compare(ConfigRetentionMs, have.RetentionMs, want.RetentionMs)
	compare(ConfigRetentionBytes, have.RetentionBytes, want.RetentionBytes)
	if isLowerLimit(want.WaitingRetentionMs(), have.WaitingRetentionMs()) {
		compare(ConfigQueueRetentionMs, have.QueueRetentionMs, want.QueueRetentionMs)
	}
	if after.compacts() {
		compare(ConfigMinCompactionLag, before.durationMs(ConfigMinCompactionLag, 0), after.durationMs(ConfigMinCompactionLag, 0))
		compare(ConfigDeleteRetention,
			before.durationMs(ConfigDeleteRetention, defaultDeleteRetentionMs), after.durationMs(ConfigDeleteRetention, defaultDeleteRetentionMs))
	}
	return changes
}

func isLowerLimit(a, b int64) bool { return a != Unlimited && (b == Unlimited || a < b) }

// cleanupPolicy returns the effective policy. Kafka clients can set an empty one, which keeps everything.
func (t *Topic) cleanupPolicy() string {
	switch policy, set := t.Config[ConfigCleanupPolicy]; {
	case !set:
		return "delete"
	case policy == "":
		return "none"
	default:
		return policy
	}
}

// durationMs returns the value of a config of compaction, as CompactionConfig does, but without the table of configs.
func (t *Topic) durationMs(key string, defaultMs int64) int64 {
	if ms, err := strconv.ParseInt(t.Config[key], 10, 64); err == nil && ms >= 0 {
		return ms
	}
	return defaultMs
}
