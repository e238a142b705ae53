package fsm

import (
	"errors"
	"fmt"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

var (
	// ErrUnknownCommand means that a newer version wrote the command. The node must stop.
	ErrUnknownCommand = errors.New("metadata command is unknown to this version")
	// ErrSnapshotCorrupt means that a snapshot is corrupt or inconsistent.
	ErrSnapshotCorrupt = errors.New("metadata snapshot is corrupt")
	// ErrSnapshotVersion means that this version cannot read the snapshot's format.
	ErrSnapshotVersion = errors.New("metadata snapshot has an unknown version")
	// ErrFeatureLevel means that a snapshot is intact, but that only a newer version understands all of its contents.
	ErrFeatureLevel = errors.New("metadata was written by a newer version")
)

// Rejection describes why a command was rejected. A rejected command changes nothing.
type Rejection struct {
	Reason  reason.Reason
	Message string
	// Field names the invalid field of the command when Reason is INVALID_FIELD.
	Field string
}

var _ error = (*Rejection)(nil)

// Error returns the message.
func (r *Rejection) Error() string { return r.Message }

// ErrorReason implements reason.Carrier.
func (r *Rejection) ErrorReason() (reason.Reason, map[string]string) {
	if r.Field == "" {
		return r.Reason, nil
	}
	return r.Reason, map[string]string{"field": r.Field}
}

// orNil converts a rejection to an error that is nil if r is.
func (r *Rejection) orNil() error {
	if r == nil {
		return nil
	}
	return r
}

func (r *Rejection) proto() *metav1.Rejection {
	return &metav1.Rejection{Reason: int32(r.Reason), Message: r.Message, Field: r.Field}
}

func reject(reason reason.Reason, format string, args ...any) *Rejection {
	return &Rejection{Reason: reason, Message: fmt.Sprintf(format, args...)}
}

func invalid(field, format string, args ...any) *Rejection {
	return &Rejection{
		Reason:  reason.InvalidField,
		Message: field + ": " + fmt.Sprintf(format, args...),
		Field:   field,
	}
}

func wrongState(format string, args ...any) *Rejection {
	return reject(reason.WrongNodeState, format, args...)
}
