package avro_test

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/schema/avro"
)

// testingT is implemented by tests, benchmarks and rapid's properties.
type testingT interface {
	require.TestingT
	Helper()
}

func source(text string, dependencies ...string) schema.Source {
	s := schema.Source{Text: text}
	for i, dependency := range dependencies {
		s.Dependencies = append(s.Dependencies, schema.Dependency{Name: fmt.Sprint("dependency", i), Text: dependency})
	}
	return s
}

func mustParse(t testingT, text string, dependencies ...string) schema.Schema {
	t.Helper()
	s, err := avro.Parse(source(text, dependencies...))
	require.NoError(t, err)
	return s
}

func record(name string, fields ...string) string {
	return fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, strings.Join(fields, ","))
}

// field returns a field with further members, such as a default.
func field(name, typ string, members ...string) string {
	return fmt.Sprintf(`{"name":%q,"type":%s}`, name, strings.Join(append([]string{typ}, members...), ","))
}

func array(items string) string { return `{"type":"array","items":` + items + `}` }

func mapOf(values string) string { return `{"type":"map","values":` + values + `}` }

func logical(typ, name string) string { return fmt.Sprintf(`{"type":%q,"logicalType":%q}`, typ, name) }

func long(i int64) string { return string(binary.AppendVarint(nil, i)) }

func str(text string) string { return long(int64(len(text))) + text }

// doubling returns the records T0 to T60. Each contains the previous one twice, and T0 has one field of the type leaf.
// All fields have defaults.
func doubling(leaf, leafDefault string) []string {
	types := []string{record("T0", field("a", leaf, `"default":`+leafDefault))}
	for i := range 60 {
		previous := fmt.Sprintf(`"T%d"`, i)
		types = append(types, record(fmt.Sprint("T", i+1), field("a", previous, `"default":{}`), field("b", previous, `"default":{}`)))
	}
	return types
}

// repeat joins count texts with commas.
func repeat(count int, text func(i int) string) string {
	texts := make([]string, count)
	for i := range texts {
		texts[i] = text(i)
	}
	return strings.Join(texts, ",")
}

const (
	enumAB     = `{"type":"enum","name":"E","symbols":["A","B"]}`
	decimal    = `{"type":"bytes","logicalType":"decimal","precision":30,"scale":2}`
	linkedList = `{"type":"record","name":"List","fields":[{"name":"next","type":["null","List"],"default":null}]}`
)
