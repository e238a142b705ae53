package registry

import (
	"bytes"
	"context"
	"regexp"
	"sync"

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
	return findOrCopy(ctx, r, func() (Version, error) { return r.lookupStored(ctx, name, in, withDeleted) })
}

func (r *Registry) lookupStored(ctx context.Context, name Subject, in Input, withDeleted bool) (Version, error) {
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
		v, err := r.find(ctx, state, subject, c, withDeleted, newMatcher(state, subject, &in, false))
		if v == nil && err == nil {
			if rate := outdatedMatcher(state, subject, &in); rate != nil {
				v, err = r.find(ctx, state, subject, c, withDeleted, rate)
			}
		}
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

// find returns the version of a subject that has the candidate's schema and that matches best, or nil. It prefers a
// version that is not deleted, and among equal matches the newest.
//
// Equivalent spellings are tried only after the candidate's own, because a subject can have a version for each of them.
func (r *Registry) find(ctx context.Context, state *schemas.State, subject Subject, c *candidate, withDeleted bool, rate matcher) (*Version, error) {
	var best *Version
	var bestMatch match
	consider := func(v Version) {
		switch m := rate(v); {
		case m == noMatch, v.Deleted && !withDeleted:
		case best == nil, best.Deleted && !v.Deleted, best.Deleted == v.Deleted && (m > bestMatch || m == bestMatch && v.Number > best.Number):
			best, bestMatch = &v, m
		}
	}
	byHash := func(hash []byte, normalized bool) {
		for s := range state.SchemasByHash(subject.Context, hash, normalized) {
			if v, ok := state.VersionWithID(subject, s.GetId()); ok {
				consider(Version{v, s})
			}
		}
	}
	byHash(c.hash(), c.normalize)
	if best == nil && c.Type == schema.Avro { // Avro's identity ignores all that normalization does.
		byHash(c.normalizedHash, true)
	}
	if best != nil {
		return best, nil
	}
	err := r.visitUnindexed(ctx, state, subject, c, withDeleted, consider)
	return best, err
}

// decimalNumber finds a number with a fraction or an exponent in JSON without white space.
var decimalNumber = regexp.MustCompile(`[:,\[]-?\d+[.eE]`)

// visitUnindexed visits the versions that are equivalent to a candidate although their hashes differ. It parses only
// those for which that is possible:
//
//   - The version has references and the candidate has none. Java's Avro serializer writes the referenced types out, and
//     Protobuf serializers differ in whether they list the built-in imports.
//   - The candidate is a JSON Schema with a number that has several notations.
//   - Another release has printed the version.
func (r *Registry) visitUnindexed(ctx context.Context, state *schemas.State, subject Subject, c *candidate, withDeleted bool, visit func(Version)) error {
	hasDecimals := c.Type == schema.JSON && decimalNumber.MatchString(c.canonical)
	if len(c.references) > 0 && !hasDecimals && state.AllPrintedBy(schema.PrinterVersion) {
		return nil
	}
	want := sync.OnceValue(func() string { return c.parsed.Identity(c.normalize) })
	for v := range state.NewestFirst(subject, withDeleted) {
		s := state.SchemaOf(v)
		inlined := len(c.references) == 0 && len(s.GetReferences()) > 0
		respelled := (hasDecimals || s.GetPrinter() != schema.PrinterVersion) && bytes.Equal(identity(c.references), identity(s.GetReferences()))
		if s.GetType() != string(c.Type) || !inlined && !respelled {
			continue
		}
		parsed, err := r.parsedIn(ctx, state, s)
		if err == nil {
			err = r.checking.do(ctx, func() error {
				if parsed.Identity(c.normalize) == want() {
					visit(Version{v, s})
				}
				return nil
			})
		}
		// A version whose reference was lost in a recovery must not block its subject.
		if code, _ := CodeOf(err); err != nil && code != CodeInvalidSchema {
			return err
		}
	}
	return nil
}
