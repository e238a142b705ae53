// Package avro implements Avro schemas for the schema registry.
//
// Apache Avro's Java library 1.12 is the specification: Parse accepts what its parser accepts, Canonical prints what
// Schema.toString prints, and CanRead decides as SchemaCompatibility does. The Go libraries differ from it in all three,
// so the package has its own model of a schema, and reads and writes payloads with that model.
// Parse also accepts a type's name inside an object, which Java rejects from 1.12.2 on.
package avro

import (
	"fmt"

	"github.com/streamhouse/streamhouse/schema"
)

// parsed implements schema.Schema.
type parsed struct {
	root      *node
	canonical string
	// cyclic is false if no type can contain itself.
	cyclic bool
	// imported holds the full names that the dependencies define.
	imported map[string]bool
	size     int
}

// Parse parses an Avro schema. The schema can use every named type that its dependencies define.
//
// A text can nest schema.MaxDepth JSON objects and, counted separately, as many JSON arrays. A nested nullable record
// takes two of each.
func Parse(source schema.Source) (schema.Schema, error) {
	s, err := parse(source)
	if err != nil {
		return nil, err
	}
	if s.canonical == source.Text {
		return s, nil
	}
	// The canonical text defines each type where it is first used. That can nest it too deeply, or change which type a
	// name without a namespace refers to. The registry must not store a text that it cannot load.
	again, err := parse(schema.Source{Text: s.canonical, Dependencies: source.Dependencies, Lenient: true})
	if err != nil {
		return nil, fmt.Errorf("the canonical form, which defines each type at its first use, is invalid: %w", err)
	}
	// Only the normalized text, which has full names, tells X in the null namespace from X in the enclosing one.
	if again.canonical != s.canonical || again.Normalized() != s.Normalized() {
		return nil, errAmbiguousNames
	}
	return s, nil
}

func parse(source schema.Source) (*parsed, error) {
	p := &parser{types: map[string]*node{}, lenient: true}
	seen := map[string]bool{}
	for _, dependency := range source.Dependencies {
		if seen[dependency.Text] {
			continue
		}
		seen[dependency.Text] = true
		if _, err := p.parseText(dependency.Text); err != nil {
			return nil, fmt.Errorf("reference %s: %w", quote(dependency.Name), err)
		}
	}
	s := &parsed{imported: make(map[string]bool, len(p.types))}
	for name := range p.types {
		s.imported[name] = true
	}
	p.lenient = source.Lenient
	var err error
	if s.root, err = p.parseText(source.Text); err != nil {
		return nil, err
	}
	s.canonical = printSchema(s.root, s.imported, false)
	s.cyclic = p.hasForwardReferences
	s.size = p.size + p.nameBytes + len(s.canonical)
	return s, nil
}

func (*parsed) Type() schema.Type { return schema.Avro }

func (s *parsed) Canonical() string { return s.canonical }

func (s *parsed) Normalized() string { return printSchema(s.root, s.imported, true) }

// Identity follows Java's Schema.equals, which ignores the order of properties and aliases, and whether a type is
// imported or written out.
func (s *parsed) Identity(bool) string { return printSchema(s.root, nil, true) }

// isRaw reports whether the whole schema has the type bytes. Decode and Encode then use the encoding Bare, and every
// payload is valid. The records of users go through a BytesEncoding, because they may have the other encoding.
func (s *parsed) isRaw() bool { return s.root.kind == kindBytes }

func (s *parsed) Render(format string) (string, bool) {
	if format != "resolved" {
		return "", false
	}
	return printSchema(s.root, nil, false), true
}

func (s *parsed) RecordName(payload []byte) (string, error) {
	n := s.root
	if n.kind == kindUnion {
		v := validator{data: payload}
		index, pos := v.index(0, len(n.branches), "union branch")
		if pos < 0 {
			return "", v.err
		}
		n = n.branches[index]
	}
	if n.kind != kindRecord {
		return "", fmt.Errorf("the payload has the type %s; expected a record", n)
	}
	return n.name.full, nil
}

func (s *parsed) FieldNames() []string {
	names := make([]string, len(s.root.fields))
	for i, f := range s.root.fields {
		names[i] = f.name
	}
	return names
}

func (s *parsed) MemorySize() int { return s.size }
