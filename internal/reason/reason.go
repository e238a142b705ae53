// Package reason defines protocol-independent reasons for failed requests. The component that detects a failure, such
// as a store, a shard or the broker, attaches a reason where it declares the error. Each listener translates reasons
// into the errors of its own protocol.
package reason

import "strconv"

// Reason says why a request failed. Its numbers and names match ErrorReason in the public protobufs, which documents
// each reason. The numbers and names are written to logs and sent between nodes, so they must never change.
type Reason int32

// The reasons. None normally means success. In an Error, it stands for a reason that this version does not know.
const (
	None                     Reason = 0
	InvalidField             Reason = 1
	TopicNotFound            Reason = 2
	PartitionNotFound        Reason = 3
	NodeNotFound             Reason = 4
	ShardNotFound            Reason = 5
	TopicExists              Reason = 6
	CorruptBatch             Reason = 7
	RecordTooLarge           Reason = 8
	RequestTooLarge          Reason = 9
	OffsetOutOfRange         Reason = 10
	OutOfOrderSequence       Reason = 11
	ProducerFenced           Reason = 12
	UnknownProducer          Reason = 13
	DuplicateSequence        Reason = 14
	NoLeader                 Reason = 15
	NotLeader                Reason = 16
	ShuttingDown             Reason = 17
	OutcomeUnknown           Reason = 18
	LogFull                  Reason = 19
	DiskFull                 Reason = 20
	TooManyInflightBytes     Reason = 21
	ObjectStoreUnavailable   Reason = 22
	CorruptData              Reason = 23
	DeadlineExceeded         Reason = 24
	CannotPlaceReplicas      Reason = 25
	ReplicaNotReady          Reason = 26
	NodeIDInUse              Reason = 27
	WrongCluster             Reason = 28
	Internal                 Reason = 29
	Canceled                 Reason = 30
	WrongNodeState           Reason = 31
	UnknownMember            Reason = 32
	FencedMemberEpoch        Reason = 33
	InstanceIDInUse          Reason = 34
	PartitionNotOwned        Reason = 35
	GroupNotFound            Reason = 36
	GroupNotEmpty            Reason = 37
	GroupFull                Reason = 38
	CoordinatorFull          Reason = 39
	FeatureLevelTooLow       Reason = 40
	StaleCommit              Reason = 41
	Unauthenticated          Reason = 42
	PermissionDenied         Reason = 43
	UserNotFound             Reason = 44
	TokenNotFound            Reason = 45
	UserExists               Reason = 46
	NoAdministrator          Reason = 47
	InvalidTransactionState  Reason = 48
	ConcurrentTransactions   Reason = 49
	TransactionAborted       Reason = 50
	TransactionNotFound      Reason = 51
	TooManyTransactions      Reason = 52
	OffsetConflict           Reason = 53
	SchemaNotFound           Reason = 54
	InvalidSchema            Reason = 55
	IncompatibleSchema       Reason = 56
	SchemaChangeNotPermitted Reason = 57
	InvalidRecord            Reason = 58
	Moved                    Reason = 59
	CannotMove               Reason = 60
	TopicMirrored            Reason = 61
	TopicPromoting           Reason = 62
	GroupMirrored            Reason = 63
	MirrorNotFound           Reason = 64
	MirrorExists             Reason = 65
	WrongMirrorState         Reason = 66
	MirrorSourceFailed       Reason = 67
	QueueExists              Reason = 68
	WrongGroupType           Reason = 69
	QueueFull                Reason = 70
	AlreadySettled           Reason = 71
	LockLost                 Reason = 72
	TopicProtected           Reason = 73
	NothingToUndo            Reason = 74
	ConfirmationRequired     Reason = 75
	PreconditionFailed       Reason = 76
)

var names = map[Reason]string{
	None:                     "UNSPECIFIED",
	InvalidField:             "INVALID_FIELD",
	TopicNotFound:            "TOPIC_NOT_FOUND",
	PartitionNotFound:        "PARTITION_NOT_FOUND",
	NodeNotFound:             "NODE_NOT_FOUND",
	ShardNotFound:            "SHARD_NOT_FOUND",
	TopicExists:              "TOPIC_EXISTS",
	CorruptBatch:             "CORRUPT_BATCH",
	RecordTooLarge:           "RECORD_TOO_LARGE",
	RequestTooLarge:          "REQUEST_TOO_LARGE",
	OffsetOutOfRange:         "OFFSET_OUT_OF_RANGE",
	OutOfOrderSequence:       "OUT_OF_ORDER_SEQUENCE",
	ProducerFenced:           "PRODUCER_FENCED",
	UnknownProducer:          "UNKNOWN_PRODUCER",
	DuplicateSequence:        "DUPLICATE_SEQUENCE",
	NoLeader:                 "NO_LEADER",
	NotLeader:                "NOT_LEADER",
	ShuttingDown:             "SHUTTING_DOWN",
	OutcomeUnknown:           "OUTCOME_UNKNOWN",
	LogFull:                  "LOG_FULL",
	DiskFull:                 "DISK_FULL",
	TooManyInflightBytes:     "TOO_MANY_INFLIGHT_BYTES",
	ObjectStoreUnavailable:   "OBJECT_STORE_UNAVAILABLE",
	CorruptData:              "CORRUPT_DATA",
	DeadlineExceeded:         "DEADLINE_EXCEEDED",
	CannotPlaceReplicas:      "CANNOT_PLACE_REPLICAS",
	ReplicaNotReady:          "REPLICA_NOT_READY",
	NodeIDInUse:              "NODE_ID_IN_USE",
	WrongCluster:             "WRONG_CLUSTER",
	Internal:                 "INTERNAL",
	Canceled:                 "CANCELED",
	WrongNodeState:           "WRONG_NODE_STATE",
	UnknownMember:            "UNKNOWN_MEMBER",
	FencedMemberEpoch:        "FENCED_MEMBER_EPOCH",
	InstanceIDInUse:          "INSTANCE_ID_IN_USE",
	PartitionNotOwned:        "PARTITION_NOT_OWNED",
	GroupNotFound:            "GROUP_NOT_FOUND",
	GroupNotEmpty:            "GROUP_NOT_EMPTY",
	GroupFull:                "GROUP_FULL",
	CoordinatorFull:          "COORDINATOR_FULL",
	FeatureLevelTooLow:       "FEATURE_LEVEL_TOO_LOW",
	StaleCommit:              "STALE_COMMIT",
	Unauthenticated:          "UNAUTHENTICATED",
	PermissionDenied:         "PERMISSION_DENIED",
	UserNotFound:             "USER_NOT_FOUND",
	TokenNotFound:            "TOKEN_NOT_FOUND",
	UserExists:               "USER_EXISTS",
	NoAdministrator:          "NO_ADMINISTRATOR",
	InvalidTransactionState:  "INVALID_TRANSACTION_STATE",
	ConcurrentTransactions:   "CONCURRENT_TRANSACTIONS",
	TransactionAborted:       "TRANSACTION_ABORTED",
	TransactionNotFound:      "TRANSACTION_NOT_FOUND",
	TooManyTransactions:      "TOO_MANY_TRANSACTIONS",
	OffsetConflict:           "OFFSET_CONFLICT",
	SchemaNotFound:           "SCHEMA_NOT_FOUND",
	InvalidSchema:            "INVALID_SCHEMA",
	IncompatibleSchema:       "INCOMPATIBLE_SCHEMA",
	SchemaChangeNotPermitted: "SCHEMA_CHANGE_NOT_PERMITTED",
	InvalidRecord:            "INVALID_RECORD",
	Moved:                    "MOVED",
	CannotMove:               "CANNOT_MOVE",
	TopicMirrored:            "TOPIC_MIRRORED",
	TopicPromoting:           "TOPIC_PROMOTING",
	GroupMirrored:            "GROUP_MIRRORED",
	MirrorNotFound:           "MIRROR_NOT_FOUND",
	MirrorExists:             "MIRROR_EXISTS",
	WrongMirrorState:         "WRONG_MIRROR_STATE",
	MirrorSourceFailed:       "MIRROR_SOURCE_FAILED",
	QueueExists:              "QUEUE_EXISTS",
	WrongGroupType:           "WRONG_GROUP_TYPE",
	QueueFull:                "QUEUE_FULL",
	AlreadySettled:           "ALREADY_SETTLED",
	LockLost:                 "LOCK_LOST",
	TopicProtected:           "TOPIC_PROTECTED",
	NothingToUndo:            "NOTHING_TO_UNDO",
	ConfirmationRequired:     "CONFIRMATION_REQUIRED",
	PreconditionFailed:       "PRECONDITION_FAILED",
}

// String returns the name that clients see, such as "TOPIC_NOT_FOUND".
func (r Reason) String() string {
	if name, ok := names[r]; ok {
		return name
	}
	return strconv.Itoa(int(r))
}
