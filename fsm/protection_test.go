package fsm

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	protection   = ConfigDeletionProtection + "=true "
	liftCommand  = `"streamhouse topic alter orders --unset-config deletion.protection.enable"`
	copiedConfig = `config {key: "deletion.protection.enable" value: "true"} `
)

// configOf parses "KEY=VALUE" pairs that are separated by spaces.
func configOf(pairs string) map[string]string {
	config := make(map[string]string)
	for pair := range strings.FieldsSeq(pairs) {
		key, value, _ := strings.Cut(pair, "=")
		config[key] = value
	}
	return config
}

func alterOrders(set string, unset ...string) *metav1.Command {
	return NewCommand(&metav1.AlterTopic{Name: "orders", SetConfig: configOf(set), UnsetConfig: unset})
}

func requestedTrim(start int64) *metav1.Command {
	return NewCommand(&metav1.TrimPartition{PartitionId: 1, LogStartOffset: start, Requested: true})
}

func newProtectedTopic(t *testing.T, level uint32, config string) *machine {
	t.Helper()
	return newMachine(t, initCluster(1), setLevel(level), createTopic(1, "orders", 1, configOf(protection+config)))
}

func TestProtectionRejectsDeletionsAndTrimsUntilItIsLifted(t *testing.T) {
	for _, lift := range []*metav1.Command{alterOrders("", ConfigDeletionProtection), alterOrders(ConfigDeletionProtection + "=false")} {
		m := newProtectedTopic(t, FeatureLevelUndelete, "")
		m.requireRejected(deleteTopic(1, "orders"), reason.TopicProtected, liftCommand)
		m.requireRejected(requestedTrim(5), reason.TopicProtected, liftCommand)
		m.mustApply(trim(1, 3))
		require.EqualValues(t, 3, partitionOf(t, m.state.View(), "orders", 0).LogStart, "retention continues")
		m.mustApply(lift)
		m.mustApply(lift)
		m.mustApply(requestedTrim(5))
		m.mustApply(alterOrders("retention.ms=1"))
		m.mustApply(deleteTopic(1, "orders"))
	}
}

func TestProtectionHasNoEffectBelowItsFeatureLevel(t *testing.T) {
	m := newProtectedTopic(t, FeatureLevelUndelete-1, "")
	m.mustApply(requestedTrim(5))
	m.mustApply(alterOrders("retention.ms=1"))
	m.mustApply(deleteTopic(1, "orders"))
	require.EqualValues(t, FeatureLevelUndelete, ConfigValueLevel(ConfigDeletionProtection, "true"))
}

func TestProtectionRejectsChangesThatCanDeleteRecords(t *testing.T) {
	const compact = "cleanup.policy=compact "
	for _, c := range []struct{ config, set, unset, rejected string }{
		{set: "retention.ms=1000", rejected: "retention.ms from 604800000 to 1000"},
		{config: "retention.ms=-1", set: "retention.ms=9223372036854775807", rejected: "retention.ms from -1"},
		{config: "retention.ms=-1", unset: "retention.ms", rejected: "retention.ms from -1 to 604800000"},
		{config: "retention.ms=1000", unset: "retention.ms"},
		{set: "retention.ms=604800000 retention.bytes=-2 max.message.bytes=1 segment.ms=1"},
		{set: "retention.ms=-1"},
		{set: "retention.bytes=0", rejected: "retention.bytes from -1 to 0"},
		{config: "retention.bytes=5", set: "retention.bytes=6"},
		{set: "queue.retention.ms=1", rejected: "queue.retention.ms from 34560000000 to 1"},
		{config: "queue.retention.ms=-1", unset: "queue.retention.ms", rejected: "queue.retention.ms from -1"},
		{config: "retention.ms=-1", set: "queue.retention.ms=1"},
		{set: compact, rejected: "cleanup.policy from delete to compact"},
		{set: "cleanup.policy=delete,compact", rejected: "cleanup.policy"},
		{set: "cleanup.policy="},
		{config: "cleanup.policy=", set: "cleanup.policy=delete", rejected: "cleanup.policy from none to delete"},
		{config: compact + "retention.ms=-1", unset: "cleanup.policy", rejected: "cleanup.policy from compact to delete"},
		{config: "cleanup.policy=compact,delete", set: compact},
		{config: compact, set: "retention.ms=1 min.cleanable.dirty.ratio=0 max.compaction.lag.ms=1"},
		{config: compact, set: "delete.retention.ms=0", rejected: "delete.retention.ms from 86400000 to 0"},
		{config: compact + "min.compaction.lag.ms=5", set: "min.compaction.lag.ms=-1", rejected: "min.compaction.lag.ms from 5 to 0"},
		{config: "min.compaction.lag.ms=5", set: "delete.retention.ms=0", unset: "min.compaction.lag.ms"},
		{set: "retention.ms=1", unset: ConfigDeletionProtection, rejected: "retention.ms"},
		{set: "retention.ms=-1", unset: ConfigDeletionProtection, rejected: "must change nothing else"},
		{config: "segment.ms=1", set: ConfigDeletionProtection + "=false", unset: "segment.ms", rejected: "must change nothing else"},
		{config: "segment.ms=1", set: "segment.ms=1", unset: ConfigDeletionProtection},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			m, change := newProtectedTopic(t, FeatureLevelUndelete, c.config), alterOrders(c.set, strings.Fields(c.unset)...)
			if c.rejected == "" {
				m.mustApply(change)
				return
			}
			m.requireRejected(change, reason.TopicProtected, c.rejected)
			topic, _ := m.state.View().Topic("orders")
			require.Equal(t, configOf(protection+c.config), topic.Config)
		})
	}
}

func TestProtectedTopicGainsPartitionsUnlessTheRequestLiftsTheProtection(t *testing.T) {
	m := newProtectedTopic(t, FeatureLevelUndelete, "")
	m.mustApply(growTo("orders", 2))
	change := alterOrders("", ConfigDeletionProtection)
	change.GetAlterTopic().Partitions = 3
	m.requireRejected(change, reason.TopicProtected, "must change nothing else")
}

func TestProtectionKeepsCompactionHeld(t *testing.T) {
	m := newProtectedTopic(t, FeatureLevelMerges-1, "cleanup.policy=compact")
	m.mustApply(setLevel(FeatureLevelUndelete))
	enable := NewCommand(&metav1.AlterTopic{Name: "orders", EnableCompaction: true})
	m.requireRejected(enable, reason.TopicProtected, "compaction from held to enabled")
}

func TestProtectionOfACopyStartsWithItsPromotion(t *testing.T) {
	p := newMirroringCluster(t, "")
	p.mustApply(setLevel(FeatureLevelUndelete))
	p.mustApply(changeOld(t, ordersTopic+`sync_topic {`+copiedConfig+`}`))
	p.mustApply(changeOld(t, ordersTopic+`sync_topic {`+copiedConfig+`config {key: "retention.ms" value: "1"}}`))
	p.mustApply(followSource(5))
	p.mustApply(changeOld(t, ordersTopic+`add_topic {name: "orders" uuid: "uuid-of-topic-02" partitions: 1 `+copiedConfig+`}`))
	p.mustApply(changeOld(t, `add_topic {name: "other" uuid: "uuid-of-topic-03" partitions: 1 `+copiedConfig+`}`))
	p.mustApply(changeOld(t, `topics: "uuid-of-topic-02" promote {force: true}`))

	p.requireRejected(deleteTopic(2, "orders"), reason.TopicProtected, liftCommand)
	reset := changeOld(t, `topics: "uuid-of-topic-02" add_topic {name: "orders" uuid: "uuid-of-topic-04" partitions: 1}`)
	p.requireRejected(reset, reason.TopicProtected, liftCommand)
	p.mustApply(changeOld(t, `pause {}`))
	p.mustApply(deleteTopic(3, "other"))
}

// The rules of protection repeat how compaction reads its configs, because Apply cannot use the table of configs.
func TestProtectionReadsTheConfigsOfCompactionAsCompactionDoes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		keys := rapid.SampledFrom([]string{ConfigMinCompactionLag, ConfigDeleteRetention})
		topic := &Topic{Config: rapid.MapOf(keys, rapid.StringMatching(`[-+ ]?[0-9]{0,20}x?`)).Draw(t, "config")}
		topic.Config[ConfigCleanupPolicy] = "compact"
		want, _ := topic.CompactionConfig()
		require.Equal(t, want.MinLagMs, topic.durationMs(ConfigMinCompactionLag, 0))
		require.Equal(t, want.DeleteRetentionMs, topic.durationMs(ConfigDeleteRetention, defaultDeleteRetentionMs))
	})
}
