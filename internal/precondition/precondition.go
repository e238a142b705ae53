// Package precondition lets a request say which object it means by a name.
//
// A name can pass to another object between the moment at which a user looks at it and the moment of the change. A
// listener therefore puts the identity that the user saw into the request's context, and the operation compares it with
// the object that it is about to change. The comparison is atomic if the operation then addresses the object by an id.
// Otherwise, the operation attaches the precondition to its command, and the state machine compares again.
package precondition

import (
	"context"
	"slices"

	"github.com/streamhouse/streamhouse/internal/reason"
)

// Kind is a type of object. Its values are stored in metadata commands.
type Kind string

// The kinds of object that have an id.
const (
	Topic  Kind = "topic"
	Mirror Kind = "mirror"
	User   Kind = "user"
	Node   Kind = "node"
)

// The kinds of object that have no id. A revision of their contents identifies them instead.
const (
	Group   Kind = "consumer group"
	Queue   Kind = "queue"
	Subject Kind = "subject"
)

// Precondition requires the object with a name to have an id or a revision.
type Precondition struct {
	Kind     Kind
	Name, ID string
}

// Check returns an error with the reason PRECONDITION_FAILED unless ID is empty or equals actual.
func (p Precondition) Check(actual string) error {
	switch {
	case p.ID == "" || p.ID == actual:
		return nil
	case p.Kind == Group || p.Kind == Queue || p.Kind == Subject:
		return reason.New(reason.PreconditionFailed, "%s %.255q has changed or been replaced: its revision is %s; expected %.64s",
			p.Kind, p.Name, actual, p.ID)
	default:
		return reason.New(reason.PreconditionFailed, "the name %.255q now belongs to another %s: its id is %s; expected %.64s",
			p.Name, p.Kind, actual, p.ID)
	}
}

type contextKey struct{}

// With returns a context that requires an object to have an id or a revision. An empty id requires nothing.
func With(ctx context.Context, kind Kind, name, id string) context.Context {
	if id == "" {
		return ctx
	}
	return context.WithValue(ctx, contextKey{}, append(slices.Clip(All(ctx)), Precondition{kind, name, id}))
}

// All returns the preconditions of a request.
func All(ctx context.Context) []Precondition {
	all, _ := ctx.Value(contextKey{}).([]Precondition)
	return all
}

// For returns a request's precondition for an object. Its ID is empty if the request has none.
func For(ctx context.Context, kind Kind, name string) Precondition {
	for _, p := range All(ctx) {
		if p.Kind == kind && p.Name == name {
			return p
		}
	}
	return Precondition{Kind: kind, Name: name}
}
