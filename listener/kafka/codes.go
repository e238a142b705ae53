package kafka

import (
	"context"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// The Kafka error codes that this package returns, in numerical order.
const (
	codeUnknown                      int16 = -1
	codeOffsetOutOfRange             int16 = 1
	codeCorruptMessage               int16 = 2
	codeUnknownTopicOrPartition      int16 = 3
	codeLeaderNotAvailable           int16 = 5
	codeNotLeader                    int16 = 6
	codeRequestTimedOut              int16 = 7
	codeReplicaNotAvailable          int16 = 9
	codeMessageTooLarge              int16 = 10
	codeMetadataTooLarge             int16 = 12
	codeCoordinatorLoading           int16 = 14
	codeCoordinatorNotAvailable      int16 = 15
	codeNotCoordinator               int16 = 16
	codeInvalidTopic                 int16 = 17
	codeNotEnoughReplicas            int16 = 19
	codeIllegalGeneration            int16 = 22
	codeInconsistentProtocol         int16 = 23
	codeInvalidGroup                 int16 = 24
	codeUnknownMember                int16 = 25
	codeInvalidSessionTimeout        int16 = 26
	codeRebalanceInProgress          int16 = 27
	codeInvalidCommitSize            int16 = 28
	codeTopicAuthorization           int16 = 29
	codeGroupAuthorization           int16 = 30
	codeClusterAuthorization         int16 = 31
	codeInvalidTimestamp             int16 = 32
	codeUnsupportedMechanism         int16 = 33
	codeIllegalSASLState             int16 = 34
	codeUnsupportedVersion           int16 = 35
	codeTopicExists                  int16 = 36
	codeInvalidPartitions            int16 = 37
	codeInvalidReplicationFactor     int16 = 38
	codeInvalidReplicaAssignment     int16 = 39
	codeInvalidConfig                int16 = 40
	codeNotController                int16 = 41
	codeInvalidRequest               int16 = 42
	codePolicyViolation              int16 = 44
	codeOutOfOrderSequence           int16 = 45
	codeInvalidProducerEpoch         int16 = 47
	codeInvalidTxnState              int16 = 48
	codeInvalidProducerIDMapping     int16 = 49
	codeInvalidTransactionTimeout    int16 = 50
	codeConcurrentTransactions       int16 = 51
	codeTransactionalIDAuthorization int16 = 53
	codeSecurityDisabled             int16 = 54
	codeOperationNotAttempted        int16 = 55
	codeStorageError                 int16 = 56
	codeLogDirNotFound               int16 = 57
	codeSASLFailed                   int16 = 58
	codeUnknownProducerID            int16 = 59
	codeGroupNotEmpty                int16 = 68
	codeGroupNotFound                int16 = 69
	codeFetchSessionNotFound         int16 = 70
	codeInvalidSessionEpoch          int16 = 71
	codeFencedLeaderEpoch            int16 = 74
	codeUnknownLeaderEpoch           int16 = 75
	codeUnsupportedCompression       int16 = 76
	codeOffsetNotAvailable           int16 = 78
	codeMemberIDRequired             int16 = 79
	codePreferredLeaderNotAvailable  int16 = 80
	codeGroupFull                    int16 = 81
	codeFencedInstance               int16 = 82
	codeEligibleLeadersNotAvailable  int16 = 83
	codeElectionNotNeeded            int16 = 84
	codeNoReassignmentInProgress     int16 = 85
	codeSubscribedToTopic            int16 = 86
	codeInvalidRecord                int16 = 87
	codeUnstableOffsetCommit         int16 = 88
	codeQuotaExceeded                int16 = 89
	codeProducerFenced               int16 = 90
	codeResourceNotFound             int16 = 91
	codeUnacceptableCredential       int16 = 93
	codeUnknownTopicID               int16 = 100
	codeTransactionalIDNotFound      int16 = 105
	codeFetchSessionTopicID          int16 = 106
	codeFencedMemberEpoch            int16 = 110
	codeUnreleasedInstance           int16 = 111
	codeUnsupportedAssignor          int16 = 112
	codeStaleMemberEpoch             int16 = 113
	codeMismatchedEndpointType       int16 = 114
	codeUnsupportedEndpointType      int16 = 115
	codeTransactionAbortable         int16 = 120
	codeInvalidRecordState           int16 = 121
	codeShareSessionNotFound         int16 = 122
	codeInvalidShareSessionEpoch     int16 = 123
	codeInvalidRegex                 int16 = 128
	codeShareSessionLimit            int16 = 133
)

// codeOf returns the error code of a partition-level failure, or 0 for nil. Clients retry after codeRequestTimedOut and
// codeNotLeader. They treat codeUnknown as fatal.
func codeOf(err error) int16 {
	if err == nil {
		return 0
	}
	switch e := reason.Of(err); e.Reason {
	case reason.TopicNotFound, reason.PartitionNotFound:
		return codeUnknownTopicOrPartition
	case reason.NoLeader, reason.NotLeader, reason.ReplicaNotReady, reason.ShardNotFound, reason.ShuttingDown, reason.Moved:
		return codeNotLeader
	case reason.OutcomeUnknown, reason.DeadlineExceeded, reason.Canceled:
		return codeRequestTimedOut
	case reason.LogFull, reason.DiskFull, reason.ObjectStoreUnavailable, reason.CorruptData:
		return codeStorageError
	case reason.TooManyInflightBytes:
		if e.Metadata["quota"] != "" {
			return codeQuotaExceeded
		}
		return codeStorageError
	case reason.Unauthenticated: // the credentials became invalid after admission; the client retries and must log in again
		return codeNotLeader
	case reason.PermissionDenied:
		return authorizationCode(access.ResourceType(e.Metadata["resource_type"]))
	case reason.CorruptBatch, reason.InvalidRecord:
		return codeInvalidRecord
	case reason.RecordTooLarge, reason.RequestTooLarge:
		return codeMessageTooLarge
	case reason.OutOfOrderSequence, reason.DuplicateSequence:
		// Never return DUPLICATE_SEQUENCE_NUMBER (46), because clients treat it as success. The records are known to be
		// stored only if their batch is still in the producer's state.
		return codeOutOfOrderSequence
	case reason.InvalidTransactionState:
		return codeInvalidTxnState
	case reason.ConcurrentTransactions:
		return codeConcurrentTransactions
	case reason.TransactionNotFound:
		return codeTransactionalIDNotFound
	case reason.GroupMirrored:
		return codeCoordinatorLoading
	case reason.TopicMirrored, reason.TopicProtected, reason.ConfirmationRequired, reason.PreconditionFailed:
		return codePolicyViolation
	case reason.TooManyTransactions, reason.TopicPromoting: // all producers retry this code, and keep their metadata
		return codeNotEnoughReplicas
	case reason.ProducerFenced, reason.TransactionAborted:
		return codeInvalidProducerEpoch
	case reason.UnknownProducer:
		return codeUnknownProducerID
	case reason.OffsetOutOfRange, reason.OffsetConflict:
		// No producer retries this code or treats it as fatal. No other failure of a write has it, which matters because
		// most clients do not show the message.
		return codeOffsetOutOfRange
	case reason.TopicExists:
		return codeTopicExists
	case reason.InvalidField:
		return invalidFieldCode(e.Metadata["field"])
	default:
		return codeUnknown
	}
}

// authorizationCode returns the code for a denied operation on a type of resource.
func authorizationCode(resourceType access.ResourceType) int16 {
	switch resourceType {
	case access.Groups:
		return codeGroupAuthorization
	case access.TransactionalIDs:
		return codeTransactionalIDAuthorization
	case access.Clusters:
		return codeClusterAuthorization
	default:
		return codeTopicAuthorization
	}
}

// invalidFieldCode returns the code for a request field with an invalid value.
func invalidFieldCode(field string) int16 {
	switch field {
	case "name", "topic":
		return codeInvalidTopic
	case "partitions":
		return codeInvalidPartitions
	case "config", "set_config", "unset_config":
		return codeInvalidConfig
	case "records.timestamp_ms":
		return codeInvalidTimestamp
	default:
		return codeInvalidRequest
	}
}

// message returns the error message for a response, without the details that the caller is not authorized to see. It
// returns nil for a nil error.
func (c *requestContext) message(ctx context.Context, err error) *string {
	if err == nil {
		return nil
	}
	return new(reason.Of(c.auth.Redact(ctx, err)).Message)
}

// securityError returns the error code and message for a request about ACLs, SCRAM credentials or quotas; err may be
// nil.
func securityError(err error) (int16, *string) {
	if err == nil {
		return 0, nil
	}
	switch e := reason.Of(err); e.Reason {
	case reason.PermissionDenied, reason.Unauthenticated:
		return codeClusterAuthorization, &e.Message
	case reason.InvalidField:
		return codeInvalidRequest, &e.Message
	case reason.UserNotFound:
		return codeResourceNotFound, &e.Message
	case reason.FeatureLevelTooLow, reason.WrongNodeState:
		return codeSecurityDisabled, &e.Message
	case reason.WrongMirrorState:
		return codePolicyViolation, &e.Message
	default:
		return codeRequestTimedOut, &e.Message
	}
}
