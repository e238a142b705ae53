package registry

import (
	"context"
	"fmt"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/schema"
)

// maxVisitedReferrers limits the search for a readable subject among the schemas that refer to a schema.
const maxVisitedReferrers = 10_000

func resourceOf(subject Subject) access.Resource { return access.Subject(subject.String()) }

// validateScope returns an error unless scope is a well-formed subject or context.
func validateScope(scope Subject) error {
	if err := scope.Validate(); err != nil {
		return CodeInvalidSubject.Errorf("%v", err)
	}
	return nil
}

// authorize validates the name of a subject and checks the caller's permission on it.
func (r *Registry) authorize(ctx context.Context, op access.Operation, subject Subject) error {
	if subject.Name == "" {
		return CodeInvalidSubject.Errorf("the subject is empty")
	}
	if err := validateScope(subject); err != nil {
		return err
	}
	return r.auth.Authorize(ctx, op, resourceOf(subject))
}

// resolve returns the subject for which a name is an alias, or the name itself. An alias grants nothing: the caller
// needs the permission on its target too. Aliases are not followed recursively.
func (r *Registry) resolve(ctx context.Context, state *schemas.State, op access.Operation, name Subject) (Subject, error) {
	alias := configOf(state, name).Alias
	if alias == nil || *alias == "" {
		return name, nil
	}
	target := schemas.ParseSubject(*alias, name.Context)
	return target, r.authorize(ctx, op, target)
}

// open authorizes an operation on a subject, and returns the current state and the subject after any alias.
func (r *Registry) open(ctx context.Context, op access.Operation, name Subject) (*schemas.State, Subject, error) {
	if err := r.authorize(ctx, op, name); err != nil {
		return nil, name, err
	}
	state, err := r.current(ctx)
	if err != nil {
		return nil, name, err
	}
	subject, err := r.resolve(ctx, state, op, name)
	return state, subject, err
}

func canRead(scope auth.Scope, subject Subject) bool {
	return scope.Allows(access.Read, resourceOf(subject))
}

// authorizeSchema returns nil if the caller may read a subject that has the schema, or that has a schema which refers to
// it directly or indirectly. A consumer needs all of those to decode the subject's records.
func (r *Registry) authorizeSchema(ctx context.Context, state *schemas.State, s *Schema, id schema.Identifier) error {
	subject, _ := readableThrough(r.auth.Scope(ctx), state, s)
	err := r.auth.Authorize(ctx, access.Read, resourceOf(subject))
	if e := reason.Of(err); e != nil && e.Reason == reason.PermissionDenied {
		// Only the audit log names the subject. Otherwise a caller could list all subjects by trying each ID.
		message := fmt.Sprintf("user %s does not have read permission on any subject that has schema %s", e.Metadata["user"], id)
		return &reason.Error{Reason: e.Reason, Message: message, Metadata: e.Metadata}
	}
	return err
}

// readableThrough returns a subject through which the schema is readable. If there is none, it returns false and a
// subject that has the schema.
func readableThrough(scope auth.Scope, state *schemas.State, s *Schema) (subject Subject, ok bool) {
	seen := map[*Schema]bool{s: true}
	for queue := []*Schema{s}; len(queue) > 0; queue = queue[1:] {
		for use := range state.Uses(queue[0]) {
			if canRead(scope, use.Subject) {
				return use.Subject, true
			}
			if subject.Name == "" {
				subject = use.Subject
			}
			for referrer := range state.Referrers(use.Subject, use.Number) {
				if !seen[referrer] && len(seen) < maxVisitedReferrers {
					seen[referrer] = true
					queue = append(queue, referrer)
				}
			}
		}
	}
	return subject, false
}
