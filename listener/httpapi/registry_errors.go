package httpapi

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// The codes of the errors that are not specific to schemas.
const (
	codeUnauthenticated registry.Code = 40101
	codeDenied          registry.Code = 40301
	codeTooManyRequests registry.Code = 42901
	codeTimeout         registry.Code = 50002
	codeNoLeader        registry.Code = 50004
)

// capitalizedCodes are the codes whose messages applications search for Confluent's phrases, such as
// "Subject ... not found".
var capitalizedCodes = []registry.Code{
	registry.CodeSubjectNotFound, registry.CodeVersionNotFound, registry.CodeSchemaNotFound, registry.CodeIncompatible,
	registry.CodeInvalidSchema, registry.CodeInvalidVersion, registry.CodeInvalidConfig,
}

// registryError is the body of every failed request to the schema registry.
type registryError struct {
	Code    registry.Code `json:"error_code"`
	Message string        `json:"message"`
}

// registryCodeOf returns the code of an error. Confluent's clients retry the statuses 408, 429 and 500 to 504.
func registryCodeOf(err error) registry.Code {
	if code, ok := registry.CodeOf(err); ok {
		return code
	}
	if e, ok := errors.AsType[statusError](err); ok {
		return registry.Code(e.status)
	}
	switch r, status := reason.Of(err).Reason, statusOf(err); {
	case r == reason.FeatureLevelTooLow:
		return registry.CodeNotPermitted
	case r == reason.DiskFull, r == reason.LogFull, r == reason.ObjectStoreUnavailable:
		return registry.CodeStoreUnavailable
	case r == reason.OutcomeUnknown, status == http.StatusGatewayTimeout:
		return codeTimeout
	case status == http.StatusServiceUnavailable:
		return codeNoLeader
	case status == http.StatusUnauthorized:
		return codeUnauthenticated
	case status == http.StatusForbidden:
		return codeDenied
	case status == http.StatusTooManyRequests:
		return codeTooManyRequests
	case status == http.StatusRequestEntityTooLarge:
		return registry.CodeTooLarge
	default:
		return registry.Code(status)
	}
}

// encodeRegistryError returns the status and the body for an error, which must already be redacted.
func encodeRegistryError(err error) (status int, text []byte) {
	code := registryCodeOf(err)
	if status = int(code); status >= 1000 {
		status /= 100
	}
	message := grpcserver.TruncateMessage(reason.Of(err).Message)
	if slices.Contains(capitalizedCodes, code) && message != "" && message[0] < utf8.RuneSelf {
		message = strings.ToUpper(message[:1]) + message[1:]
	}
	text, _ = encodeJSON(registryError{code, message}) // strings can always be encoded
	return status, text
}

// RegistryNotFound returns a handler that responds with status 404 and a message, in the format of the schema registry.
func RegistryNotFound(message string) http.Handler {
	text, _ := encodeJSON(registryError{http.StatusNotFound, message}) // strings can always be encoded
	text = append(text, '\n')
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", mediaRegistry)
		w.WriteHeader(http.StatusNotFound)
		_, _ = w.Write(text) // an error means that the client is gone
	})
}
