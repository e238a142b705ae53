package jsonschema

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/schema"
)

func fuzzSchemas() []string {
	texts := []string{
		`{"$ref":"#"}`,
		`{"$id":"urn:a","items":[{"$ref":"#n"}],"additionalItems":false,"definitions":{"n":{"$id":"#n","minimum":1e999999999}}}`,
		`{"title":"\u00e9\n","pattern":"^(?=a)","format":"date","dependencies":{"a":["b"],"b":{"required":["c"]}}}`,
		`{` + in2020 + `"$dynamicAnchor":"n","items":{"$dynamicRef":"#n"}}`,
	}
	for seed := range 12 {
		texts = append(texts, versions.Example(seed)[0])
	}
	return texts
}

func FuzzParse(f *testing.F) {
	for _, text := range fuzzSchemas() {
		f.Add(text, false)
	}
	f.Fuzz(func(t *testing.T, text string, lenient bool) {
		s, err := Parse(schema.Source{Text: text, Lenient: lenient})
		if err != nil {
			return
		}
		again, err := Parse(schema.Source{Text: s.Canonical(), Lenient: lenient})
		require.NoError(t, err)
		require.Equal(t, s.Canonical(), again.Canonical())
		sorted, err := Parse(schema.Source{Text: s.Normalized(), Lenient: lenient})
		require.NoError(t, err)
		require.Equal(t, s.Normalized(), sorted.Canonical())
		require.LessOrEqual(t, len(s.Canonical()), len(text))
		require.Empty(t, rules(t, sorted, s))
	})
}

func FuzzCanRead(f *testing.F) {
	for seed := range 16 {
		pair := versions.Example(seed)
		f.Add(pair[0], pair[1], sampleValues()[10*seed])
	}
	f.Fuzz(func(t *testing.T, readerText, writerText string, payload []byte) {
		reader, readerErr := Parse(schema.Source{Text: readerText, Lenient: true})
		writer, writerErr := Parse(schema.Source{Text: writerText, Lenient: true})
		if readerErr != nil || writerErr != nil {
			return
		}
		findings, err := reader.CanRead(writer)
		require.True(t, err == nil || errors.Is(err, schema.ErrTooComplex), err)
		require.LessOrEqual(t, len(findings), schema.MaxIncompatibilities)
		findings, err = check(reader.(*parsed).root, writer.(*parsed).root, policy{exact: true})
		if err == nil && len(findings) == 0 && writer.Validate(payload) == nil {
			err := reader.Validate(payload)
			require.True(t, err == nil || errors.Is(err, schema.ErrCannotValidate), err)
		}
	})
}

func FuzzValidate(f *testing.F) {
	for i, text := range fuzzSchemas() {
		f.Add(text, sampleValues()[10*i])
	}
	f.Fuzz(func(t *testing.T, text string, payload []byte) {
		s, err := Parse(schema.Source{Text: text, Lenient: true})
		if err != nil || s.Validate(payload) != nil {
			return
		}
		decoded, err := s.Decode(payload, len(payload))
		require.NoError(t, err)
		require.True(t, json.Valid(decoded))
		if encoded, err := s.Encode(decoded, ""); !errors.Is(err, schema.ErrCannotValidate) {
			require.NoError(t, err)
			require.Equal(t, decoded, encoded)
		}
	})
}
