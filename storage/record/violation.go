package record

import (
	"fmt"

	"github.com/streamhouse/streamhouse/internal/reason"
)

// Violation identifies the topic rule that a well-formed record breaks.
type Violation uint8

// Values of Violation.
const (
	MissingKey Violation = iota + 1
	TimestampTooOld
	TimestampTooNew
	WrongTimestampType
)

// InvalidRecord is a record that breaks a rule of its topic.
type InvalidRecord struct {
	// Index is the record's position in its batch.
	Index       int32
	Violation   Violation
	TimestampMs int64
}

// String describes the violation.
func (r InvalidRecord) String() string {
	switch r.Violation {
	case MissingKey:
		return "the key is null, but cleanup.policy=compact requires one"
	case TimestampTooOld:
		return fmt.Sprintf("timestamp %d is older than message.timestamp.before.max.ms allows", r.TimestampMs)
	case TimestampTooNew:
		return fmt.Sprintf("timestamp %d is further in the future than message.timestamp.after.max.ms allows", r.TimestampMs)
	default:
		return "the timestamp type is LogAppendTime, but a producer must use CreateTime"
	}
}

// InvalidRecordsError lists the records for which a batch was rejected. It unwraps to ErrCorrupt.
type InvalidRecordsError struct {
	// Records holds the first maxListedRecords invalid records, and Count is their total number.
	Records []InvalidRecord
	Count   int
	// HasInvalidTimestamp reports whether any of the invalid records has an invalid timestamp or timestamp type.
	HasInvalidTimestamp bool
}

// add appends a record to the error and returns the error. If the receiver is nil, add allocates a new one.
func (e *InvalidRecordsError) add(r InvalidRecord) *InvalidRecordsError {
	if e == nil {
		e = &InvalidRecordsError{}
	}
	if e.Count++; e.Count <= maxListedRecords {
		e.Records = append(e.Records, r)
	}
	e.HasInvalidTimestamp = e.HasInvalidTimestamp || r.Violation != MissingKey
	return e
}

// Error implements error.
func (e *InvalidRecordsError) Error() string {
	return fmt.Sprintf("record %d is invalid: %s (invalid records in the batch: %d)", e.Records[0].Index, e.Records[0], e.Count)
}

// Unwrap returns ErrCorrupt.
func (e *InvalidRecordsError) Unwrap() error { return ErrCorrupt }

// ErrorReason implements reason.Carrier. The field tells these mistakes from a batch that cannot be decoded.
func (e *InvalidRecordsError) ErrorReason() (reason.Reason, map[string]string) {
	if e.HasInvalidTimestamp {
		return reason.CorruptBatch, map[string]string{"field": "records.timestamp_ms"}
	}
	return reason.CorruptBatch, map[string]string{"field": "records.key"}
}
