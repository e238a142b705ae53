package registry

import (
	"context"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/schema"
)

// SchemaByID returns a schema by its ID. IDs count in each context, and hint supplies the context. If hint also names a
// subject in the default context, a subject of that name in another context may have the ID instead: a consumer of a
// mirrored topic knows its subject, but not the context into which its schemas were copied.
func (r *Registry) SchemaByID(ctx context.Context, hint Subject, id int32) (*Schema, error) {
	if r.mayAwaitMirror() && lacksIDElsewhere(r.local(), r.inTopicContext(hint), id) && r.awaitMirror(ctx) != nil {
		return nil, errMirrorBehind
	}
	return findOrCopy(ctx, r, func() (*Schema, error) { return r.storedByID(ctx, hint, id) })
}

func (r *Registry) storedByID(ctx context.Context, hint Subject, id int32) (*Schema, error) {
	state, hint := r.local(), r.inTopicContext(hint)
	if s, certain := findID(state, hint, id); certain && r.seemsReadable(ctx, s) {
		return s, r.authorizeSchema(ctx, state, s, schema.Identifier{ID: id})
	}
	// Clients cache the response forever, so a stale state must not guess the context.
	state, err := r.current(ctx)
	if err != nil {
		return nil, err
	}
	s, _ := findID(state, hint, id)
	if s == nil {
		return nil, CodeSchemaNotFound.Errorf("schema %d not found", id)
	}
	return s, r.authorizeSchema(ctx, state, s, schema.Identifier{ID: id})
}

// inTopicContext moves a subject of the form T-key or T-value from the default context to the one that topic T names.
func (r *Registry) inTopicContext(subject Subject) Subject {
	for _, suffix := range [...]string{"-key", "-value"} {
		if name, ok := strings.CutSuffix(subject.Name, suffix); ok && subject.Context == schemas.DefaultContext {
			if topic, ok := r.meta.View().Topic(name); ok {
				subject.Context = topic.SchemaContext()
			}
		}
	}
	return subject
}

// seemsReadable reports whether this node's state lets the caller read a schema. If not, a newer state may still have
// the schema in a readable subject, or have a new ACL.
func (r *Registry) seemsReadable(ctx context.Context, s *Schema) bool {
	_, ok := readableThrough(r.auth.Scope(ctx), r.local(), s)
	return ok
}

// findID returns the schema for SchemaByID, or nil. certain is false if a newer state could give another result.
func findID(state *schemas.State, hint Subject, id int32) (s *Schema, certain bool) {
	s, ok := state.Schema(hint.Context, id)
	if hint.Name == "" || hint.Context != schemas.DefaultContext {
		return s, ok
	}
	if _, used := state.VersionWithID(hint, id); used {
		return s, true
	}
	certain = ok
	for context := range state.Contexts() {
		if v, used := state.VersionWithID(Subject{Context: context, Name: hint.Name}, id); used {
			return state.SchemaOf(v), false
		}
		certain = certain && (context == schemas.DefaultContext || context == schemas.GlobalContext)
	}
	return s, certain
}

// lacksIDElsewhere reports whether findID would settle for a schema of the default context, although a new version of the
// subject in another context could have the ID.
func lacksIDElsewhere(state *schemas.State, hint Subject, id int32) (lacks bool) {
	if _, ok := state.Schema(hint.Context, id); !ok || hint.Name == "" || hint.Context != schemas.DefaultContext {
		return false
	}
	for context := range state.Contexts() {
		subject := Subject{Context: context, Name: hint.Name}
		if _, used := state.VersionWithID(subject, id); used {
			return false
		}
		_, exists := state.Latest(subject, true)
		lacks = lacks || exists && context != schemas.DefaultContext
	}
	return lacks
}

// SchemasByGUID returns the schemas that have a GUID and that the caller may read. They have the same text, but may
// be in different contexts. The result is not empty unless there is an error.
func (r *Registry) SchemasByGUID(ctx context.Context, guid [16]byte) ([]*Schema, error) {
	return findOrCopy(ctx, r, func() ([]*Schema, error) { return r.storedByGUID(ctx, guid) })
}

func (r *Registry) storedByGUID(ctx context.Context, guid [16]byte) ([]*Schema, error) {
	state, err := r.current(ctx)
	if err != nil {
		return nil, err
	}
	id, all := schema.Identifier{HasGUID: true, GUID: guid}, slices.Collect(state.SchemasByGUID(guid))
	if len(all) == 0 {
		return nil, CodeSchemaNotFound.Errorf("schema %s not found", id)
	}
	readable := slices.DeleteFunc(slices.Clone(all), func(s *Schema) bool { return !r.seemsReadable(ctx, s) })
	if len(readable) == 0 { // The check below reports the denial.
		readable = all[:1]
	}
	return readable, r.authorizeSchema(ctx, state, readable[0], id)
}

// SchemaByGUID returns a schema that has a GUID. A GUID that this node knows is served from memory.
func (r *Registry) SchemaByGUID(ctx context.Context, guid [16]byte) (*Schema, error) {
	state := r.local()
	for s := range state.SchemasByGUID(guid) {
		if r.seemsReadable(ctx, s) {
			return s, r.authorizeSchema(ctx, state, s, schema.Identifier{HasGUID: true, GUID: guid})
		}
	}
	found, err := r.SchemasByGUID(ctx, guid)
	if err != nil {
		return nil, err
	}
	return found[0], nil
}

// Uses returns the versions that have a schema ID and that the caller may read. SchemaByID describes hint.
func (r *Registry) Uses(ctx context.Context, hint Subject, id int32, withDeleted bool) ([]Version, error) {
	if _, err := r.current(ctx); err != nil {
		return nil, err
	}
	s, err := r.SchemaByID(ctx, hint, id)
	if err != nil {
		return nil, err
	}
	return readableUses(r.auth.Scope(ctx), r.local(), s, withDeleted), nil
}

// MaxID returns the highest ID that a context has used or skipped.
func (r *Registry) MaxID(context string) int32 { return r.local().LastID(context) }
