package segment

import (
	"errors"
	"fmt"

	"github.com/streamhouse/streamhouse/internal/reason"
)

var (
	// ErrCorrupt means that an object has changed since it was written.
	ErrCorrupt = errors.New("object is corrupt")
	// ErrVersion means that an object was written in a newer format than this binary supports.
	ErrVersion = errors.New("object has an unsupported format version")
	// ErrOutOfSegment means that the requested offset is not in the segment.
	ErrOutOfSegment = errors.New("offset is not in the segment")
	// ErrEmpty means that Finish was called without any segments.
	ErrEmpty = errors.New("object has no batches")
)

// CorruptError describes where and why an object is corrupt. It unwraps to ErrCorrupt and to Err.
type CorruptError struct {
	// Object is the name of the object.
	Object string
	// Position is the byte position in the object at which the corrupt part starts.
	Position int64
	// Reason describes the corruption.
	Reason string
	// Err is the underlying error, such as the error from parsing a record batch. It may be nil.
	Err error
}

// Error implements error.
func (e *CorruptError) Error() string {
	return fmt.Sprintf("object %s is corrupt at byte %d: %s", e.Object, e.Position, e.Reason)
}

// ErrorReason implements reason.Carrier.
func (e *CorruptError) ErrorReason() (reason.Reason, map[string]string) {
	return reason.CorruptData, map[string]string{"object": e.Object}
}

// Unwrap returns ErrCorrupt and Err.
func (e *CorruptError) Unwrap() []error {
	if e.Err == nil {
		return []error{ErrCorrupt}
	}
	return []error{ErrCorrupt, e.Err}
}

func corrupt(object string, position int64, format string, args ...any) error {
	return &CorruptError{Object: object, Position: position, Reason: fmt.Sprintf(format, args...)}
}

func wrapCorrupt(object string, position int64, err error) error {
	return &CorruptError{Object: object, Position: position, Reason: err.Error(), Err: err}
}

func unknownVersion(object string, version uint32) error {
	return fmt.Errorf("object %s: %w: got %d, expected %d to %d", object, ErrVersion, version, versionDense, versionTransactions)
}
