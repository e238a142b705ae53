package clients

import "cmp"

// Remedies that several reasons share. A Kafka request may be counted under the name of its error code.
const (
	remedyDenied    = "The user lacks a permission. Add an ACL that allows the operation; the audit log names the one that is missing."
	remedyLogin     = "The credentials are missing, wrong or expired, or the user is disabled. Give the client valid credentials."
	remedyTopic     = "The topic does not exist. Create it, or correct the name in the client."
	remedyTopicName = "The topic's name is invalid. Use at most 249 letters, digits, dots, underscores and hyphens."
	remedyKey       = "The topic is compacted, so every record needs a key. Set a key, or write to a topic that is not compacted."
	remedyTooLarge  = "A record is too large. Send smaller records, or raise the topic's max.message.bytes and the nodes' --max-record-bytes."
	remedyTimestamp = "A record's timestamp is outside the range that the topic accepts. Check the client's clock, " +
		"and the topic's message.timestamp.before.max.ms and message.timestamp.after.max.ms."
	remedySequence = "An earlier batch of this producer is missing. Look for an earlier error, and create a new producer if this one persists."
	remedyFenced   = "Another producer has taken over the transactional id, or the transaction has timed out. " +
		"Give each instance its own transactional id, and create a new producer."
	remedyProducer = "The cluster no longer has the state of this producer. Create a new producer, unless the client does so itself."
	remedyMember   = "The group has removed the member or has rebalanced, and the client must rejoin. " +
		"If this repeats, check whether the consumer stalls for longer than its session timeout or max.poll.interval.ms."
	remedyInstance = "A restart of a static member causes this until its earlier session has ended, and needs no change. " +
		"If it persists beyond the session timeout, two consumers run with the same group.instance.id, and each needs its own."
	remedyTransaction = "The request does not fit the state of the transaction. Abort the transaction, and initialize the transactional id again."
	remedyGroupFull   = "The group has reached its limit of members. Run fewer consumers, or split the group."
	remedyGroupInUse  = "The group has members, so only they can change its offsets. Stop its consumers first."
	remedyGroup       = "The group does not exist, or cannot accept a member with this group.protocol. Check the name, and the node's log."
	remedyInvalid     = "A field of the request is invalid. The node's log names it."
	remedyOutage      = "The cluster could not serve the request, which is not the client's fault. Check `streamhouse cluster status`."
	remedyUnknown     = "The node's log has the details of this failure, at the debug level if the client has not caused it."
)

// remedies says what a reason means and what to do about it. It names no resource, because the caller of a list may
// not be allowed to describe it. Routine errors, such as redirects, are not counted, and so need no remedy.
var remedies = map[string]string{
	"PERMISSION_DENIED":                     remedyDenied,
	"TOPIC_AUTHORIZATION_FAILED":            remedyDenied,
	"GROUP_AUTHORIZATION_FAILED":            remedyDenied,
	"CLUSTER_AUTHORIZATION_FAILED":          remedyDenied,
	"TRANSACTIONAL_ID_AUTHORIZATION_FAILED": remedyDenied,
	"UNAUTHENTICATED":                       remedyLogin,
	"SASL_AUTHENTICATION_FAILED":            remedyLogin,
	"UNSUPPORTED_SASL_MECHANISM":            "The listener does not offer this SASL mechanism. Correct the client's sasl.mechanism.",

	"TOPIC_NOT_FOUND":            remedyTopic,
	"UNKNOWN_TOPIC_OR_PARTITION": "The topic or the partition does not exist. Create the topic, or correct the name in the client.",
	"UNKNOWN_TOPIC_ID":           "The topic was deleted or recreated. Restart the client if it does not refresh its metadata by itself.",
	"PARTITION_NOT_FOUND":        "The topic has no partition with this number. Correct the client's partitioner, or add partitions.",
	"INVALID_TOPIC_EXCEPTION":    remedyTopicName,
	"TOPIC_MIRRORED":             "A mirror copies the topic, so clients cannot change it. Use the source cluster, or promote the topic.",
	"TOPIC_PROTECTED":            "The topic is protected from deletion. If the request is intended, lift the protection first.",
	"POLICY_VIOLATION":           "The topic is mirrored or protected, so it cannot be changed in this way. Check `streamhouse topic describe`.",
	"INVALID_CONFIG":             "A config has an unknown name or an invalid value. The node's log names it.",

	"CORRUPT_BATCH":                "A batch cannot be decoded, or has an unsupported format or header. The node's log has the cause.",
	"CORRUPT_MESSAGE":              "A batch cannot be decoded, or has a wrong checksum. Upgrade the client's library, and check its network.",
	"INVALID_RECORD":               "A record fails the topic's schema validation. Register its schema, or correct the record.",
	"RECORD_TOO_LARGE":             remedyTooLarge,
	"MESSAGE_TOO_LARGE":            remedyTooLarge,
	"REQUEST_TOO_LARGE":            "The request is too large. Send smaller batches, or raise the nodes' --max-request-bytes.",
	"INVALID_TIMESTAMP":            remedyTimestamp,
	"INVALID_REQUIRED_ACKS":        "The producer's acks setting is invalid. Use 0, 1 or all.",
	"UNSUPPORTED_COMPRESSION_TYPE": "The client's protocol version does not support this compression. Upgrade its library.",
	"OUT_OF_ORDER_SEQUENCE":        remedySequence,
	"OUT_OF_ORDER_SEQUENCE_NUMBER": remedySequence,
	"DUPLICATE_SEQUENCE":           "The client has repeated a write that is already stored. No action is needed.",
	"UNKNOWN_PRODUCER":             remedyProducer,
	"UNKNOWN_PRODUCER_ID":          remedyProducer,
	"OFFSET_CONFLICT":              "Another writer has appended since the offset that a conditional write expects. Read the new records, and retry.",
	"OFFSET_OUT_OF_RANGE": "The offset is outside the log, usually because retention has deleted the records. " +
		"Set auto.offset.reset, or reset the group's offsets.",

	"PRODUCER_FENCED":             remedyFenced,
	"INVALID_PRODUCER_EPOCH":      remedyFenced,
	"INVALID_TRANSACTION_STATE":   remedyTransaction,
	"INVALID_TXN_STATE":           remedyTransaction,
	"TRANSACTION_ABORTED":         "The transaction was aborted, usually by its timeout. Repeat the work in a shorter transaction.",
	"TRANSACTION_NOT_FOUND":       "The transactional id does not exist, or has expired. Initialize it again.",
	"INVALID_TRANSACTION_TIMEOUT": "The transaction timeout exceeds the cluster's limit. Lower the client's transaction.timeout.ms.",
	"TOO_MANY_TRANSACTIONS":       "A shard has reached a limit on transactions. Reuse transactional ids, and end each transaction promptly.",

	"INCONSISTENT_GROUP_PROTOCOL": "The member's protocol or assignor does not fit those of the group's other members. " +
		"Give all members a common partition.assignment.strategy, or use another group id.",
	"UNSUPPORTED_ASSIGNOR":       "The cluster has no such assignor. Correct or remove the client's group.remote.assignor.",
	"INVALID_SESSION_TIMEOUT":    "The session timeout is outside the range that the cluster accepts. Correct the client's session.timeout.ms.",
	"INVALID_GROUP_ID":           "The group id is empty or invalid. Correct the client's group.id.",
	"INVALID_REGULAR_EXPRESSION": "The subscription's pattern is not a valid RE2 expression. Correct it.",
	"OFFSET_METADATA_TOO_LARGE":  "The metadata of a committed offset is too large. Shorten it.",
	"UNKNOWN_MEMBER":             remedyMember,
	"UNKNOWN_MEMBER_ID":          remedyMember,
	"FENCED_MEMBER_EPOCH":        remedyMember,
	"STALE_MEMBER_EPOCH":         remedyMember,
	"ILLEGAL_GENERATION":         remedyMember,
	"PARTITION_NOT_OWNED":        "The member has committed an offset of a partition that it does not own. Commit before a partition is revoked.",
	"INSTANCE_ID_IN_USE":         remedyInstance,
	"FENCED_INSTANCE_ID":         remedyInstance,
	"UNRELEASED_INSTANCE_ID":     remedyInstance,
	"GROUP_NOT_FOUND":            remedyGroup,
	"GROUP_ID_NOT_FOUND":         remedyGroup,
	"GROUP_NOT_EMPTY":            remedyGroupInUse,
	"NON_EMPTY_GROUP":            remedyGroupInUse,
	"GROUP_FULL":                 remedyGroupFull,
	"GROUP_MAX_SIZE_REACHED":     remedyGroupFull,
	"COORDINATOR_FULL":           "The group's coordinator has reached a limit. Delete unused groups, and do not create a group for each run.",
	"GROUP_MIRRORED":             "A mirror still copies the group's offsets. Stop the group's consumers at the source.",
	"WRONG_GROUP_TYPE":           "The client uses a queue as a consumer group, or the reverse. Choose another name.",
	"LOCK_LOST":                  "A record's lock has expired. Renew locks earlier, or raise the queue's share.record.lock.duration.ms.",

	"SCHEMA_NOT_FOUND":    "The schema registry has no such subject, version or schema. Register the schema, or correct the subject.",
	"INVALID_SCHEMA":      "The schema cannot be parsed, has an unknown reference, or exceeds a limit. Correct it.",
	"INCOMPATIBLE_SCHEMA": "The schema violates the subject's compatibility level. Change the schema, or the level.",

	"INVALID_FIELD":             remedyInvalid,
	"INVALID_REQUEST":           remedyInvalid,
	"UNSUPPORTED_VERSION":       "The cluster does not support this version of the request. Check the release of the client's library.",
	"FEATURE_LEVEL_TOO_LOW":     "A node runs a release that does not support the request. Finish the upgrade of the cluster.",
	"WRONG_CLUSTER":             "The client expects another cluster. Correct its addresses, or restart it if the cluster was replaced.",
	"TOO_MANY_INFLIGHT_BYTES":   "The user has exceeded a quota, or the node is overloaded. Reduce the traffic, or raise the quota.",
	"THROTTLING_QUOTA_EXCEEDED": "The user has exceeded a quota. Reduce the traffic, or raise the quota.",

	"NO_LEADER":                 remedyOutage,
	"LEADER_NOT_AVAILABLE":      remedyOutage,
	"COORDINATOR_NOT_AVAILABLE": remedyOutage,
	"REQUEST_TIMED_OUT":         remedyOutage,
	"KAFKA_STORAGE_ERROR":       remedyOutage,
	"DEADLINE_EXCEEDED":         remedyOutage,
	"CANCELED":                  remedyOutage, // It counts only if the client gave up during an outage.
	"OUTCOME_UNKNOWN":           remedyOutage,
	"LOG_FULL":                  remedyOutage,
	"DISK_FULL":                 remedyOutage,
	"OBJECT_STORE_UNAVAILABLE":  remedyOutage,
	"CORRUPT_DATA":              remedyOutage,
	"INTERNAL":                  remedyOutage,
}

// fieldRemedies refines the remedy of a failure that names a field.
var fieldRemedies = map[string]string{
	"records.key":          remedyKey,
	"records.timestamp_ms": remedyTimestamp,
	"topic":                remedyTopicName,
}

func remedyOf(f Failure) string {
	return cmp.Or(fieldRemedies[f.Field], remedies[f.Reason], remedyUnknown)
}
