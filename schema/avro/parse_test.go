package avro_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/schema/avro"
)

func TestParseNamesTheCauseAndThePlace(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		text, want string
		// lenient is set if a lenient parser accepts the text.
		lenient bool
	}{
		{text: "", want: "line 1, column 1: invalid JSON: the text ends"},
		{text: "{\r\n \"é\": 1,\r\n \"é\" 2}", want: `line 3, column 6: invalid JSON: found '2'; expected ':'`},
		{text: `["int",]`, want: "column 8: invalid JSON: found ']'"},
		{text: `"int" x`, want: "expected the end of the text"},
		{text: `"a\x"`, want: "invalid escape sequence"},
		{text: `{"type":"int","p":01}`, want: "found '1'"},
		{text: `/* "int"`, want: "found '/'"},
		{text: `7`, want: "7 is not a type"},
		{text: `{}`, want: `a type has no "type"`},
		{text: `{"type":{"type":"int"}}`, want: `the "type" of a type is an object`},
		{text: `{"type":"strng"}`, want: `the type "strng" is not defined`},
		{text: "[" + enumAB + `,{"type":"E"}]`, want: `a union contains "E" twice`},
		{text: `{"type":"array"}`, want: `an array has no "items"`},
		{text: `{"type":"record","name":"R"}`, want: `record "R" has no array of "fields"`},
		{text: `{"type":"fixed","name":"F","size":-1}`, want: `fixed "F" has no valid "size"`},
		{text: `{"type":"enum","name":"E","symbols":["A","A"]}`, want: `the symbol "A" twice`},
		{text: `{"type":"enum","name":"E","symbols":["A"],"default":"B"}`, want: "not one of its symbols"},
		{text: `["int",{"type":"int"}]`, want: `a union contains "int" twice`},
		{text: `["int",["long"]]`, want: "another union"},
		{text: record("int"), want: "the name of a primitive type"},
		{text: record("R", `{"type":"int"}`), want: `record "R", position 1: a field has no "name"`},
		{text: record("R", field("a", `"int"`), field("a", `"int"`)), want: `two fields named "a"`},
		{text: record("R", field("a", `"int"`, `"order":"up"`)), want: `field "a": "order" is "up"`},
		{text: record("n.R", field("a", record("S", field("b", `"X"`)))), want: `field "a.b": the type "n.X" is not defined`},
		{text: record("R", field("a", enumAB), field("b", record("E"))), want: `field "b": the type "E" is defined twice`},
		{text: record("a-b.R"), want: "invalid character '-'", lenient: true},
		{text: record("R", field("1", `"int"`)), want: `field "1": the name "1" has the invalid character`, lenient: true},
		{text: record("R", `{"name":"\u001b[2J","type":"int"}`), want: `field "\x1b[2J"`, lenient: true},
		{text: record("R", field("a", `"int"`, `"default":2147483648`)), want: `field "a": the default is 2147483648`, lenient: true},
		{text: record("R", field("a", `"string"`, `"default":null`)), want: "not a valid value of the type string", lenient: true},
		{text: record("R", field("a", record("S", field("b", `"int"`)), `"default":{}`)), want: "the default is an object", lenient: true},
		{text: record("R", field("a", `"R"`, `"default":{}`)), want: "a record that encloses the field", lenient: true},
		{text: record("R", field("a", `"E"`, `"default":"A"`), field("b", enumAB)), want: "must be defined before", lenient: true},
	} {
		_, err := avro.Parse(source(c.text))
		require.ErrorContains(t, err, c.want, c.text)
		_, err = avro.Parse(schema.Source{Text: c.text, Lenient: true})
		assert.Equal(t, c.lenient, err == nil, "%s: %v", c.text, err)
	}
}

func TestReferences(t *testing.T) {
	t.Parallel()
	b, c := record("a.B", field("e", enumAB)), record("a.C", field("b", `"B"`), field("invalid-name", `"int"`, `"default":"x"`))
	s := mustParse(t, `[ "a.B", "a.C", "a.E" ]`, b, b, c)
	assert.Equal(t, schema.Avro, s.Type())
	assert.Equal(t, `["a.B","a.C","a.E"]`, s.Canonical())
	assert.Greater(t, s.MemorySize(), len(b)+len(c))

	resolved, ok := s.Render("resolved")
	require.True(t, ok)
	assert.Equal(t, mustParse(t, "["+b+","+record("a.C", field("b", `"B"`))+`,"a.E"]`).Canonical(),
		strings.Replace(resolved, `,{"name":"invalid-name","type":"int","default":"x"}`, "", 1))
	_, ok = s.Render("serialized")
	assert.False(t, ok)

	name, err := s.RecordName([]byte(long(1)))
	require.NoError(t, err)
	assert.Equal(t, "a.C", name)
	for payload, want := range map[string]string{long(2): "expected a record", long(3): "has the index 3", "": "the payload ends"} {
		_, err = s.RecordName([]byte(payload))
		require.ErrorContains(t, err, want)
	}

	_, err = avro.Parse(source(`"a.C"`, c))
	require.ErrorContains(t, err, `reference "dependency0": field "b": the type "a.B" is not defined`)
}

func TestNameInAnObjectEqualsTheBareName(t *testing.T) {
	t.Parallel()
	dependency := `{"type":"fixed","name":"b.F","size":4}`
	inRecord := func(typ string, members ...string) string {
		return record("a.R", field("before", enumAB), field("f", typ, members...), field("after", record("Later")))
	}
	for text, names := range map[string][]string{
		"NAME":                            {"b.F"},
		inRecord("NAME"):                  {"E", "a.E", "b.F", "Later"},
		inRecord("NAME", `"default":"A"`): {"E"},
		inRecord(`["null",NAME]`, `"default":null`):                {"E", "R", "b.F", "Later"},
		inRecord(`{"type":"array","items":NAME}`):                  {"E", "R"},
		inRecord(`{"type":"map","values":["null",NAME]}`):          {"a.E", "a.R"},
		inRecord(record("c.Inner", field("g", `["string",NAME]`))): {"a.E", "Inner"},
	} {
		for _, name := range names {
			want := mustParse(t, strings.Replace(text, "NAME", `"`+name+`"`, 1), dependency)
			for _, object := range []string{`{"type":%q}`, `{"type":%q,"name":"X","namespace":"x","doc":"d","logicalType":"duration","p":1}`} {
				got := mustParse(t, strings.Replace(text, "NAME", fmt.Sprintf(object, name), 1), dependency)
				assert.Equal(t, want.Canonical(), got.Canonical())
				assert.Equal(t, want.Identity(true), got.Identity(true))
			}
		}
	}
}

func TestNestingIsLimited(t *testing.T) {
	t.Parallel()
	nested := func(levels int) string {
		text := `"int"`
		for i := range levels {
			text = record(fmt.Sprint("R", i), field("a", `["null",`+text+`]`))
		}
		return text
	}
	mustParse(t, nested(schema.MaxDepth/2))
	chain := repeat(5000, func(i int) string { return record(fmt.Sprint("R", i), field("a", fmt.Sprintf(`"R%d"`, i+1))) })
	for _, text := range []string{nested(schema.MaxDepth/2 + 1), strings.Repeat("[", schema.MaxTextBytes), "[" + chain + "," + record("R5000") + "]"} {
		_, err := avro.Parse(source(text))
		require.ErrorContains(t, err, "nested more than 64 levels deep")
	}
}

func TestExplodingTypesAreNotExpanded(t *testing.T) {
	t.Parallel()
	inline := mustParse(t, "["+strings.Join(doubling(`"null"`, "null"), ",")+"]")
	require.NoError(t, inline.Validate([]byte(long(60))))
	_, err := inline.Decode([]byte(long(60)), 1<<16)
	require.ErrorIs(t, err, schema.ErrOutputTooLarge)

	referenced := mustParse(t, `"T60"`, doubling(`"int"`, "1")...)
	resolved, _ := referenced.Render("resolved")
	assert.Less(t, len(resolved), 10_000)
	found, err := referenced.CanRead(mustParse(t, `"T60"`, doubling(`"long"`, "1")...))
	require.NoError(t, err)
	assert.Len(t, found, 1)
	_, err = referenced.Encode([]byte("{}"), "")
	require.ErrorContains(t, err, "too complex to encode")
}

func TestExpensiveSchemasAreRejected(t *testing.T) {
	t.Parallel()
	wide := record("W", repeat(3000, func(i int) string { return field(fmt.Sprint("f", i), `"int"`, `"default":0`) }))
	_, err := avro.Parse(source(record("R", field("a", array(wide), `"default":[`+repeat(3000, func(int) string { return "{}" })+"]"))))
	require.ErrorContains(t, err, "the defaults are too complex")

	_, err = avro.Parse(source(`{"type":"int","p":[` + repeat(3000, func(int) string { return "5e-324" }) + "]}"))
	require.ErrorContains(t, err, "more than 2000 numbers")

	uses := repeat(100, func(i int) string { return field(fmt.Sprint("f", i), `["null","R"]`) })
	_, err = avro.Parse(source(record(strings.Repeat("n", 200_000)+".R", uses)))
	require.ErrorContains(t, err, "use a shorter namespace")
	assert.Less(t, len(err.Error()), 200)
}

func TestCanonicalTextCannotChangeTheTargetOfAName(t *testing.T) {
	t.Parallel()
	_, err := avro.Parse(source(record("a.R",
		field("forward", `"a.X"`),
		field("outer", `{"type":"fixed","name":"X","namespace":"","size":1}`),
		field("ambiguous", `"X"`),
		field("inner", `{"type":"fixed","name":"X","size":2}`))))
	require.ErrorContains(t, err, "can refer to two types")
}
