package registry

import (
	"errors"
	"fmt"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/schema"
)

// maxResolvedIDs limits the schemas that a Validator remembers for the keys or the values of a topic.
const maxResolvedIDs = 256

// part holds what a request has learned about the keys or the values of a topic.
type part struct {
	name string
	// strategy is empty if the part is not validated.
	strategy fsm.SubjectStrategy
	// last is the schema of the previous record, and earlier holds the others.
	last    *resolvedID
	earlier map[schema.Identifier]*resolvedID
}

// resolvedID is the result of looking up a schema ID or a GUID.
type resolvedID struct {
	id      schema.Identifier
	failure *failure
	stored  *Schema
	// parsed is nil if neither the mode nor the strategy needs it.
	parsed schema.Schema
	// names holds the record names whose subjects are known to have the schema.
	names []string
}

// failure is the reason why a key or a value is not valid.
type failure struct {
	result Result
	id     schema.Identifier
	// stored is set if subject or err is derived from the content of that schema.
	stored  *Schema
	subject Subject
	err     error
}

// check validates a key or a value. It neither locks nor allocates for a schema that the request has already used.
func (v *Validator) check(p *part, data, header []byte) *failure {
	if header != nil && !v.readsPayloads(p) {
		data = nil // Split would copy a Protobuf payload.
	}
	id, payload, err := schema.Split(data, header)
	if err != nil {
		return &failure{result: NoSchemaID, err: err}
	}
	if p.last == nil || p.last.id != id {
		v.switchTo(p, id)
	}
	s := p.last
	if s.failure != nil {
		return s.failure
	}
	if p.strategy != fsm.TopicNameStrategy {
		if f := v.checkRecordName(p, s, payload); f != nil {
			return f
		}
	}
	if v.rules.Mode == fsm.ValidationID {
		return nil
	}
	switch err := s.parsed.Validate(payload); {
	case err == nil:
		return nil
	case errors.Is(err, schema.ErrCannotValidate):
		return &failure{result: UnusableSchema, id: id, stored: s.stored, err: err}
	default:
		return &failure{result: InvalidPayload, id: id, stored: s.stored, err: err}
	}
}

func (v *Validator) readsPayloads(p *part) bool {
	return v.rules.Mode != fsm.ValidationID || p.strategy != fsm.TopicNameStrategy
}

// switchTo sets p.last to the schema with an ID.
func (v *Validator) switchTo(p *part, id schema.Identifier) {
	if p.last != nil {
		if p.earlier == nil || len(p.earlier) >= maxResolvedIDs {
			p.earlier = make(map[schema.Identifier]*resolvedID)
		}
		p.earlier[p.last.id] = p.last
	}
	if p.last = p.earlier[id]; p.last != nil {
		return
	}
	s := &resolvedID{id: id}
	subject := Subject{Context: v.rules.Context}
	if p.strategy == fsm.TopicNameStrategy {
		subject.Name = v.topic.Name + "-" + p.name
	}
	if s.stored, s.failure = v.find(subject, id); s.failure == nil && v.readsPayloads(p) {
		s.parsed, s.failure = v.parse(id, s.stored)
	}
	p.last = s
}

func (v *Validator) parse(id schema.Identifier, stored *Schema) (schema.Schema, *failure) {
	if parsed, ok := v.r.cache.Get(stored); ok {
		return parsed, nil
	}
	ctx, cancel := v.waitContext()
	defer cancel()
	parsed, err := v.r.Parsed(ctx, stored)
	switch {
	case err == nil:
		return parsed, nil
	case ctx.Err() != nil:
		return nil, &failure{result: Unchecked, err: fmt.Errorf("load schema %s: %w", id, ctx.Err())}
	default:
		return nil, &failure{result: UnusableSchema, id: id, stored: stored, err: err}
	}
}

// checkRecordName checks that the subject which a record name strategy derives from a payload has the schema.
func (v *Validator) checkRecordName(p *part, s *resolvedID, payload []byte) *failure {
	name, err := s.parsed.RecordName(payload)
	if err != nil {
		return &failure{result: WrongSubject, id: s.id, stored: s.stored, err: err}
	}
	if slices.Contains(s.names, name) {
		return nil
	}
	subject := Subject{Context: v.rules.Context, Name: name}
	if p.strategy == fsm.TopicRecordNameStrategy {
		subject.Name = v.topic.Name + "-" + name
	}
	stored, f := v.find(subject, s.id)
	if f == nil && stored != s.stored { // An alias leads to another context, in which the ID has another meaning.
		f = &failure{result: WrongSubject, id: s.id, subject: subject}
	}
	if f != nil {
		f.stored = s.stored
		return f
	}
	s.names = append(s.names, name)
	return nil
}

// find returns the schema with an ID in a subject, or in a whole context if the subject has no name. Only the current
// state can prove that there is none.
func (v *Validator) find(subject Subject, id schema.Identifier) (*Schema, *failure) {
	if s, f := findInSubject(v.r.local(), subject, id); f == nil {
		return s, nil
	}
	if err := v.sync(); err != nil {
		return nil, &failure{result: Unchecked, err: err}
	}
	return findInSubject(v.r.local(), subject, id)
}

// findInSubject accepts a soft-deleted version, because its ID still resolves and running producers have cached it.
func findInSubject(state *schemas.State, subject Subject, id schema.Identifier) (*Schema, *failure) {
	if subject.Name != "" {
		if alias := configOf(state, subject).Alias; alias != nil {
			subject = schemas.ParseSubject(*alias, subject.Context)
		}
	}
	result := UnknownID
	inSubject := func(s *Schema) bool {
		result = WrongSubject
		_, ok := state.VersionWithID(subject, s.GetId())
		return ok || subject.Name == ""
	}
	if id.HasGUID {
		for s := range state.SchemasByGUID(id.GUID) {
			if s.Context == subject.Context && inSubject(s) {
				return s, nil
			}
		}
	} else if s, ok := state.Schema(subject.Context, id.ID); ok && inSubject(s) {
		return s, nil
	}
	return nil, &failure{result: result, id: id, subject: subject}
}
