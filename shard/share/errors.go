package share

import (
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
)

var (
	// ErrNotSubscribed means that the queue does not exist or lacks the topic, according to the leader's view.
	ErrNotSubscribed = reason.Sentinel(reason.GroupNotFound, "the queue does not consume this partition")
	// ErrAlreadySettled means that the record will not be delivered again.
	ErrAlreadySettled = reason.Sentinel(reason.AlreadySettled, "the record is already settled")
	// ErrLockLost means that the caller does not hold the record.
	ErrLockLost = reason.Sentinel(reason.LockLost, "the record is not locked by this consumer; its lock may have expired")

	errNotReady       = reason.Sentinel(reason.ReplicaNotReady, "the leader has not caught up with the state of the queue")
	errStaleStep      = reason.Sentinel(reason.ReplicaNotReady, "the queue has changed since the leader prepared the request")
	errUnknownOutcome = reason.Sentinel(reason.OutcomeUnknown, "outcome of the change to the queue is unknown")
	errNoNode         = reason.Sentinel(reason.ReplicaNotReady, "this node does not serve queues")
)

const renewDisabled = "the queue does not renew locks, because " + groupconfig.RenewEnable + " is false"
