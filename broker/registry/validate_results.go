package registry

import (
	"fmt"
	"strconv"

	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Result is the outcome of validating one record.
type Result uint8

// The values of Result.
const (
	Valid Result = iota
	// NoSchemaID means that neither the data nor a header names a schema.
	NoSchemaID
	// UnknownID means that the context has no schema with the ID or the GUID.
	UnknownID
	// WrongSubject means that the schema exists, but not under the record's subject.
	WrongSubject
	// InvalidPayload means that the data does not match its schema.
	InvalidPayload
	// UnusableSchema means that the schema cannot be used to validate the payload.
	UnusableSchema
	// Unchecked means that the validation ended before it reached a verdict on the record.
	Unchecked
	// NumResults is the number of results.
	NumResults
)

// String returns the name of the result in metrics and errors.
func (r Result) String() string {
	return [NumResults]string{"valid", "no_schema_id", "unknown_id", "wrong_subject", "invalid_payload", "unusable_schema", "unchecked"}[r]
}

// Counts holds the number of records with each Result.
type Counts [NumResults]int

// InvalidRecord is a record that has failed validation.
type InvalidRecord struct {
	// Index is the record's position in its batch.
	Index   int32
	Result  Result
	Message string
}

// InvalidRecordsError lists the first records for which a batch was rejected. It has the reason INVALID_RECORD.
type InvalidRecordsError struct {
	// Records is not empty.
	Records []InvalidRecord
}

var _ reason.Carrier = (*InvalidRecordsError)(nil)

// Error implements error.
func (e *InvalidRecordsError) Error() string {
	return fmt.Sprintf("the record at index %d failed schema validation: %s", e.Records[0].Index, e.Records[0].Message)
}

// ErrorReason implements reason.Carrier.
func (e *InvalidRecordsError) ErrorReason() (reason.Reason, map[string]string) {
	first := e.Records[0]
	return reason.InvalidRecord, map[string]string{"index": strconv.Itoa(int(first.Index)), "cause": first.Result.String()}
}

// explain describes a failure to the producer. It reveals the names in a schema only to a caller who may read it,
// because a record can name the ID of any schema.
func (v *Validator) explain(p *part, f *failure) string {
	subject, detail := fmt.Sprintf("subject %.300q", f.subject), fmt.Sprintf(": %.400v", f.err)
	if f.stored != nil {
		if _, ok := readableThrough(v.r.auth.Scope(v.ctx), v.r.local(), f.stored); !ok {
			subject, detail = "the subject of its record name", ""
		}
	}
	switch {
	case f.result == NoSchemaID:
		return fmt.Sprintf("the %s was not written by a schema registry serializer%s", p.name, detail)
	case f.result == UnknownID && f.subject.Context != schemas.DefaultContext:
		return fmt.Sprintf("the %s names schema %s, which does not exist in context %s", p.name, f.id, f.subject.Context)
	case f.result == UnknownID:
		return fmt.Sprintf("the %s names schema %s, which does not exist", p.name, f.id)
	case f.result == WrongSubject && f.err != nil:
		return fmt.Sprintf("the %s has no record name in schema %s, but %s requires one%s", p.name, f.id, p.strategy, detail)
	case f.result == WrongSubject:
		return fmt.Sprintf("the %s names schema %s, which is not registered under %s", p.name, f.id, subject)
	case f.result == UnusableSchema:
		return fmt.Sprintf("the %s cannot be checked against schema %s%s; change the schema, or set schema.validation=id", p.name, f.id, detail)
	default:
		return fmt.Sprintf("the %s does not match schema %s%s", p.name, f.id, detail)
	}
}
