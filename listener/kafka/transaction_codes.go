package kafka

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// producerFencedVersions holds the first version of each request that supports PRODUCER_FENCED (KIP-588). Produce and
// TxnOffsetCommit always return INVALID_PRODUCER_EPOCH instead.
var producerFencedVersions = map[kmsg.Key]int16{kmsg.InitProducerID: 4, kmsg.AddPartitionsToTxn: 2, kmsg.AddOffsetsToTxn: 2, kmsg.EndTxn: 2}

// abortableVersions holds the first version of each request that supports TRANSACTION_ABORTABLE (KIP-890).
var abortableVersions = map[kmsg.Key]int16{kmsg.Produce: 11, kmsg.AddOffsetsToTxn: 4, kmsg.TxnOffsetCommit: 4}

// codeSince returns code if the version of the request supports it according to versions, and fallback otherwise.
func codeSince(versions map[kmsg.Key]int16, r kmsg.Request, code, fallback int16) int16 {
	if first, ok := versions[kmsg.Key(r.Key())]; ok && r.GetVersion() >= first {
		return code
	}
	return fallback
}

// transactionCode returns the code for an error from the transaction coordinator.
//
// Clients take any code that they do not retry as proof that a commit failed. Only the errors listed here prove that, so
// all others get a retriable code.
func transactionCode(err error, r kmsg.Request) int16 {
	if err == nil {
		return 0
	}
	if errors.Is(err, broker.ErrNotAttempted) {
		return codeOperationNotAttempted
	}
	switch reason.Of(err).Reason {
	case reason.ProducerFenced, reason.TransactionAborted: // as in Kafka, a timeout fences the producer
		return codeSince(producerFencedVersions, r, codeProducerFenced, codeInvalidProducerEpoch)
	case reason.UnknownProducer:
		return codeInvalidProducerIDMapping
	case reason.InvalidTransactionState:
		return codeSince(abortableVersions, r, codeTransactionAbortable, codeInvalidTxnState)
	case reason.RequestTooLarge: // the transaction has too many participants, so a retry cannot succeed
		return codeSince(abortableVersions, r, codeTransactionAbortable, codePolicyViolation)
	case reason.InvalidField:
		return groupCode(err)
	case reason.PermissionDenied, reason.PartitionNotFound, reason.ConcurrentTransactions, reason.TransactionNotFound:
		return codeOf(err)
	case reason.NoLeader, reason.NotLeader, reason.Moved, reason.ShardNotFound, reason.ShuttingDown:
		return codeNotCoordinator
	case reason.ReplicaNotReady, reason.TooManyTransactions:
		return codeCoordinatorLoading
	default:
		return codeCoordinatorNotAvailable
	}
}

// participantCode returns the code for a request to a partition or group that failed at the transaction coordinator.
// Every temporary error becomes retriable, which the caller chooses. The coordinator's own codes would make the client
// look for another leader of the partition or group, or give up.
func participantCode(err error, r kmsg.Request, retriable int16) int16 {
	switch code := transactionCode(err, r); code {
	case codeNotCoordinator, codeCoordinatorLoading, codeCoordinatorNotAvailable, codeConcurrentTransactions:
		return retriable
	default:
		return code
	}
}

// txnOffsetCommitCode returns the code for TxnOffsetCommit.
func txnOffsetCommitCode(err error, r *kmsg.TxnOffsetCommitRequest) int16 {
	loading := codeCoordinatorLoading
	if r.Version < 2 { // the clients of these versions treat the other code as fatal (KAFKA-7296)
		loading = codeCoordinatorNotAvailable
	}
	if _, ok := errors.AsType[*broker.CoordinatorError](err); ok {
		return participantCode(err, r, loading)
	}
	if errors.Is(err, broker.ErrMetadataTooLarge) {
		return codeMetadataTooLarge
	}
	// No version supports the codes of the consumer protocol, so the codes are those of an old OffsetCommit.
	switch code := commitCode(err, 0); code {
	case codeCoordinatorLoading, codeConcurrentTransactions, codeNotEnoughReplicas:
		return loading
	default:
		return code
	}
}
