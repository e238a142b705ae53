package fsm

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/internal/units"
)

// Topic config keys.
const (
	ConfigRetentionMs     = "retention.ms"
	ConfigRetentionBytes  = "retention.bytes"
	ConfigMaxMessageBytes = "max.message.bytes"
	// ConfigTimestampType selects the source of a record's timestamp: the producer or the broker.
	ConfigTimestampType = "message.timestamp.type"
	// ConfigTimestampBefore and ConfigTimestampAfter limit how far a producer's timestamp may be from the broker's
	// time.
	ConfigTimestampBefore = "message.timestamp.before.max.ms"
	ConfigTimestampAfter  = "message.timestamp.after.max.ms"
	// ConfigCleanupPolicy is "delete", "compact", or both. Without "delete", retention by age or size is disabled. With
	// "compact", every record must have a key, and compaction removes the older records of each key.
	ConfigCleanupPolicy = "cleanup.policy"
	// ConfigConditionalAppend makes the writes of Kafka clients conditional if they have a certain record header.
	ConfigConditionalAppend = "conditional.append.enable"
	// The remaining keys control compaction. CompactionConfig describes them.
	ConfigMinDirtyRatio    = "min.cleanable.dirty.ratio"
	ConfigMinCompactionLag = "min.compaction.lag.ms"
	ConfigMaxCompactionLag = "max.compaction.lag.ms"
	ConfigDeleteRetention  = "delete.retention.ms"
	ConfigSegmentMs        = "segment.ms"
)

// The values of ConfigTimestampType, spelled as in Kafka.
const (
	createTime    = "CreateTime"
	logAppendTime = "LogAppendTime"
)

// defaultRetentionMs is the default of retention.ms: 7 days.
const defaultRetentionMs = 7 * 24 * 60 * 60 * 1000

// Unlimited is the value of retention.ms and retention.bytes that keeps everything.
const Unlimited = -1

const maxMessageBytesLimit = 64 << 20

// configBounds describes the valid values of a config: an integer from lowest to highest (or -1, if unlimited is set),
// or one of the strings in choices. The first choice is the default.
type configBounds struct {
	lowest, highest int64
	unlimited       bool
	choices         []string
	// defaultValue is set for inertConfigs, compactionConfigs and schemaConfigs. Unless parse is set, a value must have
	// the same type as the default.
	defaultValue *string
	parse        kafkaParser
}

// configs lists the topic configs that this binary knows, with the ranges that the gRPC API accepts. The ranges for
// Kafka clients are in kafkaConfigs. The proposer validates against this table. Apply must not use it, because another
// version may have a different table.
var configs = map[string]configBounds{
	ConfigRetentionMs:     {lowest: 1, highest: math.MaxInt64, unlimited: true},
	ConfigRetentionBytes:  {lowest: 1, highest: math.MaxInt64, unlimited: true},
	ConfigMaxMessageBytes: {lowest: 1, highest: maxMessageBytesLimit},
	ConfigTimestampType:   {choices: []string{createTime, logAppendTime}},
	ConfigTimestampBefore: {lowest: 0, highest: math.MaxInt64},
	ConfigTimestampAfter:  {lowest: 0, highest: math.MaxInt64},
	ConfigCleanupPolicy:   {choices: []string{"delete", "compact", "compact,delete", "delete,compact"}},

	ConfigConditionalAppend: {choices: []string{"false", "true"}},
}

// inertConfigs lists Kafka's topic configs that have no effect in StreamHouse, with their defaults. They are stored and
// reported so that Kafka applications can create their topics.
var inertConfigs = [][2]string{
	{"compression.gzip.level", "-1"},
	{"compression.lz4.level", "9"},
	{"compression.type", "producer"},
	{"compression.zstd.level", "3"},
	{"errors.deadletterqueue.group.enable", "false"},
	{"file.delete.delay.ms", "60000"},
	{"flush.messages", "1"},
	{"flush.ms", "0"},
	{"follower.replication.throttled.replicas", ""},
	{"index.interval.bytes", "4096"},
	{"leader.replication.throttled.replicas", ""},
	{"local.retention.bytes", "-2"},
	{"local.retention.ms", "-2"},
	{"max.decompressed.message.bytes", "2147483639"},
	{"min.insync.replicas", "2"},
	{"preallocate", "false"},
	{"remote.copy.lag.bytes", "-1"},
	{"remote.copy.lag.ms", "0"},
	{"remote.log.copy.disable", "false"},
	{"remote.log.delete.on.disable", "false"},
	{"remote.storage.enable", "false"},
	{"segment.bytes", "1073741824"},
	{"segment.index.bytes", "10485760"},
	{"segment.jitter.ms", "0"},
	{"unclean.leader.election.enable", "false"},
}

// compactionConfigs lists the configs of compaction with their defaults. Only the type of a value is validated, because
// a release accepted every value of that type.
var compactionConfigs = [][2]string{
	{ConfigDeleteRetention, "86400000"},
	{ConfigMaxCompactionLag, "9223372036854775807"},
	{ConfigMinDirtyRatio, "0.5"},
	{ConfigMinCompactionLag, "0"},
	{ConfigSegmentMs, "604800000"},
}

func init() {
	for _, c := range slices.Concat(inertConfigs, compactionConfigs) {
		configs[c[0]] = configBounds{defaultValue: &c[1]}
	}
	maps.Copy(configs, schemaConfigs)
}

// ConfigDefault returns the default value of a topic config, or "" if the default is a setting of the node.
func ConfigDefault(key string) string {
	switch key {
	case ConfigRetentionMs:
		return strconv.Itoa(defaultRetentionMs)
	case ConfigRetentionBytes:
		return strconv.Itoa(Unlimited)
	case ConfigTimestampBefore, ConfigTimestampAfter:
		return strconv.Itoa(math.MaxInt64)
	}
	b := configs[key]
	switch {
	case b.defaultValue != nil:
		return *b.defaultValue
	case b.choices != nil:
		return b.choices[0]
	default:
		return ""
	}
}

// checkInertValue checks that a value has the same type as the default.
func checkInertValue(key, value, defaultValue string) error {
	parse, kind := func(string) error { return nil }, "text"
	if _, err := strconv.ParseInt(defaultValue, 10, 64); err == nil {
		parse, kind = func(s string) error { _, err := strconv.ParseInt(s, 10, 64); return err }, "an integer"
	} else if _, err := strconv.ParseFloat(defaultValue, 64); err == nil {
		parse, kind = func(s string) error { _, err := strconv.ParseFloat(s, 64); return err }, "a number"
	} else if _, err := strconv.ParseBool(defaultValue); err == nil {
		parse, kind = func(s string) error { _, err := strconv.ParseBool(s); return err }, "true or false"
	}
	if parse(value) != nil {
		return fmt.Errorf("%s: got %s; must be %s", key, quoteShort(value), kind)
	}
	return nil
}

// ConfigKeys returns the sorted keys of all topic configs that this binary knows.
func ConfigKeys() []string { return slices.Sorted(maps.Keys(configs)) }

// listedConfigKeys is the sorted list of configs that are reported even if a topic does not set them.
var listedConfigKeys = sync.OnceValue(ConfigKeys)

// ConfigKeys returns the sorted union of the known configs and those that the topic sets. The caller must not modify
// the result.
func (t *Topic) ConfigKeys() []string {
	keys := slices.Clip(listedConfigKeys())
	for key := range t.Config {
		if i, listed := slices.BinarySearch(keys, key); !listed {
			keys = slices.Insert(keys, i, key)
		}
	}
	return keys
}

// NormalizeConfig converts values to the form that is stored, such as 7d or 10GB to plain numbers. It leaves invalid
// values unchanged, for ValidateConfig to check.
func NormalizeConfig(config map[string]string) map[string]string {
	out := make(map[string]string, len(config))
	for key, value := range config {
		out[key] = value
		if strings.HasPrefix(strings.TrimSpace(value), "-") {
			continue
		}
		switch parse := configs[key].parse; {
		case parse != nil:
			if stored, expected := parse(value); expected == "" {
				out[key] = stored
			}
		case strings.HasSuffix(key, ".ms"):
			if d, err := units.ParseDurationIn(value, time.Millisecond); err == nil && d >= time.Millisecond {
				out[key] = strconv.FormatInt(d.Milliseconds(), 10)
			}
		case strings.HasSuffix(key, ".bytes"):
			if n, err := units.ParseSize(value); err == nil {
				out[key] = strconv.FormatInt(n, 10)
			}
		}
	}
	return out
}

// ValidateConfig checks topic configs before they are proposed. The error names the first invalid key in sorted order.
func ValidateConfig(config map[string]string) error { return checkConfigs(configs, config) }

// ValidateConfigKey checks that a config key is known. Call it before proposing a command with that key.
func ValidateConfigKey(key string) error { return checkConfigKey(configs, key) }

func checkConfigs(known map[string]configBounds, config map[string]string) error {
	for _, key := range slices.Sorted(maps.Keys(config)) {
		if err := checkConfigValue(known, key, config[key]); err != nil {
			return err
		}
	}
	return nil
}

func checkConfigKey(known map[string]configBounds, key string) error {
	if _, ok := known[key]; !ok {
		return fmt.Errorf("unknown topic config %s; valid configs are %s", quoteShort(key), strings.Join(slices.Sorted(maps.Keys(known)), ", "))
	}
	return nil
}

func checkConfigValue(known map[string]configBounds, key, value string) error {
	if err := checkConfigKey(known, key); err != nil {
		return err
	}
	b := known[key]
	if b.parse != nil {
		if _, expected := b.parse(value); expected != "" {
			return fmt.Errorf("%s: got %s; must be %s", key, quoteShort(value), expected)
		}
		return nil
	}
	if b.defaultValue != nil {
		return checkInertValue(key, value, *b.defaultValue)
	}
	if b.choices != nil {
		if !slices.Contains(b.choices, value) {
			return fmt.Errorf("%s: got %s; must be %s", key, quoteShort(value), strings.Join(b.choices, " or "))
		}
		return nil
	}
	n, err := strconv.ParseInt(value, 10, 64)
	if err == nil && (n >= b.lowest && n <= b.highest || b.unlimited && n == Unlimited) {
		return nil
	}
	bounds := fmt.Sprintf("an integer from %d to %d", b.lowest, b.highest)
	if b.unlimited {
		bounds += ", or -1 for no limit"
	}
	return fmt.Errorf("%s: got %s; must be %s", key, quoteShort(value), bounds)
}

// EffectiveConfig is the parsed config of a topic, with defaults applied.
type EffectiveConfig struct {
	// RetentionMs is how long records are kept, or Unlimited.
	RetentionMs int64
	// RetentionBytes is how many bytes of segments each partition keeps, or Unlimited.
	RetentionBytes int64
	// MaxMessageBytes limits the size of a record. If it is 0, the node's limit applies.
	MaxMessageBytes int64
	// Compacted requires a key in every record.
	Compacted bool
	// ConditionalAppend enables the record header with which Kafka clients name an expected offset.
	ConditionalAppend bool
	// AppendTime replaces the producer's timestamps with the broker's time.
	AppendTime bool
	// TimestampBeforeMs and TimestampAfterMs limit how far a record's timestamp may be before or after the broker's
	// time. They default to Unlimited.
	TimestampBeforeMs, TimestampAfterMs int64
}

// EffectiveConfig returns the topic's config with defaults.
func (t *Topic) EffectiveConfig() EffectiveConfig {
	c := EffectiveConfig{
		RetentionMs: defaultRetentionMs, RetentionBytes: Unlimited, TimestampBeforeMs: Unlimited, TimestampAfterMs: Unlimited,
	}
	if len(t.Config) == 0 {
		return c
	}
	set := func(key string, lowest int64, field *int64) bool {
		v, ok := t.Config[key]
		if !ok {
			return false
		}
		n, err := strconv.ParseInt(v, 10, 64)
		if ok = err == nil && n >= lowest; ok {
			*field = n
		}
		return ok
	}
	set(ConfigRetentionMs, Unlimited, &c.RetentionMs)
	set(ConfigRetentionBytes, 0, &c.RetentionBytes) // Every negative value means no limit.
	if set(ConfigMaxMessageBytes, 0, &c.MaxMessageBytes) {
		c.MaxMessageBytes = max(c.MaxMessageBytes, 1) // 0 would select the node's limit. A limit of 1 rejects every batch, as intended.
	}
	if set(configTimestampDifference, 0, &c.TimestampBeforeMs) {
		c.TimestampAfterMs = c.TimestampBeforeMs
	}
	set(ConfigTimestampBefore, 0, &c.TimestampBeforeMs)
	set(ConfigTimestampAfter, 0, &c.TimestampAfterMs)
	c.ConditionalAppend = t.Config[ConfigConditionalAppend] == "true"
	c.AppendTime = t.Config[ConfigTimestampType] == logAppendTime
	if policy, ok := t.Config[ConfigCleanupPolicy]; ok {
		c.Compacted = t.hasCompactPolicy()
		if !strings.Contains(policy, "delete") {
			c.RetentionMs, c.RetentionBytes = Unlimited, Unlimited
		}
	}
	return c
}

// maxConfigs limits the number of configs of one topic at FeatureLevelConfigs and above.
const maxConfigs = 100

// level4Configs lists the configs that Apply accepts below FeatureLevelConfigs. It must never change, because a cluster
// below that level may include older releases that validate against this table.
var level4Configs = map[string]configBounds{
	"retention.ms":      {lowest: 1, highest: math.MaxInt64, unlimited: true},
	"retention.bytes":   {lowest: 1, highest: math.MaxInt64, unlimited: true},
	"max.message.bytes": {lowest: 1, highest: 64 << 20},
}

// ConfigLevel returns the feature level that a known config key requires.
func ConfigLevel(key string) uint32 {
	if _, ok := level4Configs[key]; ok {
		return 0
	}
	return FeatureLevelConfigs
}

// acceptConfig validates topic configs in Apply. It depends only on the command and the feature level, so that all
// replicas reach the same result.
func acceptConfig(level uint32, config map[string]string) error {
	if level < FeatureLevelConfigs {
		return checkConfigs(level4Configs, config)
	}
	if len(config) > maxConfigs {
		return fmt.Errorf("topic has %d configs; the limit is %d", len(config), maxConfigs)
	}
	for _, key := range slices.Sorted(maps.Keys(config)) {
		if err := acceptConfigKey(level, key); err != nil {
			return err
		}
		if n, limit := len(config[key]), configBytesLimit(level, key); n > limit {
			return fmt.Errorf("%s: value has %d bytes; the limit is %d", key, n, limit)
		}
	}
	return nil
}

func acceptConfigKey(level uint32, key string) error {
	if level < FeatureLevelConfigs {
		return checkConfigKey(level4Configs, key)
	}
	return validateName(key, maxNameBytes)
}
