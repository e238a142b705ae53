package fsm

import (
	"maps"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// These are the extremes that the releases have stored through every API. Never remove one.
func TestReleasedTopicConfigValuesStayValid(t *testing.T) {
	const largest = "9223372036854775807"
	integers, text := []string{"-9223372036854775808", "0", "+7", largest}, []string{"", "a b", "é,,"}
	booleans := []string{"1", "t", "T", "TRUE", "true", "True", "0", "f", "F", "FALSE", "false", "False"}
	released := map[string][]string{
		"retention.ms retention.bytes queue.retention.ms": {"-1", "1", largest},
		"max.message.bytes":         {"1", "64MiB"},
		"cleanup.policy":            {"delete", "compact", "compact,delete", "delete,compact"},
		"min.cleanable.dirty.ratio": {"-1", "7", "NaN", "Inf", "1e-3"},
		"message.timestamp.type":    {"CreateTime", "LogAppendTime"},
		"schema.validation":         {"off", "observe", "id", "payload"},

		"conditional.append.enable deletion.protection.enable":                      {"true", "false"},
		"message.timestamp.before.max.ms message.timestamp.after.max.ms":            {"0", "7d", largest},
		"confluent.key.schema.validation confluent.value.schema.validation":         {"tRue", "false"},
		"confluent.key.subject.name.strategy confluent.value.subject.name.strategy": {"TopicNameStrategy", "RecordNameStrategy", "TopicRecordNameStrategy"},
		"confluent.schema.validation.context.name":                                  {"default", "sales"},

		"compression.type follower.replication.throttled.replicas leader.replication.throttled.replicas": text,

		`errors.deadletterqueue.group.enable preallocate remote.log.copy.disable remote.log.delete.on.disable remote.storage.enable
		unclean.leader.election.enable`: booleans,

		`compression.gzip.level compression.lz4.level compression.zstd.level delete.retention.ms file.delete.delay.ms flush.messages
		flush.ms index.interval.bytes local.retention.bytes local.retention.ms max.compaction.lag.ms max.decompressed.message.bytes
		min.compaction.lag.ms min.insync.replicas remote.copy.lag.bytes remote.copy.lag.ms segment.bytes segment.index.bytes
		segment.jitter.ms segment.ms`: integers,
	}
	untested := maps.Clone(configs)
	for keys, values := range released {
		for key := range strings.FieldsSeq(keys) {
			delete(untested, key)
			for _, value := range values {
				require.NoError(t, ValidateConfig(NormalizeConfig(map[string]string{key: value})))
				_, err := ParseKafkaConfig(key, value)
				require.NoError(t, err)
			}
		}
	}
	require.Empty(t, untested, "every config needs a row")
}

func TestEverySpellingOfABooleanTakesEffect(t *testing.T) {
	for value, want := range map[string]bool{"1": true, "t": true, "T": true, "true": true, "0": false, "f": false, "F": false} {
		stored, err := ParseKafkaConfig(ConfigDeadLetters, value)
		require.NoError(t, err)
		require.Equal(t, value, stored)
		require.Equal(t, want, (&Topic{Config: map[string]string{ConfigDeadLetters: stored}}).EffectiveConfig().DeadLetters, value)
	}
	for _, value := range []string{"yes", "", " 1", "2"} {
		_, err := ParseKafkaConfig(ConfigDeadLetters, value)
		require.Error(t, err, value)
		require.Error(t, ValidateConfig(map[string]string{ConfigDeadLetters: value}), value)
	}
}

func TestUnusableTopicConfigsAreExplained(t *testing.T) {
	defaults, _ := (&Topic{Config: map[string]string{ConfigCleanupPolicy: "compact"}}).CompactionConfig()
	for key, values := range map[string][2]string{ // an unusable value, and a usable one
		ConfigMinDirtyRatio: {"NaN", "1"}, ConfigMinCompactionLag: {"-1", "0"}, ConfigMaxCompactionLag: {"0", "1"},
		ConfigDeleteRetention: {"-1", "0"}, ConfigSegmentMs: {"0", "1"},
	} {
		topic := &Topic{Config: map[string]string{ConfigCleanupPolicy: "compact", key: values[0]}}
		got, _ := topic.CompactionConfig()
		require.Equal(t, defaults, got, key)
		require.Contains(t, ConfigNote(topic.Config, key, 0), "so "+ConfigDefault(key)+" applies")
		require.Empty(t, ConfigNote(map[string]string{key: values[1]}, key, 0))
		require.Empty(t, ConfigNote(nil, key, 0))
	}
	config := map[string]string{ConfigMaxMessageBytes: "2000"}
	require.Contains(t, ConfigNote(config, ConfigMaxMessageBytes, 1999), "so 1999 applies")
	require.Empty(t, ConfigNote(config, ConfigMaxMessageBytes, 2000))
}

func TestBooleanConfigsIgnoreLetterCase(t *testing.T) {
	for key, c := range configs {
		if c.Type == BoolConfig {
			require.Equal(t, "true", NormalizeConfig(map[string]string{key: "tRUE"})[key], key)
		}
	}
}
