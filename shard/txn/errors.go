package txn

import (
	"fmt"

	"github.com/streamhouse/streamhouse/internal/reason"
)

var (
	// ErrUnknownProducer means that the producer id does not belong to the transactional id. The id may have expired or been
	// evicted, or the cluster may have been recovered from the object store.
	ErrUnknownProducer = reason.Sentinel(reason.UnknownProducer, "the producer id is not assigned to the transactional id")
	// ErrFenced means that the transactional id has a newer epoch.
	ErrFenced = reason.Sentinel(reason.ProducerFenced, "the producer was fenced by a newer epoch of its transactional id")
	// ErrTimedOut means that the coordinator aborted the transaction because it stayed open for too long. The producer
	// can continue after OpInit.
	ErrTimedOut = reason.Sentinel(reason.TransactionAborted, "the transaction timed out and was aborted")
	// ErrAborted means that the transaction of an OpCommit was aborted. The producer can continue after OpInit.
	ErrAborted = reason.Sentinel(reason.TransactionAborted, "the transaction was aborted")
	// ErrNotOpen means that the request needs an open transaction.
	ErrNotOpen = reason.Sentinel(reason.InvalidTransactionState, "the transactional id has no open transaction")
	// ErrNotEnlisted means that a partition or group was not added to the transaction before it was written to.
	ErrNotEnlisted = reason.Sentinel(reason.InvalidTransactionState, "the partition or group was not added to the transaction")
	// ErrOtherOutcome means that the transaction has already ended with the opposite outcome.
	ErrOtherOutcome = reason.Sentinel(reason.InvalidTransactionState, "the transaction has already ended with the opposite outcome")
	// ErrKafkaEpoch means that a Kafka client has already used the epoch of an OpCommit.
	ErrKafkaEpoch = reason.Sentinel(reason.InvalidTransactionState, "a Kafka client has already used this epoch of the transactional id")
	// ErrConcurrent means that the markers of an earlier transaction are not delivered yet. The request can be retried.
	ErrConcurrent = reason.Sentinel(reason.ConcurrentTransactions, "the previous transaction of the transactional id is still completing")
	// ErrNotFound means that the transactional id does not exist.
	ErrNotFound = reason.Sentinel(reason.TransactionNotFound, "the transactional id does not exist")
	// ErrTooManyIDs reports the limit on the transactional ids of a shard.
	ErrTooManyIDs = reason.Sentinel(reason.TooManyTransactions, fmt.Sprintf("the coordinator's shard has reached the limit of %d transactional ids", MaxIDs))
	// ErrCoordinatorFull reports the limit on the participants of all transactions of a shard.
	ErrCoordinatorFull = reason.Sentinel(reason.TooManyTransactions,
		fmt.Sprintf("the coordinator's shard has reached the limit of %d bytes for the partitions and groups of unfinished transactions", maxParticipantBytes))
	// ErrTooManyParticipants reports the limits on the participants of one transaction.
	ErrTooManyParticipants = reason.Sentinel(reason.RequestTooLarge,
		fmt.Sprintf("a transaction may include at most %d partitions and consumer groups, of which %d may be groups", MaxParticipants, maxGroups))
	// ErrStaleConnection means that the request arrived on a connection that its client may have abandoned. The listener
	// must make a live client send the request again; see connections.
	ErrStaleConnection = reason.Sentinel(reason.InvalidTransactionState, "the request arrived on a connection that may have been abandoned")
	// errConnectionInDoubt is an ErrStaleConnection for which the coordinator has seen no newer connection.
	errConnectionInDoubt = fmt.Errorf("the coordinator may have missed requests of the producer: %w", ErrStaleConnection)
	// ErrNotReady means that the coordinator has not started or has stopped. The request can be retried.
	ErrNotReady = reason.Sentinel(reason.ReplicaNotReady, "the transaction coordinator is not ready")
)
