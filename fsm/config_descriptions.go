package fsm

import "cmp"

// configDescriptions describes the topic configs that have an effect.
var configDescriptions = map[string]string{
	ConfigCleanupPolicy:       "With delete, retention applies. With compact, every record needs a key, and the older values of each key are removed.",
	ConfigConditionalAppend:   "Whether a record from a Kafka client is stored only at the offset that its header streamhouse-expected-offset names.",
	ConfigMaxMessageBytes:     "The maximum size of a write. The node's own limit applies if it is lower.",
	ConfigRetentionBytes:      "The maximum number of bytes that each partition retains. A negative value means no limit.",
	ConfigRetentionMs:         "How long records are retained after their upload. -1 means no limit.",
	ConfigTimestampAfter:      "How much later than its arrival time a record's timestamp may be.",
	ConfigTimestampBefore:     "How much earlier than its arrival time a record's timestamp may be.",
	ConfigTimestampType:       "Whether a record's timestamp is set by the producer or is its arrival time.",
	ConfigDeleteRetention:     "How long a tombstone is retained after compaction has removed the older values of its key.",
	ConfigMaxCompactionLag:    "How long after its upload a record causes a compaction, regardless of the dirty ratio.",
	ConfigMinDirtyRatio:       "The share of uncompacted bytes above which a partition is compacted.",
	ConfigMinCompactionLag:    "How long after its upload a record is safe from compaction.",
	ConfigSegmentMs:           "The longest time for which a few uncompacted records wait for more before they are compacted.",
	configTimestampDifference: "The default of message.timestamp.before.max.ms and message.timestamp.after.max.ms.",

	ConfigSchemaValidation:     "How records are validated against the schema registry: off, observe (only count), id (the schema ID) or payload (the ID and the data).",
	ConfigKeyValidation:        "Whether keys are validated against the schema registry. Unless schema.validation is set, true validates their schema IDs.",
	ConfigValueValidation:      "Whether values are validated against the schema registry. Unless schema.validation is set, true validates their schema IDs.",
	ConfigKeySubjectStrategy:   "The strategy that names the subject under which the schema of a validated key must be registered.",
	ConfigValueSubjectStrategy: "The strategy that names the subject under which the schema of a validated value must be registered.",
	ConfigSchemaContext:        "The schema context in which the subjects and the schema IDs of validated records are looked up.",
}

// ConfigDescription explains a topic config to a user.
func ConfigDescription(key string) string {
	return cmp.Or(configDescriptions[key], "Stored for compatibility with Apache Kafka. It has no effect.")
}

// ConfigHasEffect reports whether a topic config changes what this binary does.
func ConfigHasEffect(key string) bool { return configDescriptions[key] != "" }
