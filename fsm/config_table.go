package fsm

import (
	"math"
	"strconv"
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
	// ConfigDeadLetters lets queues write their dead letters to the topic.
	ConfigDeadLetters = "errors.deadletterqueue.group.enable"
	// ConfigQueueRetentionMs replaces a lower retention.ms for the records that wait in a queue.
	ConfigQueueRetentionMs = "queue.retention.ms"
	// ConfigDeletionProtection rejects the requests that could delete the topic or its records.
	ConfigDeletionProtection = "deletion.protection.enable"
	// The remaining keys control compaction. CompactionConfig describes them.
	ConfigMinDirtyRatio    = "min.cleanable.dirty.ratio"
	ConfigMinCompactionLag = "min.compaction.lag.ms"
	ConfigMaxCompactionLag = "max.compaction.lag.ms"
	ConfigDeleteRetention  = "delete.retention.ms"
	ConfigSegmentMs        = "segment.ms"
)

// The topic configs that control schema validation. SchemaValidation describes how they combine.
const (
	ConfigSchemaValidation     = "schema.validation"
	ConfigKeyValidation        = "confluent.key.schema.validation"
	ConfigValueValidation      = "confluent.value.schema.validation"
	ConfigKeySubjectStrategy   = "confluent.key.subject.name.strategy"
	ConfigValueSubjectStrategy = "confluent.value.subject.name.strategy"
	ConfigSchemaContext        = "confluent.schema.validation.context.name"
)

// configTimestampDifference is the predecessor of ConfigTimestampBefore and ConfigTimestampAfter. If it is set, it is
// the default for both.
const configTimestampDifference = "message.timestamp.difference.max.ms"

// topicConfigs declares every topic config that this binary knows. Validation, DescribeConfigs, the help of the command
// line and the table in the manual all follow from it; run `make generate` after a change.
//
// Only the proposer validates against this table. Apply must not use it, because another version may have other rows.
//
// A value that a release has stored must stay valid. If a config gains an effect, restrict it with usable.
var topicConfigs = []TopicConfig{
	{
		Key: ConfigRetentionMs, Type: LongConfig, Default: strconv.Itoa(defaultRetentionMs),
		Description: "How long records are retained after their upload. -1 means no limit.",
		values:      positiveOrUnlimited, kafkaValues: integerIn(Unlimited, math.MaxInt64),
	},
	{
		Key: ConfigRetentionBytes, Type: LongConfig, Default: strconv.Itoa(Unlimited), Synonym: "log.retention.bytes",
		Description: "The maximum number of bytes that each partition retains. -1 means no limit.",
		values:      positiveOrUnlimited, kafkaValues: anyInteger,
	},
	{
		Key: ConfigMaxMessageBytes, Type: IntConfig, Synonym: "message.max.bytes",
		Description: "The maximum size of a write. The node's own limit applies if it is lower.",
		values:      between(1, maxMessageBytesLimit), kafkaValues: integerIn(0, math.MaxInt32),
	},
	{
		Key: ConfigCleanupPolicy, Type: ListConfig, Default: "delete", Synonym: "log.cleanup.policy",
		Description: "With delete, retention applies. With compact, every record needs a key, and the older values of each key are removed.",
		values:      oneOf("delete", "compact", "compact,delete", "delete,compact"), kafkaValues: parseCleanupPolicy,
	},
	{
		Key: ConfigDeletionProtection, Type: BoolConfig, Default: "false", extension: true,
		Description: "Whether to reject the deletion of the topic, a trim, and a config change that can delete records.",
		values:      parseBoolean,
	},

	// A release has stored every value of their types for the configs of compaction.
	{
		Key: ConfigMinDirtyRatio, Type: DoubleConfig, Default: "0.5", Synonym: "log.cleaner.min.cleanable.ratio",
		Description: "The share of uncompacted bytes above which a partition is compacted.",
		usable:      parseRatio,
	},
	{
		Key: ConfigMinCompactionLag, Type: LongConfig, Default: "0", Synonym: "log.cleaner.min.compaction.lag.ms",
		Description: "How long after its upload a record is safe from compaction.",
		usable:      between(0, math.MaxInt64),
	},
	{
		Key: ConfigMaxCompactionLag, Type: LongConfig, Default: "9223372036854775807", Synonym: "log.cleaner.max.compaction.lag.ms",
		Description: "How long after its upload a record causes a compaction, regardless of the dirty ratio.",
		usable:      between(1, math.MaxInt64),
	},
	{
		Key: ConfigDeleteRetention, Type: LongConfig, Default: strconv.Itoa(defaultDeleteRetentionMs), Synonym: "log.cleaner.delete.retention.ms",
		Description: "How long a tombstone is retained after compaction has removed the older values of its key.",
		usable:      between(0, math.MaxInt64),
	},
	{
		Key: ConfigSegmentMs, Type: LongConfig, Default: "604800000",
		Description: "The longest time for which a few uncompacted records wait for more before they are compacted.",
		usable:      between(1, math.MaxInt64),
	},

	{
		Key: ConfigTimestampType, Type: StringConfig, Default: createTime, Synonym: "log.message.timestamp.type",
		Description: "Whether a record's timestamp is set by the producer or is its arrival time.",
		values:      oneOf(createTime, logAppendTime),
	},
	{
		Key: ConfigTimestampBefore, Type: LongConfig, Default: strconv.Itoa(math.MaxInt64), Synonym: "log.message.timestamp.before.max.ms",
		Description: "How much earlier than its arrival time a record's timestamp may be.",
		values:      between(0, math.MaxInt64), kafkaValues: integerIn(0, math.MaxInt64),
	},
	{
		Key: ConfigTimestampAfter, Type: LongConfig, Default: strconv.Itoa(math.MaxInt64), Synonym: "log.message.timestamp.after.max.ms",
		Description: "How much later than its arrival time a record's timestamp may be.",
		values:      between(0, math.MaxInt64), kafkaValues: integerIn(0, math.MaxInt64),
	},
	{
		Key: ConfigDeadLetters, Type: BoolConfig, Default: "false",
		Description: "Whether queues may write their dead letters to the topic.",
		values:      parseLenientBoolean, kafkaValues: parseBoolean,
	},
	{
		Key: ConfigQueueRetentionMs, Type: LongConfig, Default: strconv.Itoa(defaultQueueRetentionMs), extension: true,
		Description: "How long after their upload records are retained beyond retention.ms while they wait in a queue or for a redrive. -1 means no limit.",
		values:      positiveOrUnlimited,
	},
	{
		Key: ConfigConditionalAppend, Type: BoolConfig, Default: "false", extension: true,
		Description: "Whether a record from a Kafka client is stored only at the offset that its header streamhouse-expected-offset names.",
		values:      parseBoolean,
	},
	{
		Key: ConfigSchemaValidation, Type: StringConfig, Default: string(ValidationOff), extension: true,
		Description: "How records are validated against the schema registry: off, observe (only count), id (the schema ID) or payload (the ID and the data).",
		values:      parseValidationMode,
	},
	{
		Key: ConfigValueValidation, Type: BoolConfig, Default: "false", extension: true,
		Description: "Whether values are validated against the schema registry. Unless schema.validation is set, true validates their schema IDs.",
		values:      parseBoolean,
	},
	{
		Key: ConfigKeyValidation, Type: BoolConfig, Default: "false", extension: true,
		Description: "Whether keys are validated against the schema registry. Unless schema.validation is set, true validates their schema IDs.",
		values:      parseBoolean,
	},
	{
		Key: ConfigValueSubjectStrategy, Type: StringConfig, Default: strategyPackage + string(TopicNameStrategy), extension: true,
		Description: "The strategy that names the subject under which the schema of a validated value must be registered.",
		values:      parseSubjectStrategy,
	},
	{
		Key: ConfigKeySubjectStrategy, Type: StringConfig, Default: strategyPackage + string(TopicNameStrategy), extension: true,
		Description: "The strategy that names the subject under which the schema of a validated key must be registered.",
		values:      parseSubjectStrategy,
	},
	{
		Key: ConfigSchemaContext, Type: StringConfig, Default: defaultContextName, extension: true,
		Description: "The schema context in which the subjects and the schema IDs of validated records are looked up.",
		values:      parseSchemaContext,
	},

	// These configs have no effect. They are stored and reported so that Kafka applications can create their topics.
	{Key: "compression.gzip.level", Type: IntConfig, Default: "-1", Synonym: "compression.gzip.level"},
	{Key: "compression.lz4.level", Type: IntConfig, Default: "9", Synonym: "compression.lz4.level"},
	{Key: "compression.type", Type: StringConfig, Default: "producer", Synonym: "compression.type"},
	{Key: "compression.zstd.level", Type: IntConfig, Default: "3", Synonym: "compression.zstd.level"},
	{Key: "file.delete.delay.ms", Type: LongConfig, Default: "60000", Synonym: "log.segment.delete.delay.ms"},
	{Key: "flush.messages", Type: LongConfig, Default: "1", Synonym: "log.flush.interval.messages"},
	{Key: "flush.ms", Type: LongConfig, Default: "0"},
	{Key: "follower.replication.throttled.replicas", Type: ListConfig},
	{Key: "index.interval.bytes", Type: IntConfig, Default: "4096", Synonym: "log.index.interval.bytes"},
	{Key: "leader.replication.throttled.replicas", Type: ListConfig},
	{Key: "local.retention.bytes", Type: LongConfig, Default: "-2", Synonym: "log.local.retention.bytes"},
	{Key: "local.retention.ms", Type: LongConfig, Default: "-2", Synonym: "log.local.retention.ms"},
	{Key: "max.decompressed.message.bytes", Type: IntConfig, Default: "2147483639", Synonym: "max.decompressed.message.bytes"},
	{Key: "min.insync.replicas", Type: IntConfig, Default: "2", Synonym: "min.insync.replicas"},
	{Key: "preallocate", Type: BoolConfig, Default: "false", Synonym: "log.preallocate"},
	{Key: "remote.copy.lag.bytes", Type: LongConfig, Default: "-1", Synonym: "log.remote.copy.lag.bytes"},
	{Key: "remote.copy.lag.ms", Type: LongConfig, Default: "0", Synonym: "log.remote.copy.lag.ms"},
	{Key: "remote.log.copy.disable", Type: BoolConfig, Default: "false"},
	{Key: "remote.log.delete.on.disable", Type: BoolConfig, Default: "false"},
	{Key: "remote.storage.enable", Type: BoolConfig, Default: "false"},
	{Key: "segment.bytes", Type: IntConfig, Default: "1073741824", Synonym: "log.segment.bytes"},
	{Key: "segment.index.bytes", Type: IntConfig, Default: "10485760", Synonym: "log.index.size.max.bytes"},
	{Key: "segment.jitter.ms", Type: LongConfig, Default: "0"},
	{Key: "unclean.leader.election.enable", Type: BoolConfig, Default: "false", Synonym: "unclean.leader.election.enable"},

	// Kafka 4 has removed these three keys. MirrorMaker copies them from older clusters.
	{
		Key: configTimestampDifference, Type: LongConfig, kafkaOnly: true,
		Description: "The default of message.timestamp.before.max.ms and message.timestamp.after.max.ms.",
		kafkaValues: integerIn(0, math.MaxInt64),
	},
	{Key: "message.downconversion.enable", Type: BoolConfig, kafkaOnly: true},
	{Key: "message.format.version", Type: StringConfig, kafkaOnly: true},
	// Kafka accepts this key but does not list it.
	{Key: "internal.segment.bytes", Type: IntConfig, kafkaOnly: true},
}
