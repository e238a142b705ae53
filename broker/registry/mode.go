package registry

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/schemas"
)

// Mode determines which changes a subject accepts.
type Mode string

// The modes.
const (
	ReadWrite Mode = "READWRITE"
	// ReadOnly rejects all changes except those of the mode.
	ReadOnly Mode = "READONLY"
	// ReadOnlyOverride is ReadOnly, and also overrides the modes of the subjects. In the default context and in the global
	// context, it overrides the modes of all contexts.
	ReadOnlyOverride Mode = "READONLY_OVERRIDE"
	// Import accepts only registrations that come with their ID.
	Import Mode = "IMPORT"
)

// Modes lists the modes.
var Modes = []Mode{ReadWrite, ReadOnly, ReadOnlyOverride, Import}

// effectiveMode returns the mode that applies to a subject or a context.
func effectiveMode(state *schemas.State, scope Subject) Mode {
	mode := Mode("")
	for _, from := range inheritance(scope) {
		own := Mode(state.Settings(from).Mode)
		if mode == "" || own == ReadOnlyOverride {
			mode = own
		}
	}
	if Mode(state.Settings(Subject{Context: schemas.DefaultContext}).Mode) == ReadOnlyOverride {
		return ReadOnlyOverride
	}
	return cmp.Or(mode, ReadWrite)
}

func checkWritable(state *schemas.State, scope Subject) error {
	if mode := effectiveMode(state, scope); mode == ReadOnly || mode == ReadOnlyOverride {
		return CodeNotPermitted.Errorf("%s is in mode %s", describe(scope), mode)
	}
	return nil
}

// describe names a subject or a context in a message.
func describe(scope Subject) string {
	switch {
	case isRoot(scope):
		return "the default context"
	case scope.Name == "":
		return "context " + scope.Context
	default:
		return fmt.Sprintf("subject %q", scope)
	}
}

// Mode returns the mode of a subject or a context. If inherited is set, it returns the mode that applies instead.
func (r *Registry) Mode(ctx context.Context, scope Subject, inherited bool) (Mode, error) {
	state, err := r.openSettings(ctx, scope)
	switch {
	case err != nil:
		return "", err
	case inherited:
		return effectiveMode(state, scope), nil
	default:
		return ownMode(state, scope)
	}
}

func ownMode(state *schemas.State, scope Subject) (Mode, error) {
	mode := Mode(state.Settings(scope).Mode)
	if mode == "" && !isRoot(scope) {
		return "", CodeNoMode.Errorf("%s has no mode of its own", describe(scope))
	}
	return cmp.Or(mode, ReadWrite), nil
}

// SetMode sets the mode of a subject or a context, and returns it in upper case. Unless force is set, only a scope
// without versions can switch to Import, because the imported IDs could collide with those that exist.
func (r *Registry) SetMode(ctx context.Context, scope Subject, mode Mode, force bool) (Mode, error) {
	if err := r.authorizeSettings(ctx, scope); err != nil {
		return "", err
	}
	if mode = Mode(strings.ToUpper(string(mode))); !slices.Contains(Modes, mode) {
		return "", CodeInvalidMode.Errorf("invalid mode %.64q: must be one of %s", mode, Modes)
	}
	if mode == Import {
		if err := r.auth.Authorize(ctx, access.Alter, access.Cluster); err != nil {
			return "", err
		}
	}
	err := r.changeSettings(ctx, scope, func(state *schemas.State, settings *schemas.Settings) error {
		if mode == Import && !force && effectiveMode(state, scope) != Import && hasVersions(state, scope) {
			return CodeNotPermitted.Errorf("%s has schemas; switch to mode %s with force=true", describe(scope), Import)
		}
		settings.Mode = string(mode)
		return nil
	})
	return mode, r.auth.AuditChange(ctx, err, "set the schema mode of %s to %s", describe(scope), mode)
}

// hasVersions reports whether a subject, or any subject in a context, has a version that is not deleted.
func hasVersions(state *schemas.State, scope Subject) bool {
	if scope.Name != "" {
		return checkExists(state, scope, false) == nil
	}
	if scope.Context == schemas.GlobalContext {
		scope.Context = ""
	}
	for subject := range state.Subjects(scope) {
		if checkExists(state, subject, false) == nil {
			return true
		}
	}
	return false
}

// DeleteMode removes the mode of a subject or a context, and returns it.
func (r *Registry) DeleteMode(ctx context.Context, scope Subject) (previous Mode, err error) {
	if err := r.authorizeSettings(ctx, scope); err != nil {
		return "", err
	}
	err = r.changeSettings(ctx, scope, func(state *schemas.State, settings *schemas.Settings) (err error) {
		if previous, err = ownMode(state, scope); err != nil {
			return CodeSubjectNotFound.Errorf("%v", err)
		}
		settings.Mode = ""
		return nil
	})
	return previous, r.auth.AuditChange(ctx, err, "delete the schema mode of %s", describe(scope))
}

// DeleteModes is like DeleteMode, but for a context it also removes the modes of its subjects, and succeeds if the
// context has no mode. If it fails, it may have removed some of them.
func (r *Registry) DeleteModes(ctx context.Context, scope Subject) (Mode, error) {
	failed := func(err error) bool {
		code, _ := CodeOf(err)
		return err != nil && code != CodeSubjectNotFound
	}
	previous, err := r.DeleteMode(ctx, scope)
	if scope.Name != "" || failed(err) {
		return previous, err
	}
	for _, subject := range r.local().SubjectsWithMode(scope.Context) {
		if _, err := r.DeleteMode(ctx, subject); failed(err) {
			return previous, err
		}
	}
	return previous, nil
}
