package registry

import (
	"errors"
	"strconv"

	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Code is an error code of the REST API. Its first three digits are the HTTP status.
type Code int

// The codes of the errors that the registry detects. The clients of Confluent's registry depend on these numbers.
const (
	CodeSubjectNotFound       Code = 40401
	CodeVersionNotFound       Code = 40402
	CodeSchemaNotFound        Code = 40403
	CodeSubjectSoftDeleted    Code = 40404
	CodeSubjectNotSoftDeleted Code = 40405
	CodeVersionSoftDeleted    Code = 40406
	CodeVersionNotSoftDeleted Code = 40407
	CodeNoConfig              Code = 40408
	CodeNoMode                Code = 40409
	CodeIncompatible          Code = 409
	CodeInvalidSchema         Code = 42201
	CodeInvalidVersion        Code = 42202
	CodeInvalidConfig         Code = 42203
	CodeInvalidMode           Code = 42204
	CodeNotPermitted          Code = 42205
	CodeReferenced            Code = 42206
	CodeInvalidSubject        Code = 42208
	CodeTooLarge              Code = 42209
	CodeInvalidRuleSet        Code = 42210
	CodeStoreUnavailable      Code = 50001
)

// codeKey is the key of the code in the metadata of a reason.Error.
const codeKey = "error_code"

// Errorf returns an error with this code and the matching reason.
func (c Code) Errorf(format string, args ...any) error {
	return reason.New(c.reason(), format, args...).With(codeKey, strconv.Itoa(int(c)))
}

func (c Code) reason() reason.Reason {
	switch c {
	case CodeIncompatible:
		return reason.IncompatibleSchema
	case CodeInvalidSchema, CodeTooLarge, CodeInvalidRuleSet:
		return reason.InvalidSchema
	case CodeInvalidVersion, CodeInvalidConfig, CodeInvalidMode, CodeInvalidSubject:
		return reason.InvalidField
	case CodeNotPermitted, CodeReferenced:
		return reason.SchemaChangeNotPermitted
	case CodeStoreUnavailable:
		return reason.ObjectStoreUnavailable
	default:
		return reason.SchemaNotFound
	}
}

// CodeOf returns the code of an error. It reports false for an error without one, such as a denied permission or a
// missing leader.
func CodeOf(err error) (Code, bool) {
	e, ok := errors.AsType[*reason.Error](err)
	if !ok {
		return 0, false
	}
	code, err := strconv.Atoi(e.Metadata[codeKey])
	return Code(code), err == nil
}

func errSubjectNotFound(subject Subject) error {
	return CodeSubjectNotFound.Errorf("subject %q not found", subject)
}

func errVersionNotFound(subject Subject, number int32) error {
	if number == Latest {
		return CodeVersionNotFound.Errorf("subject %q has no version", subject)
	}
	return CodeVersionNotFound.Errorf("version %d of subject %q not found", number, subject)
}

// fromState converts an error of the state machine.
func fromState(err error) error {
	switch {
	case errors.Is(err, schemas.ErrReferenced):
		return CodeReferenced.Errorf("%v", err)
	case errors.Is(err, schemas.ErrBacklog):
		return CodeStoreUnavailable.Errorf("%v; check that the metadata leader can reach the object store", err)
	case errors.Is(err, schemas.ErrTaken), errors.Is(err, schemas.ErrFull):
		return CodeNotPermitted.Errorf("%v", err)
	default:
		return err
	}
}
