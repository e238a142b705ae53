package broker

import (
	"cmp"

	"github.com/streamhouse/streamhouse/internal/reason"
)

// The values of the error_type label for errors that the client caused.
const (
	typeInvalid    = "invalid"
	typeDenied     = "denied"
	typeNotFound   = "not_found"
	typeTooLarge   = "too_large"
	typeSequence   = "sequence"
	typeConflict   = "conflict"
	typeCanceled   = "canceled"
	typeOutOfRange = "out_of_range"
	typeMembership = "membership"
)

// The values of the error_type label for failures of the cluster, which raise alerts.
const (
	typeThrottled   = "throttled"
	typeUnavailable = "unavailable"
	typeUnknown     = "outcome_unknown"
	typeTimeout     = "timeout"
	typeDataLoss    = "data_loss"
	typeInternal    = "internal"
)

var (
	producerErrorTypes = []string{
		typeInvalid, typeDenied, typeNotFound, typeTooLarge, typeSequence, typeThrottled, typeUnavailable, typeUnknown, typeTimeout,
		typeCanceled, typeInternal, typeConflict,
	}
	consumerErrorTypes = []string{
		typeInvalid, typeDenied, typeNotFound, typeTooLarge, typeOutOfRange, typeMembership, typeThrottled, typeUnavailable, typeUnknown,
		typeTimeout, typeCanceled, typeDataLoss, typeInternal,
	}
)

// errorTypes returns the values of the error_type label under which producers and consumers count a reason. They are
// empty for a reason of a later version.
func errorTypes(why reason.Reason) (producer, consumer string) {
	switch why {
	case reason.InvalidField, reason.CorruptBatch, reason.InvalidRecord, reason.InvalidSchema, reason.IncompatibleSchema,
		reason.SchemaChangeNotPermitted, reason.InvalidTransactionState, reason.TopicMirrored, reason.WrongGroupType, reason.QueueFull,
		reason.TopicExists, reason.UserExists, reason.MirrorExists, reason.QueueExists, reason.NodeIDInUse, reason.NoAdministrator,
		reason.CannotPlaceReplicas, reason.CannotMove, reason.WrongNodeState, reason.WrongMirrorState, reason.TopicProtected,
		reason.ConfirmationRequired, reason.PreconditionFailed:
		return typeInvalid, typeInvalid
	case reason.Unauthenticated, reason.PermissionDenied:
		return typeDenied, typeDenied
	case reason.TopicNotFound, reason.PartitionNotFound, reason.NodeNotFound, reason.GroupNotFound, reason.UserNotFound,
		reason.TokenNotFound, reason.TransactionNotFound, reason.SchemaNotFound, reason.MirrorNotFound, reason.NothingToUndo:
		return typeNotFound, typeNotFound
	case reason.RecordTooLarge, reason.RequestTooLarge:
		return typeTooLarge, typeTooLarge
	// A transaction both writes records and commits offsets, so each side can meet the reasons of the other.
	case reason.OutOfOrderSequence, reason.ProducerFenced, reason.UnknownProducer, reason.DuplicateSequence:
		return typeSequence, typeMembership
	case reason.UnknownMember, reason.FencedMemberEpoch, reason.InstanceIDInUse, reason.PartitionNotOwned, reason.GroupNotEmpty,
		reason.StaleCommit, reason.GroupMirrored, reason.LockLost, reason.AlreadySettled, reason.OffsetConflict,
		reason.ConcurrentTransactions, reason.TransactionAborted:
		return typeConflict, typeMembership
	case reason.OffsetOutOfRange:
		return typeInvalid, typeOutOfRange
	case reason.Canceled:
		return typeCanceled, typeCanceled
	case reason.LogFull, reason.DiskFull, reason.TooManyInflightBytes, reason.GroupFull, reason.CoordinatorFull, reason.TooManyTransactions:
		return typeThrottled, typeThrottled
	case reason.NoLeader, reason.NotLeader, reason.ShuttingDown, reason.ObjectStoreUnavailable, reason.ShardNotFound, reason.ReplicaNotReady,
		reason.FeatureLevelTooLow, reason.Moved, reason.TopicPromoting, reason.MirrorSourceFailed, reason.WrongCluster:
		return typeUnavailable, typeUnavailable
	case reason.OutcomeUnknown:
		return typeUnknown, typeUnknown
	case reason.DeadlineExceeded:
		return typeTimeout, typeTimeout
	case reason.CorruptData:
		return typeInternal, typeDataLoss
	case reason.Internal, reason.None:
		return typeInternal, typeInternal
	}
	return "", ""
}

// producerErrorType returns the error type for a produce request.
func producerErrorType(why reason.Reason) string {
	t, _ := errorTypes(why)
	return cmp.Or(t, typeInternal)
}

// consumerErrorType returns the error type for a consume or commit request.
func consumerErrorType(why reason.Reason) string {
	_, t := errorTypes(why)
	return cmp.Or(t, typeInternal)
}
