package jsonschema

import (
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/schema"
)

// sequence joins count copies of a template with commas. It replaces @ with the index, and @+ with the next index.
func sequence(count int, template string) string {
	parts := make([]string, count)
	for i := range parts {
		parts[i] = strings.ReplaceAll(strings.ReplaceAll(template, "@+", strconv.Itoa(i+1)), "@", strconv.Itoa(i))
	}
	return strings.Join(parts, ",")
}

// chain returns a schema of count definitions, each of which refers to the next one as NEXT, and a last one.
func chain(count int, link, last string) string {
	link = strings.ReplaceAll(link, "NEXT", `{"$ref":"#/$defs/@+"}`)
	return fmt.Sprintf(`{"$ref":"#/$defs/0","$defs":{%s,"%d":%s}}`, sequence(count, `"@":`+link), count, last)
}

func nested(depth int, open, inner, closing string) string {
	return strings.Repeat(open, depth) + inner + strings.Repeat(closing, depth)
}

// expensiveInput is a schema and a payload that could take much time or memory.
type expensiveInput struct {
	name, schema, payload string
	// want is a part of the error of Parse or Validate, or empty if both succeed.
	want           string
	cannotValidate bool
}

func expensiveInputs() []expensiveInput {
	const twice = `{"allOf":[{"items":{"$ref":"#"}},{"items":{"$ref":"#"}}]}`
	long := strings.Repeat("a", 300_000)
	var intoConst []string
	for depth := range 60 {
		intoConst = append(intoConst, `{"$ref":"#`+strings.Repeat("/const", depth+1)+`"}`)
	}
	overlapping := `{"allOf":[` + strings.Join(intoConst, ",") + `],"const":` + nested(61, `{"const":`, `"`+long+`"`, `}`) + `}`
	return []expensiveInput{
		{"$ref into const", overlapping, ``, "the keywords of all subschemas", false},
		{"deepest schema", nested(schema.MaxDepth-1, `{"items":`, `{"title":"[[{{"}`, `}`), `1`, "", false},
		{"schema too deep", nested(schema.MaxDepth, `{"items":`, `{}`, `}`), ``, "nested deeper than 64 levels", false},
		{"only brackets", strings.Repeat("[", schema.MaxTextBytes), ``, "nested deeper than 64 levels", false},
		{"schema too large", `{}` + strings.Repeat(" ", schema.MaxTextBytes), ``, "the limit is 1048576", false},
		{"1 MiB of properties", `{"properties":{` + sequence(39_000, `"p@":{"type":"string"}`) + `}}`, `{"p1":""}`, "", false},
		{"long name", `{"properties":{"` + long + `":{"properties":{` + sequence(5000, `"@":{"not":{}}`) + `}}}}`, `1`, "", false},
		{"long $id", `{"$id":"/` + long + `/","$defs":{` + sequence(5000, `"@":{"$id":"@"}`) + `}}`, ``, "the URLs in $id", false},
		{"long number", `{"minimum":1` + strings.Repeat("0", 300_000) + `}`, ``, "more than 1000 characters", false},
		{"chained allOf", chain(60, `{"allOf":[NEXT,NEXT]}`, `{"type":"string"}`), `""`, "more than 10000 subschemas", true},
		{"chained $ref", chain(15_000, `NEXT`, `{"type":"string"}`), `""`, "more than 10000 subschemas", true},
		{"$ref to itself", `{"$ref":"#"}`, `1`, "leads back to itself", true},
		{"$ref cycle", chain(3, `{"anyOf":[NEXT]}`, `{"not":{"$ref":"#"}}`), `1`, "leads back to itself", true},
		{"look-ahead", `{"items":{"pattern":"^(?!a)"}}`, `1`, `at #/items/pattern: pattern "^(?!a)" cannot be matched`, true},
		{"large patterns", `{"allOf":[` + sequence(5000, `{"pattern":"\\pL{1000}@"}`) + `]}`, `1`, "too large", true},
		{"slow pattern", `{"pattern":"[ab]{1000}c"}`, `"` + long + `"`, "too many steps", true},
		{"long string", `{"pattern":"^([a-z]{4})*$"}`, `"` + long + `"`, "", false},
		{"exponential recursion", twice, nested(100, `[`, ``, `]`), "too many steps", true},
		{
			"tiny record", `{"allOf":[` + sequence(100, `{"$ref":"#/$defs/a"}`) + `],"$defs":{"a":{"items":{"allOf":[` +
				sequence(1000, `{"type":"integer"}`) + `]}}}}`, `[0]`, "too many steps", true,
		},
		{
			"tiny record and a large oneOf", `{"oneOf":[` + sequence(1000, `{"required":["k"],"properties":{"k":{"const":@}}}`) + `]}`,
			`{"k":999}`, "", false,
		},
		{"huge repeat", `{"pattern":"(a{999999999}){999999999}"}`, `1`, "too large", true},
		{"reversed repeat", `{"pattern":"a{2000,1}"}`, `1`, "a repeat count is invalid", true},
		{"deep recursion", chain(100, `NEXT`, `{"items":{"$ref":"#"}}`), nested(1000, `[`, ``, `]`), "nests more than", true},
		{"deepest payload", `{"items":{"$ref":"#"}}`, nested(maxPayloadDepth, `[`, ``, `]`), "", false},
		{"payload too deep", `{}`, strings.Repeat("[", 1<<20), "nested deeper than 1000 levels", false},
		{"too many values", `{}`, `[` + strings.Repeat("0,", maxValues) + `0]`, "more than 1048576 values", false},
		{"long unique array", `{"uniqueItems":true}`, `[` + sequence(50_000, `[@e999999999]`) + `]`, "", false},
		{
			"nested unique arrays", `{"uniqueItems":true,"items":{"$ref":"#"}}`,
			nested(900, `[0,`, `[`+sequence(20_000, `@`)+`]`, `]`), "too many steps", true,
		},
	}
}

func (in expensiveInput) run() error {
	s, err := Parse(schema.Source{Text: in.schema})
	if err != nil {
		return err
	}
	return s.Validate([]byte(in.payload))
}

// The test is not parallel, because it measures the allocations of the process.
func TestExpensiveInputIsLimited(t *testing.T) {
	for _, in := range expensiveInputs() {
		t.Run(in.name, func(t *testing.T) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			err := in.run()
			runtime.ReadMemStats(&after)
			require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(256<<20), "allocated bytes, garbage included")
			if in.want == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorContains(t, err, in.want)
			require.Less(t, len(err.Error()), 500)
			if in.cannotValidate {
				require.ErrorIs(t, err, schema.ErrCannotValidate)
			} else {
				require.NotErrorIs(t, err, schema.ErrCannotValidate)
			}
		})
	}
}

// The test is not parallel, because it measures the allocations of the process.
func TestRecordsShareTheMemoryOfTheMatcher(t *testing.T) {
	const records, instructions = 200, 20_000
	s := mustParse(t, `{"pattern":"^a|`+strings.Repeat("b{1000}", instructions/1000)+`"}`)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range records {
		require.NoError(t, s.Validate([]byte(`"a"`)))
	}
	runtime.ReadMemStats(&after)
	// A matcher has 8 bytes for each instruction. Under the race detector, a pool drops a quarter of its items.
	require.Less(t, (after.TotalAlloc-before.TotalAlloc)/records, uint64(5*instructions))
}

func BenchmarkExpensiveInput(b *testing.B) {
	for _, in := range expensiveInputs() {
		b.Run(in.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				_ = in.run()
			}
		})
	}
}

func TestLargeSchemasCanBeCompared(t *testing.T) {
	t.Parallel()
	closed := func(count int) string {
		return `{"additionalProperties":false,"properties":{` + sequence(count, `"p@":{"type":"string"}`) + `}}`
	}
	union := func(count int) string {
		return `{"oneOf":[` + sequence(count, `{"type":"object","required":["k"],"properties":{"k":{"const":@}}}`) + `]}`
	}
	const doubling = `{"allOf":[NEXT,NEXT]}`
	for name, pair := range map[string][2]string{
		"properties":    {closed(20_001), closed(20_000)},
		"alternatives":  {union(2001), union(2000)},
		"enum":          {`{"enum":[` + sequence(20_001, `"v@"`) + `]}`, `{"enum":[` + sequence(20_000, `"v@"`) + `]}`},
		"chained allOf": {chain(60, doubling, `{"type":"number"}`), chain(60, doubling, `{"type":"integer"}`)},
	} {
		reader, writer := mustParse(t, pair[0]), mustParse(t, pair[1])
		require.Empty(t, rules(t, reader, writer), name)
		require.NotEmpty(t, rules(t, writer, reader), name)
	}
}

func TestCheckStopsAtItsLimits(t *testing.T) {
	t.Parallel()
	// Only the last choice decides, so the check meets it in each combination of the others.
	writer := `{"allOf":[` + sequence(40, `{"anyOf":[{"minimum":@},{"maximum":@}]}`) + `,{"anyOf":[{"maxLength":1},{"maxLength":2}]}]}`
	_, err := mustParse(t, `{"maxLength":2}`).CanRead(mustParse(t, writer))
	require.ErrorIs(t, err, schema.ErrTooComplex)

	_, err = mustParse(t, chain(5000, `{"items":NEXT}`, `{}`)).CanRead(mustParse(t, chain(5000, `{"items":NEXT}`, `false`)))
	require.ErrorIs(t, err, schema.ErrTooComplex)

	reader := mustParse(t, `{"properties":{`+sequence(500, `"@":{"type":"string"}`)+`}}`)
	require.Len(t, rules(t, reader, mustParse(t, `{}`)), schema.MaxIncompatibilities)
}
