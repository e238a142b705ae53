package record

import (
	"errors"
	"fmt"

	"github.com/streamhouse/streamhouse/internal/reason"
)

var (
	// ErrTruncated means that the input ends before the batch does.
	ErrTruncated = reason.Sentinel(reason.CorruptBatch, "record batch is truncated")
	// ErrCorrupt means that the input is not a valid record batch or was modified after it was written.
	ErrCorrupt = reason.Sentinel(reason.CorruptBatch, "record batch is corrupt")
	// ErrTooLarge means that a batch or a record is larger than a limit.
	ErrTooLarge = reason.Sentinel(reason.RecordTooLarge, "record batch is too large")
	// ErrInvalidRecord means that a record cannot be encoded in a batch.
	ErrInvalidRecord = errors.New("record is not valid")
	// ErrEmpty means that Build was called without any records.
	ErrEmpty = errors.New("record batch has no records")
)

// CorruptError describes where and why a record batch is invalid. It unwraps to ErrCorrupt.
type CorruptError struct {
	// Position is the position of the invalid byte in the input of Parse or Split, or in the batch. For compressed
	// records, it is the position that the byte would have without compression.
	Position int64
	// Reason describes the corruption.
	Reason string
}

// Error implements error.
func (e *CorruptError) Error() string {
	return fmt.Sprintf("%s: at byte %d: %s", ErrCorrupt, e.Position, e.Reason)
}

// ChecksumMismatch reports whether the batch failed its CRC check. Such a batch may have been corrupted in transit, so
// a retry may succeed.
func (e *CorruptError) ChecksumMismatch() bool { return e.Position == atCRC }

// Unwrap returns ErrCorrupt.
func (e *CorruptError) Unwrap() error { return ErrCorrupt }

// MissingKeyError lists the records of a batch that lack the key that a compacted topic requires. It unwraps to
// ErrCorrupt.
type MissingKeyError struct {
	// Records holds the position in the batch of each record without a key.
	Records []int32
}

// Error implements error.
func (e *MissingKeyError) Error() string {
	return fmt.Sprintf("record %d has no key, but a compacted topic requires one (records without a key in the batch: %d)", e.Records[0], len(e.Records))
}

// Unwrap returns ErrCorrupt.
func (e *MissingKeyError) Unwrap() error { return ErrCorrupt }

// ErrorReason implements reason.Carrier. The field tells this mistake from a batch that cannot be decoded.
func (e *MissingKeyError) ErrorReason() (reason.Reason, map[string]string) {
	return reason.CorruptBatch, map[string]string{"field": "records.key"}
}

// TooLargeError names the part that is too large, and the limit. It unwraps to ErrTooLarge.
type TooLargeError struct {
	// What is the part that is too large: "batch", "record" or "decompressed batch".
	What string
	// Bytes is the size of the part, or a lower bound for it. Limit is the maximum size.
	Bytes, Limit int
}

// Error implements error.
func (e *TooLargeError) Error() string {
	return fmt.Sprintf("%s: %s of %d bytes exceeds the limit of %d", ErrTooLarge, e.What, e.Bytes, e.Limit)
}

// Unwrap returns ErrTooLarge.
func (e *TooLargeError) Unwrap() error { return ErrTooLarge }

func corrupt(position int, format string, args ...any) error {
	return &CorruptError{Position: int64(position), Reason: fmt.Sprintf(format, args...)}
}
