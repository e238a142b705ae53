package jsonschema

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/schema"
)

func TestValidateNamesPointerAndKeyword(t *testing.T) {
	t.Parallel()
	tree := schema.Dependency{Name: "tree", Text: `{` + in2020 + `"$dynamicAnchor":"n","items":{"$dynamicRef":"#n"}}`}
	oldTree := schema.Dependency{Name: "old", Text: `{` + in2019 + `"$recursiveAnchor":true,"items":{"$recursiveRef":"#"}}`}
	for _, test := range []struct{ schema, valid, invalid, want string }{
		{`{"properties":{"a/b":{"items":{"type":"integer"}}}}`, `{"a/b":[1.0]}`, `{"a/b":[1,""]}`, "#/a~1b/1 violates type"},
		{`{"required":["id"]}`, `{"\u0069d":1}`, `{}`, `# violates required: property "id" is missing`},
		{`{"additionalProperties":false}`, `{}`, `{"\n":1}`, `#/\u000a violates additionalProperties`},
		{`{"properties":{"a":{"const":1}}}`, `{"a":2,"a":1}`, `{"a":1,"a":2}`, "#/a violates const"},
		{`{"enum":[{"a":10,"b":0}]}`, `{"b":-0.0,"a":1e1}`, `{"a":10}`, "violates enum"},
		{`{"maximum":9007199254740992}`, `9007199254740992`, `9007199254740993`, "violates maximum"},
		{`{"minimum":1e999999999}`, `2e999999999`, `9e999999998`, "violates minimum: the limit is 1e999999999"},
		{`{"minimum":0,"exclusiveMinimum":true}`, `1e-999999999`, `0`, "violates exclusiveMinimum"},
		{`{"multipleOf":0.01}`, `19.99`, `19.999`, "violates multipleOf"},
		{`{"multipleOf":24}`, `3e999999999`, `1e999999999`, "violates multipleOf"},
		{`{"maxLength":1,"maxItems":1e999999999}`, `"😀"`, `"ab"`, "violates maxLength: found 2, and the limit is 1"},
		{`{"pattern":"^\\u00e9\\p{Script=Greek}+$"}`, `"éαβ"`, `"éa"`, "violates pattern"},
		{`{"format":"date-time"}`, `"2024-02-29T10:00:00Z"`, `"2023-02-29T10:00:00Z"`, "violates format"},
		{`{` + in2020 + `"format":"date","type":"string"}`, `"soon"`, `1`, "violates type"},
		{`{"items":[{}],"additionalItems":false}`, `[1]`, `[1,2]`, "#/1 violates additionalItems"},
		{`{` + in2020 + `"prefixItems":[{}],"items":false}`, `[1]`, `[1,2]`, "#/1 violates items"},
		{`{"uniqueItems":true}`, `[1,"1"]`, `[1,2,1.0]`, "violates uniqueItems: items 0 and 2 are equal"},
		{`{"contains":{"const":1}}`, `[2,1]`, `[2]`, "violates contains"},
		{`{"dependencies":{"a":["b"]}}`, `{"b":1}`, `{"a":1}`, `violates dependencies: property "a" needs property "b"`},
		{`{"oneOf":[{"type":"null"},{"type":"object","required":["a"]}]}`, `null`, `{}`, "violates required"},
		{`{"oneOf":[{"minimum":1},{"maximum":2}]}`, `3`, `1`, "violates oneOf: the value matches more than one"},
		{`{"$ref":"#/$defs/a","maximum":0,"$defs":{"a":{"maximum":5}}}`, `3`, `6`, "the limit is 5"},
		{`{` + in2019 + `"$ref":"#/$defs/a","maximum":0,"$defs":{"a":{"maximum":5}}}`, `0`, `3`, "the limit is 0"},
		{
			`{` + in2020 + `"allOf":[{"properties":{"a":{}}}],"unevaluatedProperties":false}`, `{"a":1}`, `{"b":1}`,
			"#/b violates unevaluatedProperties",
		},
		{`{` + in2020 + `"$dynamicAnchor":"n","$ref":"tree","maxItems":1}`, `[[1]]`, `[[1,2]]`, "#/0 violates maxItems"},
		{`{` + in2019 + `"$recursiveAnchor":true,"$ref":"old","maxItems":1}`, `[[1]]`, `[[1,2]]`, "#/0 violates maxItems"},
		{`{"definitions":{"unused":{"pattern":"(?=a)"}}}`, `1`, `1 2`, "invalid JSON at line 1, column 3"},
	} {
		s := mustParse(t, test.schema, tree, oldTree)
		require.NoError(t, s.Validate([]byte(test.valid)), test.schema)
		err := s.Validate([]byte(test.invalid))
		require.ErrorContains(t, err, test.want, test.schema)
		require.NotErrorIs(t, err, schema.ErrCannotValidate)
	}
}

func TestLargeRepeatCounts(t *testing.T) {
	t.Parallel()
	a := func(count int) string { return strings.Repeat("a", count) }
	for _, test := range []struct{ pattern, valid, invalid string }{
		{`^.{1,2000}$`, a(2000), a(2001)},
		{`^.{1,65535}?$`, a(1), ""},
		{`^ba{1500}$`, "b" + a(1500), "b" + a(1499)},
		{`^\\p{L}{1001,}$`, a(3000), a(1000)},
		{`^(a{1,63}-){2,127}$`, a(63) + "-a-", a(64) + "-a-"},
		{`^(a{1001}|a{3})$`, a(3), a(4)},
		{`^[{2}]\\{2}\\u0061{1001}$`, "2{2}" + a(1001), "0{2}" + a(1001)},
	} {
		s := mustParse(t, `{"pattern":"`+test.pattern+`"}`)
		require.NoError(t, s.Validate([]byte(`"`+test.valid+`"`)), test.pattern)
		require.ErrorContains(t, s.Validate([]byte(`"`+test.invalid+`"`)), "violates pattern", test.pattern)
	}
}

func BenchmarkValidate(b *testing.B) {
	s := mustParse(b, `{"type":"object","required":["id","lines"],"additionalProperties":false,"properties":{
		"id":{"type":"integer","minimum":1},"created":{"type":"string","format":"date-time"},"state":{"enum":["new","paid"]},
		"lines":{"type":"array","items":{"$ref":"#/definitions/line"}}},
		"definitions":{"line":{"type":"object","required":["sku"],"properties":{"sku":{"type":"string","pattern":"^[A-Z]+-\\d+$"},
		"price":{"type":"number","minimum":0},"note":{"oneOf":[{"type":"null"},{"type":"string","maxLength":200}]}}}}}`)
	line := `{"sku":"AB-1234","price":19.99,"note":"Leave the parcel with a neighbor if nobody is at home."}`
	payload := []byte(`{"id":7,"created":"2024-02-29T10:00:00Z","state":"paid","lines":[` + strings.Repeat(line+",", 9) + line + `]}`)
	b.SetBytes(int64(len(payload)))
	b.ReportAllocs()
	for b.Loop() {
		if err := s.Validate(payload); err != nil {
			b.Fatal(err)
		}
	}
}
