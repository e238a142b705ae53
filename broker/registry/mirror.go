package registry

import (
	"cmp"
	"context"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// errMirrorBehind has a reason that released clients retry. It omits the cause, which can name subjects that the caller may
// not see.
var errMirrorBehind = reason.Sentinel(reason.NoLeader, "the schema is not here, and a mirror has not caught up with its source's registry; retry, or check the mirror's status")

// findOrCopy calls find. If that finds nothing while a mirror copies the registry, it has the mirror catch up and calls
// find again. Records arrive sooner than the next periodic import, and a consumer fails if their schema is unknown.
func findOrCopy[T any](ctx context.Context, r *Registry, find func() (T, error)) (T, error) {
	found, err := find()
	if code, _ := CodeOf(err); code != CodeSchemaNotFound && code != CodeSubjectNotFound || !r.mayAwaitMirror() {
		return found, err
	}
	copyErr := r.awaitMirror(ctx)
	if found, err = find(); err != nil && copyErr != nil && reason.Of(err).Reason == reason.SchemaNotFound {
		return found, errMirrorBehind
	}
	return found, err
}

func (r *Registry) mayAwaitMirror() bool {
	m, ok := r.meta.View().SchemaMirror()
	return ok && !m.Paused && r.awaitMirror != nil
}

// MirrorWriter changes the registry for a mirror. It checks no permissions and follows no aliases. It also ignores the
// modes instead of switching them, so an interrupted import leaves nothing to restore. Its changes fail with
// reason.WrongMirrorState once the mirror is paused, promoted or deleted.
type MirrorWriter struct {
	r        *Registry
	mirrorID string
}

// MirrorWriter returns the writer for the mirror with an ID.
func (r *Registry) MirrorWriter(mirrorID string) MirrorWriter { return MirrorWriter{r, mirrorID} }

// State returns a state that includes every change that was acknowledged before the call.
func (w MirrorWriter) State(ctx context.Context) (*schemas.State, error) { return w.r.current(ctx) }

// Import is like Registry.Import. The ID and the version must be positive.
func (w MirrorWriter) Import(ctx context.Context, subject Subject, in Input, as Imported) error {
	in.mirrored = true
	if err := in.validate(); err != nil {
		return err
	}
	err := w.change(ctx, subject, func(state *schemas.State) (*metav1.ChangeSchemas, error) {
		return w.r.planImport(ctx, state, subject, &in, as)
	})
	if err != nil {
		return err
	}
	return w.r.awaitSafeIDs(ctx)
}

// SoftDelete hides a version.
func (w MirrorWriter) SoftDelete(ctx context.Context, subject Subject, number int32) error {
	return w.change(ctx, subject, func(*schemas.State) (*metav1.ChangeSchemas, error) {
		return deleteCommand(&metav1.DeleteSchemaVersions{Versions: []int32{number}}), nil
	})
}

// ReplaceConfig replaces the whole config of a subject or a context.
func (w MirrorWriter) ReplaceConfig(ctx context.Context, scope Subject, config SubjectConfig) error {
	invalid := config.validate(scope)
	stored, err := encodeJSON("config", config)
	if err := cmp.Or(invalid, err); err != nil {
		return err
	}
	return w.change(ctx, scope, func(state *schemas.State) (*metav1.ChangeSchemas, error) {
		settings := &metav1.SchemaSettings{Mode: state.Settings(scope).Mode, Config: stored}
		return &metav1.ChangeSchemas{Change: &metav1.ChangeSchemas_Settings{Settings: settings}}, nil
	})
}

func (w MirrorWriter) change(ctx context.Context, scope Subject, plan planner) error {
	_, err := w.r.change(ctx, scope, func(state *schemas.State) (*metav1.ChangeSchemas, error) {
		c, err := plan(state)
		if err == nil {
			c.MirrorId = w.mirrorID
		}
		return c, err
	})
	return err
}
