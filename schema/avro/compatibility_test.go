package avro_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/schema"
)

func TestCanRead(t *testing.T) {
	t.Parallel()
	const enumA = `{"type":"enum","name":"E","symbols":["A"]`
	one := func(typ string, members ...string) string { return record("R", field("a", typ, members...)) }
	for name, c := range map[string]struct {
		reader, writer string
		want           []string
	}{
		"promotion":         {reader: array(`["double","bytes"]`), writer: array(`["int","long","float","string"]`)},
		"changed decimal":   {reader: decimal, writer: strings.Replace(decimal, "2}", "5}", 1)},
		"new default":       {reader: one(`"int"`, `"default":1`), writer: record("R")},
		"removed field":     {reader: record("R"), writer: one(`"int"`)},
		"field alias":       {reader: one(`"int"`, `"aliases":["a","b"]`), writer: record("R", field("b", `"int"`))},
		"other namespace":   {reader: record("a.R"), writer: record("b.R")},
		"qualified alias":   {reader: `{"type":"record","name":"a.S","aliases":["b.R"],"fields":[]}`, writer: record("b.R")},
		"enum with default": {reader: enumA + `,"default":"A"}`, writer: enumAB},
		"recursion":         {reader: linkedList, writer: linkedList},
		"narrowing": {one(mapOf(`"int"`)), one(mapOf(`"long"`)), []string{
			`TYPE_MISMATCH at /fields/0/type/values: the field "a" is int in the reader, which cannot read the writer's long`,
		}},
		"nullable field without a default": {one(`["null","int"]`), record("R"), []string{
			`READER_FIELD_MISSING_DEFAULT_VALUE at /fields/0: the field "a" has no default in the reader, and is missing in the writer`,
		}},
		"alias in another namespace": {`{"type":"record","name":"a.S","aliases":["R"],"fields":[]}`, record("b.R"), []string{
			`NAME_MISMATCH at /name: the top-level type is record "a.S" in the reader, which has no alias for the writer's record "b.R"`,
		}},
		"removed symbol": {one(enumA + "}"), one(enumAB), []string{
			`MISSING_ENUM_SYMBOLS at /fields/0/type/symbols: the field "a" is enum "E" in the reader, which has no default and lacks the writer's symbols ["B"]`,
		}},
		"size": {`{"type":"fixed","name":"F","size":1}`, `{"type":"fixed","name":"F","size":2}`, []string{
			`FIXED_SIZE_MISMATCH at /size: the top-level type has 1 bytes in the reader, but 2 in the writer`,
		}},
		"inside a union": {one(`["null",` + record("S", field("b", `"int"`)) + `]`), one(`["null",` + record("S") + `]`), []string{
			`MISSING_UNION_BRANCH at /fields/0/type/1: the field "a" is union ["null", "S"] in the reader, and no branch can read the writer's record "S"`,
			`READER_FIELD_MISSING_DEFAULT_VALUE at /fields/0/type/1/fields/0: the field "a.b" has no default in the reader, and is missing in the writer`,
		}},
		"two matching fields": {one(`"int"`, `"aliases":["b"]`), record("R", field("a", `"int"`), field("b", `"int"`)), []string{
			`AMBIGUOUS_FIELD_ALIAS at /fields/0: the field "a" of the reader matches both "a" and "b" in the writer`,
		}},
	} {
		found, err := mustParse(t, c.reader).CanRead(mustParse(t, c.writer))
		require.NoError(t, err, name)
		var got []string
		for _, incompatibility := range found {
			got = append(got, incompatibility.String())
		}
		assert.Equal(t, c.want, got, name)
	}
}

func TestCanReadIsLimited(t *testing.T) {
	t.Parallel()
	wide := record("R", repeat(500, func(i int) string { return field(fmt.Sprint("f", i), `"int"`) }))
	found, err := mustParse(t, wide).CanRead(mustParse(t, record("R")))
	require.NoError(t, err)
	assert.Len(t, found, schema.MaxIncompatibilities)

	events := mustParse(t, "["+repeat(2000, func(i int) string { return record(fmt.Sprint("R", i)) })+"]")
	found, err = events.CanRead(events)
	require.NoError(t, err)
	assert.Empty(t, found)

	// The reader has to try every branch, because all have the writer's name and only the last one fits.
	symbols := repeat(2000, func(i int) string { return fmt.Sprintf(`"S%d"`, i) })
	branches := repeat(600, func(i int) string { return fmt.Sprintf(`{"type":"enum","name":"n%d.E","symbols":[]}`, i) })
	enum := `{"type":"enum","name":"E","symbols":[` + symbols + `]}`
	_, err = mustParse(t, "["+branches+","+strings.Replace(enum, `"E"`, `"last.E"`, 1)+"]").CanRead(mustParse(t, enum))
	require.ErrorIs(t, err, schema.ErrTooComplex)
}
