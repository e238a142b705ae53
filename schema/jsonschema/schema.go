package jsonschema

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/streamhouse/streamhouse/schema"
)

// parsed implements [schema.Schema].
type parsed struct {
	root                  *node
	canonical, normalized string
	title                 string
	// cannotValidate is the result of every call of Validate, unless it is nil.
	cannotValidate error
	memorySize     int
}

// Parse parses a JSON Schema. If source.Lenient is set, it ignores keywords with invalid values.
func Parse(source schema.Source) (schema.Schema, error) {
	// The estimates of the memory of one JSON value, one subschema and one instruction of a pattern.
	const valueBytes, nodeBytes, instructionBytes = 112, 400, 64

	c, s := newCompiler(), &parsed{}
	load := func(text, name string, lenient bool) (*value, error) {
		if len(text) > schema.MaxTextBytes {
			return nil, fmt.Errorf("the schema has %d bytes, and the limit is %d", len(text), schema.MaxTextBytes)
		}
		document, values, err := parseJSON([]byte(text), schema.MaxDepth)
		if err != nil {
			return nil, err
		}
		if document.kind != kindObject && document.kind != kindBoolean {
			return nil, fmt.Errorf("a JSON Schema is an object or a boolean, but the text has type %s", document.kind)
		}
		s.memorySize += 2*len(text) + values*valueBytes
		s.root, err = c.document(document, name, lenient)
		return document, err
	}
	for _, dependency := range source.Dependencies {
		if _, err := load(dependency.Text, dependency.Name, true); err != nil {
			return nil, fmt.Errorf("reference %s: %w", quote(dependency.Name), err)
		}
	}
	document, err := load(source.Text, "", source.Lenient)
	if err != nil {
		return nil, err
	}
	s.canonical = string(appendValue(nil, document, styleCanonical))
	s.normalized = string(appendValue(nil, document, styleNormalized))
	if title := document.member("title"); title != nil && title.kind == kindString {
		s.title = title.text
	}
	if err := c.validationProblem(s.root); err != nil {
		s.cannotValidate = fmt.Errorf("%w: %w", schema.ErrCannotValidate, err)
	}
	s.memorySize += 2*len(s.canonical) + (1+len(c.nodes))*nodeBytes + c.keywordBytes + maxURLBytes - c.urlBudget +
		(maxPatternCost-max(0, c.patternBudget))*instructionBytes
	return s, nil
}

func (s *parsed) Type() schema.Type { return schema.JSON }

func (s *parsed) Canonical() string { return s.canonical }

func (s *parsed) Normalized() string { return s.normalized }

func (s *parsed) Render(string) (string, bool) { return "", false }

func (s *parsed) MemorySize() int { return s.memorySize }

func (s *parsed) FieldNames() []string {
	if s.root.object == nil {
		return nil
	}
	return slices.Clone(s.root.object.names)
}

func (s *parsed) RecordName([]byte) (string, error) {
	if s.title == "" {
		return "", errors.New("the schema has no title, which the record name strategies use as the name of the record")
	}
	return s.title, nil
}

func (s *parsed) Validate(payload []byte) error {
	if s.cannotValidate != nil {
		return s.cannotValidate
	}
	v, _, err := parseJSON(payload, maxPayloadDepth)
	if err != nil {
		return err
	}
	run := validator{steps: validationSteps(len(payload))}
	valid := run.validate(s.root, v, nil)
	if err := run.aborted(); err != nil {
		return fmt.Errorf("%w: %w", schema.ErrCannotValidate, err)
	}
	if !valid {
		return fmt.Errorf("the value at %s violates %s: %s", pointer(run.path), run.keyword, run.detail)
	}
	return nil
}

// Decode does not validate, so that a record that violates its schema can still be inspected.
func (s *parsed) Decode(payload []byte, maxBytes int) ([]byte, error) {
	if _, err := checkSyntax(payload, maxPayloadDepth); err != nil {
		return nil, err
	}
	out, err := compact(payload)
	if len(out) > maxBytes {
		return nil, fmt.Errorf("%w: it has %d bytes, and the limit is %d", schema.ErrOutputTooLarge, len(out), maxBytes)
	}
	return out, err
}

func (s *parsed) Encode(value []byte, _ string) ([]byte, error) {
	if err := s.Validate(value); err != nil {
		return nil, err
	}
	return compact(value)
}

func compact(data []byte) ([]byte, error) {
	var out bytes.Buffer
	if err := json.Compact(&out, data); err != nil {
		return nil, fmt.Errorf("invalid JSON: %w", err)
	}
	return out.Bytes(), nil
}
