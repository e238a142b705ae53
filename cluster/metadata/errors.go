package metadata

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/internal/reason"
)

var (
	// ErrNotLeader means that this replica is not the leader. Nothing was written.
	ErrNotLeader = reason.Sentinel(reason.NotLeader, "not the leader of the metadata group")
	// ErrNoLeader means that no leader was found in time. Nothing was written.
	ErrNoLeader = reason.Sentinel(reason.NoLeader, "the metadata group has no leader that this node can reach")
	// ErrOutcomeUnknown means that a command may or may not have been written.
	ErrOutcomeUnknown = reason.Sentinel(reason.OutcomeUnknown, "outcome of the metadata command is unknown")
	// ErrClosed means that the group is closed.
	ErrClosed = reason.Sentinel(reason.ShuttingDown, "metadata group is closed")
	// ErrBadCommand means that a command is malformed or unknown to this node. Nothing was written.
	ErrBadCommand = reason.Sentinel(reason.InvalidField, "invalid metadata command")

	errBadResult = errors.New("invalid result of a metadata command")
)

// outcome classifies a failed attempt.
type outcome int

const (
	// outcomePermanent means that a retry would fail in the same way.
	outcomePermanent outcome = iota
	// outcomeNotWritten means that the command was definitely not written and may be retried.
	outcomeNotWritten
	// outcomeUnknown means that the command may have been written. It may still be retried, because commands are
	// idempotent.
	outcomeUnknown
)

// classify decides whether a failed attempt may be retried.
func classify(err error) outcome {
	switch {
	case errors.Is(err, ErrBadCommand), errors.Is(err, errBadResult):
		return outcomePermanent
	case errors.Is(err, ErrNotLeader), errors.Is(err, ErrNoLeader), errors.Is(err, ErrClosed):
		return outcomeNotWritten
	case errors.Is(err, ErrOutcomeUnknown),
		errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return outcomeUnknown
	}
	st, ok := status.FromError(err)
	if !ok {
		return outcomeNotWritten // There was no client for the peer, so nothing was sent.
	}
	switch st.Code() {
	case codes.Unavailable:
		if provesNotWritten(st) {
			return outcomeNotWritten
		}
		return outcomeUnknown
	case codes.DeadlineExceeded, codes.Canceled, codes.Aborted, codes.Unknown, codes.Internal, codes.ResourceExhausted:
		return outcomeUnknown
	default:
		return outcomePermanent
	}
}

// provesNotWritten reports whether a peer's error reason rules out that the command was written.
func provesNotWritten(st *status.Status) bool {
	switch _, errReason := streamhousev1.FindErrorInfo(st); reason.Reason(errReason) {
	case reason.NoLeader, reason.NotLeader,
		reason.ShuttingDown:
		return true
	default:
		return false
	}
}

// fromRaft maps the error of a Raft future to ErrNotLeader or ErrOutcomeUnknown.
func fromRaft(err error) error {
	switch {
	case err == nil:
		return nil
	case replica.NotAppended(err):
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	default:
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
	}
}
