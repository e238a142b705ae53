package httpapi

import (
	"errors"
	"net/http"

	"google.golang.org/grpc/codes"

	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Error is the body of every failed request, and the data of a stream's error event.
type Error struct {
	Error ErrorInfo `json:"error" doc:"What went wrong."`
}

// ErrorInfo describes a failure.
type ErrorInfo struct {
	Reason   string            `json:"reason" example:"TOPIC_NOT_FOUND" doc:"The stable reason, which is the same as in the gRPC API."`
	Message  string            `json:"message" example:"topic \"orders\" does not exist" doc:"A description for people. It may change between releases."`
	Metadata map[string]string `json:"metadata,omitempty" doc:"Details that depend on the reason, such as the invalid field."`
}

// statusClientClosed is the status that proxies conventionally record for a request whose client has disconnected.
const statusClientClosed = 499

// codeStatuses maps gRPC codes to HTTP statuses. Any other code is an internal error.
var codeStatuses = map[codes.Code]int{
	codes.InvalidArgument:    http.StatusBadRequest,
	codes.OutOfRange:         http.StatusBadRequest,
	codes.Unauthenticated:    http.StatusUnauthorized,
	codes.PermissionDenied:   http.StatusForbidden,
	codes.NotFound:           http.StatusNotFound,
	codes.AlreadyExists:      http.StatusConflict,
	codes.FailedPrecondition: http.StatusConflict,
	codes.Aborted:            http.StatusConflict,
	codes.ResourceExhausted:  http.StatusTooManyRequests,
	codes.Canceled:           statusClientClosed,
	codes.Unavailable:        http.StatusServiceUnavailable,
	codes.DeadlineExceeded:   http.StatusGatewayTimeout,
}

// statusError is an error for which HTTP has a more specific status than its reason implies.
type statusError struct {
	error

	status int
}

// Unwrap returns the wrapped error.
func (e statusError) Unwrap() error { return e.error }

// withStatus overrides the HTTP status of an error.
func withStatus(status int, err error) error { return statusError{err, status} }

// statusOf returns the HTTP status of an error.
func statusOf(err error) int {
	if e, ok := errors.AsType[statusError](err); ok {
		return e.status
	}
	r := reason.Of(err).Reason
	if r == reason.RequestTooLarge || r == reason.RecordTooLarge {
		return http.StatusRequestEntityTooLarge
	}
	if status, ok := codeStatuses[grpcserver.CodeOf(r)]; ok {
		return status
	}
	return http.StatusInternalServerError
}

// errorBody converts an error, which must already be redacted, to its JSON form.
func errorBody(err error) Error {
	e := reason.Of(err)
	return Error{ErrorInfo{Reason: grpcserver.ReasonName(e.Reason), Message: grpcserver.TruncateMessage(e.Message), Metadata: e.Metadata}}
}
