package reason

import (
	"context"
	"errors"
	"fmt"
	"strconv"
)

// Error is a failure with a reason, in the form that is returned to clients.
type Error struct {
	Reason  Reason
	Message string
	// Metadata holds the details that ErrorReason documents for the reason.
	Metadata map[string]string
	// Cause is the underlying error, used for logging. It may be nil.
	Cause error
	// Outage means that the request's context ended while it waited for an unavailable part of the cluster. Without it,
	// the error of a request whose client has left may be a mere consequence of that. It is not sent to other nodes.
	Outage bool
}

// New returns an error without metadata.
func New(r Reason, format string, args ...any) *Error {
	return &Error{Reason: r, Message: fmt.Sprintf(format, args...)}
}

// With adds a metadata entry and returns e.
func (e *Error) With(key, value string) *Error {
	if e.Metadata == nil {
		e.Metadata = make(map[string]string)
	}
	e.Metadata[key] = value
	return e
}

// Error returns the message.
func (e *Error) Error() string { return e.Message }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Cause }

// Outage returns a copy of err as the error of a request whose context ended while it waited for err to pass.
func Outage(err error) *Error {
	e := *Of(err)
	e.Outage = true
	return &e
}

// IsOutage reports whether err is a result of Outage.
func IsOutage(err error) bool { return err != nil && Of(err).Outage }

// Invalid returns the error for an invalid field of a request.
func Invalid(field, format string, args ...any) *Error {
	return New(InvalidField, "%s: %s", field, fmt.Sprintf(format, args...)).With("field", field)
}

// TooLarge returns the error for a subject, such as a record, that exceeds a size limit.
func TooLarge(r Reason, subject string, size, limit int) *Error {
	return New(r, "%s is %d bytes, which exceeds the limit of %d", subject, size, limit).
		With("size", strconv.Itoa(size)).With("limit", strconv.Itoa(limit))
}

// Carrier is implemented by errors that carry their own reason. The metadata may be nil.
type Carrier interface {
	error
	ErrorReason() (Reason, map[string]string)
}

// sentinel is a Carrier error without metadata.
type sentinel struct {
	reason Reason
	text   string
}

// Sentinel is like errors.New, but the error also carries a reason.
func Sentinel(r Reason, text string) error { return &sentinel{r, text} }

// Error returns the text.
func (s *sentinel) Error() string { return s.text }

// ErrorReason implements Carrier.
func (s *sentinel) ErrorReason() (Reason, map[string]string) { return s.reason, nil }

// Of converts err to the Error that a client should receive, or returns nil if err is nil. If err wraps several
// Carrier errors, the first one determines the reason. To report OutcomeUnknown, a caller must therefore put that
// error first in errors.Join.
func Of(err error) *Error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	e := &Error{Reason: Internal, Message: err.Error(), Cause: err}
	if carrier, ok := errors.AsType[Carrier](err); ok {
		e.Reason, e.Metadata = carrier.ErrorReason()
		return e
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		e.Reason = DeadlineExceeded
	case errors.Is(err, context.Canceled):
		e.Reason = Canceled
	}
	return e
}
