package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/internal/units"
)

// The values of ConfigTimestampType, spelled as in Kafka.
const (
	createTime    = "CreateTime"
	logAppendTime = "LogAppendTime"
)

// defaultRetentionMs is the default of retention.ms: 7 days.
const defaultRetentionMs = 7 * 24 * 60 * 60 * 1000

// defaultQueueRetentionMs is the default of queue.retention.ms: 400 days, which covers a job that is due in a year.
const defaultQueueRetentionMs = 400 * 24 * 60 * 60 * 1000

// Unlimited is the value of retention.ms and retention.bytes that keeps everything.
const Unlimited = -1

const maxMessageBytesLimit = 64 << 20

// TopicConfig declares a topic config.
type TopicConfig struct {
	Key  string
	Type ConfigType
	// Default is empty if the default is a setting of the node.
	Default string
	// Synonym is the broker config that provides the default in Kafka. It is empty if Kafka lists none.
	Synonym string
	// Description explains the config to a user. It is empty if the config has no effect.
	Description string

	// values limits the valid values. If it is nil, every value of the type is valid.
	values configParser
	// kafkaValues is Kafka's syntax and range, if they are wider. Only Kafka clients may use them.
	kafkaValues configParser
	// usable limits the values that can take effect. CheckUsableConfig rejects others as new values. If they are stored
	// already, or a mirror copies them, they count as the default. It may be nil.
	usable configParser
	// extension marks a config that Apache Kafka does not have.
	extension bool
	// kafkaOnly marks a config that only Kafka clients may set. It is reported only for the topics that set it.
	kafkaOnly bool
}

// kafkaConfigs indexes topicConfigs by key, and configs omits those that only Kafka clients may set.
var configs, kafkaConfigs = indexConfigs()

func indexConfigs() (common, all map[string]TopicConfig) {
	common, all = make(map[string]TopicConfig), make(map[string]TopicConfig)
	for _, c := range topicConfigs {
		all[c.Key] = c
		if !c.kafkaOnly {
			common[c.Key] = c
		}
	}
	return common, all
}

// ConfigOf returns the declaration of a topic config, or the zero value if the key is unknown.
func ConfigOf(key string) TopicConfig { return kafkaConfigs[key] }

// DocumentedConfigs returns the topic configs that have an effect and that every API accepts, in the manual's order.
func DocumentedConfigs() []TopicConfig {
	return slices.DeleteFunc(slices.Clone(topicConfigs), func(c TopicConfig) bool { return c.kafkaOnly || c.Description == "" })
}

// ConfigDefault returns the default value of a topic config, or "" if the default is a setting of the node.
func ConfigDefault(key string) string { return ConfigOf(key).Default }

// ConfigDescription explains a topic config to a user.
func ConfigDescription(key string) string {
	return cmp.Or(ConfigOf(key).Description, "Stored for compatibility with Apache Kafka. It has no effect.")
}

// ConfigHasEffect reports whether a topic config changes what this binary does.
func ConfigHasEffect(key string) bool { return ConfigOf(key).Description != "" }

// ConfigNote says which value applies instead of the one that a topic's config has for a key, and why. It returns "" if
// that value applies, or if there is none. maxRecordBytes is the node's limit, or 0 if that is unknown.
func ConfigNote(config map[string]string, key string, maxRecordBytes int) string {
	stored, set := config[key]
	switch c := ConfigOf(key); {
	case set && c.usable != nil:
		if _, expected := c.usable(stored); expected != "" {
			return SubstitutionNote(stored, c.Default, "must be "+expected)
		}
	case set && key == ConfigMaxMessageBytes && maxRecordBytes > 0:
		if n, _ := strconv.ParseInt(stored, 10, 64); n > int64(maxRecordBytes) {
			return SubstitutionNote(stored, strconv.Itoa(maxRecordBytes), "must be at most the node's --max-record-bytes")
		}
	}
	return ""
}

// SubstitutionNote tells a user that the stored value of a config breaks a rule, and which value applies instead.
func SubstitutionNote(stored, applies, rule string) string {
	return fmt.Sprintf("The value %s cannot take effect (%s), so %s applies.", quoteShort(stored), rule, cmp.Or(applies, "no value"))
}

// usableConfig returns the value of a config with a usable range, or the default if the topic sets none in that range.
func (t *Topic) usableConfig(key string) string {
	c := ConfigOf(key)
	if stored, set := t.Config[key]; set {
		if _, expected := c.usable(stored); expected == "" {
			return stored
		}
	}
	return c.Default
}

// IsExtensionConfig reports whether a topic config is one of this binary's that Apache Kafka does not have.
func IsExtensionConfig(key string) bool { return ConfigOf(key).extension }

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
		switch {
		case strings.HasSuffix(key, ".ms"):
			if d, err := units.ParseDurationIn(value, time.Millisecond); err == nil && d >= time.Millisecond {
				out[key] = strconv.FormatInt(d.Milliseconds(), 10)
			}
		case strings.HasSuffix(key, ".bytes"):
			if n, err := units.ParseSize(value); err == nil {
				out[key] = strconv.FormatInt(n, 10)
			}
		default:
			if stored, expected := configs[key].parse(value); expected == "" {
				out[key] = stored
			}
		}
	}
	return out
}

// ValidateConfig checks topic configs before they are proposed. The error names the first invalid key in sorted order.
func ValidateConfig(config map[string]string) error { return checkConfigs(configs, config) }

// CheckUsableConfig returns an error if a change of a topic's configs introduces a value that cannot take effect. It
// accepts the values that the topic had before, so that they do not block other changes.
func CheckUsableConfig(before, after map[string]string) error {
	changed := func(key string) bool { return after[key] != before[key] } // No config with a usable range can be empty.
	for _, key := range slices.Sorted(maps.Keys(after)) {
		if usable := ConfigOf(key).usable; usable != nil && changed(key) {
			if _, expected := usable(after[key]); expected != "" {
				return fmt.Errorf("%s: got %s; must be %s", key, quoteShort(after[key]), expected)
			}
		}
	}
	t := &Topic{Config: after}
	least, _ := strconv.ParseInt(t.usableConfig(ConfigMinCompactionLag), 10, 64) // A usable value is an integer.
	most, _ := strconv.ParseInt(t.usableConfig(ConfigMaxCompactionLag), 10, 64)
	if least > most && (changed(ConfigMinCompactionLag) || changed(ConfigMaxCompactionLag)) {
		return fmt.Errorf("%s is %d; must be at most %s, which is %d", ConfigMinCompactionLag, least, ConfigMaxCompactionLag, most)
	}
	return nil
}

// ValidateConfigKey checks that a config key is known. Call it before proposing a command with that key.
func ValidateConfigKey(key string) error { return checkConfigKey(configs, key) }

func checkConfigs(known map[string]TopicConfig, config map[string]string) error {
	for _, key := range slices.Sorted(maps.Keys(config)) {
		if err := checkConfigValue(known, key, config[key]); err != nil {
			return err
		}
	}
	return nil
}

func checkConfigKey(known map[string]TopicConfig, key string) error {
	if _, ok := known[key]; !ok {
		return fmt.Errorf("unknown topic config %s; valid configs are %s", quoteShort(key), strings.Join(slices.Sorted(maps.Keys(known)), ", "))
	}
	return nil
}

func checkConfigValue(known map[string]TopicConfig, key, value string) error {
	if err := checkConfigKey(known, key); err != nil {
		return err
	}
	if _, expected := known[key].parse(value); expected != "" {
		return fmt.Errorf("%s: got %s; must be %s", key, quoteShort(value), expected)
	}
	return nil
}

// EffectiveConfig is the parsed config of a topic, with defaults applied.
type EffectiveConfig struct {
	// RetentionMs is how long records are kept, or Unlimited.
	RetentionMs int64
	// QueueRetentionMs replaces a lower RetentionMs for the records that wait in a queue. It may be Unlimited.
	QueueRetentionMs int64
	// RetentionBytes is how many bytes of segments each partition keeps, or Unlimited.
	RetentionBytes int64
	// MaxMessageBytes limits the size of a record. If it is 0, the node's limit applies.
	MaxMessageBytes int64
	// Compacted requires a key in every record.
	Compacted bool
	// ConditionalAppend enables the record header with which Kafka clients name an expected offset.
	ConditionalAppend bool
	// DeadLetters lets queues write their dead letters to the topic.
	DeadLetters bool
	// AppendTime replaces the producer's timestamps with the broker's time.
	AppendTime bool
	// TimestampBeforeMs and TimestampAfterMs limit how far a record's timestamp may be before or after the broker's
	// time. They default to Unlimited.
	TimestampBeforeMs, TimestampAfterMs int64
}

// WaitingRetentionMs returns how long the records that wait in a queue are kept, or Unlimited.
func (c EffectiveConfig) WaitingRetentionMs() int64 {
	if c.RetentionMs == Unlimited || c.QueueRetentionMs == Unlimited {
		return Unlimited
	}
	return max(c.RetentionMs, c.QueueRetentionMs)
}

// ExceedsHalfTheRetention reports whether a duration is more than half of a limited retention.ms.
func (c EffectiveConfig) ExceedsHalfTheRetention(d time.Duration) bool {
	return c.RetentionMs != Unlimited && d.Milliseconds() > c.RetentionMs/2
}

// EffectiveConfig returns the topic's config with defaults. Apply uses the retention limits for deletion protection, so
// a change to them needs a feature level.
func (t *Topic) EffectiveConfig() EffectiveConfig {
	c := EffectiveConfig{
		RetentionMs: defaultRetentionMs, RetentionBytes: Unlimited, TimestampBeforeMs: Unlimited, TimestampAfterMs: Unlimited,
		QueueRetentionMs: defaultQueueRetentionMs,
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
	set(ConfigQueueRetentionMs, Unlimited, &c.QueueRetentionMs)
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
	c.DeadLetters = isTrue(t.Config[ConfigDeadLetters])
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
var level4Configs = map[string]TopicConfig{
	"retention.ms":      {values: positiveOrUnlimited},
	"retention.bytes":   {values: positiveOrUnlimited},
	"max.message.bytes": {values: between(1, 64<<20)},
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
