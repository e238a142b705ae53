package registry

import (
	"context"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/schema"
)

// Lookup returns the version of a subject that has a schema.
func (r *Registry) Lookup(ctx context.Context, name Subject, in Input, withDeleted bool) (Version, error) {
	if err := r.authorize(ctx, access.Read, name); err != nil {
		return Version{}, err
	}
	if in.Text == "" { // Confluent's registry also reports this as a miss.
		return Version{}, CodeSchemaNotFound.Errorf("schema not found in subject %q: the schema is empty", name)
	}
	if err := in.validate(); err != nil {
		return Version{}, err
	}
	return currentOrLocal(ctx, r, func(state *schemas.State) (Version, error) {
		subject, err := r.resolve(ctx, state, access.Read, name)
		if err != nil {
			return Version{}, err
		}
		if err := checkExists(state, subject, withDeleted); err != nil {
			return Version{}, err
		}
		c, err := r.prepare(ctx, state, subject, &in, true)
		if err != nil {
			return Version{}, err
		}
		v, err := r.find(ctx, state, subject, c, withDeleted)
		if err != nil {
			return Version{}, err
		}
		if v == nil {
			return Version{}, errSchemaNotInSubject(subject)
		}
		return *v, nil
	})
}

func errSchemaNotInSubject(subject Subject) error {
	return CodeSchemaNotFound.Errorf("schema not found in subject %q", subject)
}

// find returns the newest version of a subject that has the candidate's schema, or nil. It prefers a version that is not
// deleted. Metadata and rules must match only if the request has them.
func (r *Registry) find(ctx context.Context, state *schemas.State, subject Subject, c *candidate, withDeleted bool) (*Version, error) {
	want, err := c.stored(contractOf(state, subject, c.Input))
	if err != nil {
		return nil, err
	}
	var best *Version
	consider := func(v schemas.Version, s *Schema) {
		switch {
		case v.Deleted && !withDeleted:
		case c.Metadata != nil && s.GetMetadata() != want.GetMetadata(), c.RuleSet != nil && s.GetRuleSet() != want.GetRuleSet():
		case best == nil, best.Deleted && !v.Deleted, best.Deleted == v.Deleted && v.Number > best.Number:
			best = &Version{v, s}
		}
	}
	for s := range state.SchemasByHash(subject.Context, c.hash(), c.normalize) {
		if v, ok := state.VersionWithID(subject, s.GetId()); ok {
			consider(v, s)
		}
	}
	if best != nil || state.AllPrintedBy(schema.PrinterVersion) {
		return best, nil
	}
	// The hash of a schema that another release has printed says nothing, so the schema is printed again.
	for v := range state.NewestFirst(subject, withDeleted) {
		s := state.SchemaOf(v)
		if s.GetPrinter() == schema.PrinterVersion || s.GetType() != want.GetType() {
			continue
		}
		parsed, err := r.parsedIn(ctx, state, s)
		if err != nil {
			return nil, err
		}
		if c.equals(s, parsed) {
			consider(v, s)
		}
	}
	return best, nil
}
