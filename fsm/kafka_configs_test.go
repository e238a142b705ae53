package fsm

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

const throttledReplicas = "leader.replication.throttled.replicas"

func TestParseKafkaConfig(t *testing.T) {
	const rejected = "rejected"
	for _, c := range [][3]string{
		{ConfigRetentionMs, " +0\t", "0"},
		{ConfigRetentionMs, "2d", "172800000"},
		{ConfigRetentionMs, "-2", rejected},
		{ConfigRetentionMs, "", rejected},
		{ConfigRetentionBytes, "-77", "-77"},
		{ConfigMaxMessageBytes, "2147483647", "2147483647"},
		{ConfigMaxMessageBytes, "2147483648", rejected},
		{ConfigMaxMessageBytes, "-1", rejected},
		{ConfigTimestampType, " LogAppendTime ", "LogAppendTime"},
		{ConfigTimestampType, "createtime", rejected},
		{ConfigCleanupPolicy, " delete ,\tcompact,delete", "delete,compact"},
		{ConfigCleanupPolicy, " ", ""},
		{ConfigCleanupPolicy, "compact,", rejected},
		{"preallocate", " tRuE", "true"},
		{"preallocate", "1", "1"},
		{"preallocate", "yes", rejected},
		{"min.cleanable.dirty.ratio", "0.25f", "0.25"},
		{"min.insync.replicas", "0", "0"},
		{"segment.bytes", "many", rejected},
		{"compression.type", "zip", "zip"},
		{"compression.type", "\xff", rejected},
		{"compression.type", strings.Repeat("z", maxStringBytes+1), rejected},
		{throttledReplicas, "0:1, 1:2", "0:1,1:2"},
		{"message.format.version", "2.8-IV1", "2.8-IV1"},
		{"no.such.key", "1", rejected},
	} {
		stored, err := ParseKafkaConfig(c[0], c[1])
		if err != nil {
			require.ErrorContains(t, err, c[0])
			stored = rejected
		}
		require.Equal(t, c[2], stored, "%s=%.20q", c[0], c[1])
	}
}

func TestEffectiveKafkaConfigs(t *testing.T) {
	effective := func(key, value string) EffectiveConfig {
		return (&Topic{Config: map[string]string{key: value}}).EffectiveConfig()
	}
	require.Zero(t, effective(ConfigRetentionMs, "0").RetentionMs)
	require.Zero(t, effective(ConfigRetentionBytes, "0").RetentionBytes)
	require.EqualValues(t, Unlimited, effective(ConfigRetentionBytes, "-9").RetentionBytes)
	require.EqualValues(t, Unlimited, effective(ConfigCleanupPolicy, "").RetentionMs)
	require.EqualValues(t, 1, effective(ConfigMaxMessageBytes, "0").MaxMessageBytes)
	require.EqualValues(t, 200<<20, effective(ConfigMaxMessageBytes, "209715200").MaxMessageBytes)
	require.EqualValues(t, 40, effective(configTimestampDifference, "40").TimestampAfterMs)
}

// checkKafkaConfig asserts three properties:
//   - The Kafka listener accepts every value that the gRPC API accepts.
//   - Apply accepts the stored value.
//   - An older release reads the stored value correctly, unless the value requires FeatureLevelKafkaRules.
func checkKafkaConfig(t tester, key, value string) {
	t.Helper()
	stored, err := ParseKafkaConfig(key, value)
	if err != nil {
		native := NormalizeConfig(map[string]string{key: value})
		require.True(t, ValidateConfig(native) != nil || len(value) > maxStringBytes || strings.ToValidUTF8(value, "") != value, "%s=%q", key, value)
		return
	}
	again, err := ParseKafkaConfig(key, stored)
	require.NoError(t, err)
	require.Equal(t, stored, again)
	config := map[string]string{key: stored}
	level := max(ConfigValueLevel(key, stored), FeatureLevelConfigs)
	require.NoError(t, acceptConfig(level, config))
	if level < FeatureLevelKafkaRules && ValidateConfig(config) != nil {
		got, ignored := (&Topic{Config: config}).EffectiveConfig(), new(Topic).EffectiveConfig()
		if got.MaxMessageBytes > maxMessageBytesLimit {
			got.MaxMessageBytes = 0 // The node's limit is lower.
		}
		require.Equal(t, ignored, got, "%s=%q", key, stored)
	}
}

func TestKafkaConfigProperties(t *testing.T) {
	keys := slices.Sorted(maps.Keys(kafkaConfigs))
	parts := []string{"0", "1", "-", "+", "2", "99999999", " ", ",", "compact", "delete", "TRUE", "d", "GB", ".", "CreateTime", "\x00"}
	rapid.Check(t, func(t *rapid.T) {
		value := strings.Join(rapid.SliceOfN(rapid.SampledFrom(parts), 0, 4).Draw(t, "value"), "")
		for _, key := range keys {
			checkKafkaConfig(t, key, value)
		}
	})
}

func FuzzParseKafkaConfig(f *testing.F) {
	f.Add(ConfigCleanupPolicy, "delete , compact")
	f.Add(ConfigRetentionBytes, "-3")
	f.Add(throttledReplicas, strings.Repeat("7", 2*maxStringBytes))
	f.Fuzz(func(t *testing.T, key, value string) { checkKafkaConfig(t, key, value) })
}
