package registry

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/schema"
)

// Level determines with which earlier versions a new version must be compatible, and in which direction.
type Level string

// The compatibility levels. Backward means that the new schema can read old data, and Forward that the old schema can
// read new data. A transitive level applies to all earlier versions, and the others apply only to the latest.
const (
	None               Level = "NONE"
	Backward           Level = "BACKWARD"
	BackwardTransitive Level = "BACKWARD_TRANSITIVE"
	Forward            Level = "FORWARD"
	ForwardTransitive  Level = "FORWARD_TRANSITIVE"
	Full               Level = "FULL"
	FullTransitive     Level = "FULL_TRANSITIVE"
)

// Levels lists the compatibility levels.
var Levels = []Level{None, Backward, BackwardTransitive, Forward, ForwardTransitive, Full, FullTransitive}

func (l Level) backward() bool   { return l != None && l != Forward && l != ForwardTransitive }
func (l Level) forward() bool    { return l != None && l != Backward && l != BackwardTransitive }
func (l Level) transitive() bool { return strings.HasSuffix(string(l), "_TRANSITIVE") }

// Policy selects the rules by which JSON Schemas are compared.
type Policy string

// The compatibility policies. Lenient allows adding and removing optional properties, whether or not an object is open.
const (
	Strict  Policy = "STRICT"
	Lenient Policy = "LENIENT"
)

// AllVersions makes CheckCompatibility check a schema as a registration would.
const AllVersions int32 = 0

// maxProblems limits the findings in one response.
const maxProblems = 20

// CheckCompatibility returns the reasons why a schema is incompatible with a version of a subject at the subject's
// level. The number may also be Latest or AllVersions. Any schema is compatible with a subject that has no versions.
func (r *Registry) CheckCompatibility(ctx context.Context, name Subject, number int32, in Input) ([]string, error) {
	state, subject, err := r.open(ctx, access.Read, name)
	if err != nil {
		return nil, err
	}
	if err := in.validate(); err != nil {
		return nil, err
	}
	against, notFound := findVersion(state, subject, number, false)
	if notFound != nil && number != Latest && number != AllVersions {
		return nil, errVersionNotFound(subject, number)
	}
	c, err := r.prepare(ctx, state, subject, &in, false)
	if err != nil {
		return nil, err
	}
	if notFound == nil {
		return r.check(ctx, state, effectiveConfig(state, subject), c, against)
	}
	stored, err := c.stored(contractOf(state, subject, &in))
	if err != nil {
		return nil, err
	}
	return r.checkAll(ctx, state, subject, c, stored)
}

// checkAll checks a candidate against the versions that the subject's level names, and stops at the newest one with
// which it is incompatible. If the config names a compatibility group, only the versions with the same value for that
// metadata property count.
func (r *Registry) checkAll(ctx context.Context, state *schemas.State, subject Subject, c *candidate, stored *metav1.StoredSchema) ([]string, error) {
	config := effectiveConfig(state, subject)
	if config.ValidateFields != nil && *config.ValidateFields {
		if problems := checkReserved(state, subject, c, stored); len(problems) > 0 {
			return problems, nil
		}
	}
	if config.Compatibility == None {
		return nil, nil
	}
	group := config.groupOf(stored)
	for v := range state.NewestFirst(subject, false) {
		earlier := versionOf(state, v)
		if config.groupOf(earlier.Schema.StoredSchema) != group {
			continue
		}
		if problems, err := r.check(ctx, state, config, c, earlier); len(problems) > 0 || err != nil || !config.Compatibility.transitive() {
			return problems, err
		}
	}
	return nil, nil
}

// check compares a candidate with one version, in the directions that the level requires.
func (r *Registry) check(ctx context.Context, state *schemas.State, config SubjectConfig, c *candidate, v Version) (problems []string, err error) {
	level := config.Compatibility
	if level == None {
		return nil, nil
	}
	if t := schema.Type(v.Schema.GetType()); t != c.Type {
		return []string{fmt.Sprintf("SCHEMA_TYPE_CHANGED: version %d has type %s, but the new schema has type %s", v.Number, t, c.Type)}, nil
	}
	old, err := r.parsedIn(ctx, state, v.Schema)
	if err != nil {
		return nil, err
	}
	compare := func(reader, writer schema.Schema, roles string) error {
		canRead := reader.CanRead
		if lenient, ok := reader.(schema.LenientReader); ok && config.CompatibilityPolicy == Lenient {
			canRead = lenient.CanReadLeniently
		}
		found, err := canRead(writer)
		for _, i := range found {
			problems = append(problems, fmt.Sprintf("%.1000s (%s)", i, fmt.Sprintf(roles, v.Number)))
		}
		return err
	}
	err = r.checking.do(ctx, func() (err error) {
		if level.backward() {
			err = compare(c.parsed, old, "the reader is the new schema, and the writer is version %d")
		}
		if level.forward() && err == nil {
			err = compare(old, c.parsed, "the reader is version %d, and the writer is the new schema")
		}
		return err
	})
	if errors.Is(err, schema.ErrTooComplex) {
		return nil, CodeInvalidSchema.Errorf("cannot check the schema against version %d: %v", v.Number, err)
	}
	return slices.Clip(problems[:min(len(problems), maxProblems)]), err
}
