package jsonschema

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/schema"
)

// rules returns the rules that the reader violates.
func rules(t *testing.T, reader, writer schema.Schema) []string {
	t.Helper()
	findings, err := reader.CanRead(writer)
	require.NoError(t, err)
	var names []string
	for _, finding := range findings {
		names = append(names, finding.Rule)
	}
	return names
}

func TestCanReadReportsRules(t *testing.T) {
	t.Parallel()
	expand := strings.NewReplacer(
		"INT", `{"type":"integer"}`, "NUM", `{"type":"number"}`, "STR", `{"type":"string"}`, "NULL", `{"type":"null"}`,
		"CLOSED", `"additionalProperties":false`, "NEW,", in2020,
	).Replace
	// In each row, wide accepts all values of narrow. The rules are those that narrow violates as the reader.
	for _, test := range []struct{ wide, narrow, rules string }{
		{`NUM`, `INT`, "TYPE_NARROWED"},
		{`true`, `false`, "TYPE_NARROWED"},
		{`{"type":["string","null"]}`, `{"anyOf":[STR,NULL],"title":"x"}`, ""},
		{`{"type":"boolean"}`, `{"enum":[true,false]}`, ""},
		{`{"enum":[1,2]}`, `{"const":1.0}`, "ENUM_ARRAY_NARROWED"},
		{`{"type":"string","maxLength":2}`, `{"enum":["ab"]}`, "ENUM_ADDED"},
		{`{"enum":["a","b"],"pattern":"(?=a)"}`, `{"enum":["a"],"pattern":"(?=a)"}`, "ENUM_ARRAY_NARROWED"},
		{`{"minimum":1}`, `{"exclusiveMinimum":1,"maximum":1e999999999}`, "EXCLUSIVE_MINIMUM_INCREASED MAXIMUM_ADDED"},
		{`{"type":"integer","minimum":1}`, `{"type":"integer","exclusiveMinimum":0}`, ""},
		{`{"multipleOf":0.1}`, `{"multipleOf":0.3}`, "MULTIPLE_OF_CHANGED"},
		{`{"maxLength":9}`, `{"minLength":1,"maxLength":8}`, "MIN_LENGTH_ADDED MAX_LENGTH_DECREASED"},
		{`{}`, `{"pattern":"(?=a)","format":"email"}`, "PATTERN_ADDED FORMAT_ADDED"},
		{`{}`, `{"properties":{"a":INT}}`, "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"},
		{`{"properties":{"a":INT},CLOSED}`, `{CLOSED}`, "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"},
		{
			`{"patternProperties":{"^a":NUM}}`, `{"patternProperties":{"^a":NUM},"properties":{"ab":INT}}`,
			"PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
		},
		{
			`{"additionalProperties":INT,"properties":{"a":NUM}}`, `{"additionalProperties":INT}`,
			"PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
		},
		{`{}`, `{CLOSED}`, "ADDITIONAL_PROPERTIES_REMOVED"},
		{`{"additionalProperties":NUM}`, `{"additionalProperties":INT}`, "ADDITIONAL_PROPERTIES_NARROWED TYPE_NARROWED"},
		{`{"patternProperties":{"^a":INT,"^b":STR},CLOSED}`, `{"patternProperties":{"^a":INT},CLOSED}`, "ADDITIONAL_PROPERTIES_REMOVED"},
		{`{"patternProperties":{"^a":NUM}}`, `{"patternProperties":{"^a":INT}}`, "PATTERN_PROPERTIES_NARROWED"},
		{`{}`, `{"required":["a"]}`, "REQUIRED_ATTRIBUTE_ADDED"},
		{`{}`, `{"propertyNames":{"maxLength":3},"maxProperties":2}`, "MAX_PROPERTIES_ADDED PROPERTY_NAMES_NARROWED"},
		{`{"dependencies":{"a":["b"]}}`, `{NEW,"dependentRequired":{"a":["b","c"]}}`, "DEPENDENCY_ARRAY_EXTENDED"},
		{`{}`, `{"dependencies":{"a":{"required":["b"]}}}`, "DEPENDENCY_SCHEMA_NARROWED"},
		{
			`{NEW,"allOf":[{"properties":{"a":INT}}],"properties":{"b":INT},"unevaluatedProperties":false}`,
			`{NEW,"allOf":[{"properties":{"a":INT}}],"unevaluatedProperties":false}`, "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
		},
		{`{"items":NUM}`, `{"items":INT,"uniqueItems":true}`, "TYPE_NARROWED UNIQUE_ITEMS_ADDED"},
		{`{"items":[INT]}`, `{NEW,"prefixItems":[INT,STR]}`, "ITEM_ADDED_TO_OPEN_CONTENT_MODEL"},
		{`{"items":[INT,STR],"additionalItems":false}`, `{"items":[INT],"additionalItems":false}`, "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL"},
		{`{"items":NUM}`, `{"items":[INT],"additionalItems":NUM}`, "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"},
		{`{"items":[NUM],"additionalItems":INT}`, `{"items":INT}`, "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"},
		{`{"items":[INT]}`, `{NEW,"prefixItems":[INT],"unevaluatedItems":false}`, "ADDITIONAL_ITEMS_REMOVED"},
		{`{"contains":NUM}`, `{"contains":INT}`, "CONTAINS_NARROWED"},
		{`{"oneOf":[STR,INT,NULL]}`, `{"oneOf":[NULL,INT]}`, "SUM_TYPE_NARROWED"},
		{`{"anyOf":[NULL,STR]}`, `{"anyOf":[NULL,{"type":"string","minLength":1}]}`, "SUM_TYPE_NARROWED MIN_LENGTH_ADDED"},
		{`{"type":"integer","minimum":1}`, `{"allOf":[INT,{"minimum":2}]}`, "MINIMUM_INCREASED"},
		{`{"not":{"required":["a","b"]}}`, `{"not":{"required":["a"]}}`, "NOT_TYPE_EXTENDED"},
		{`{"if":STR,"then":{"minLength":1}}`, `{"if":STR,"then":{"minLength":2}}`, "CONDITION_NARROWED MIN_LENGTH_INCREASED"},
		{`{"properties":{"next":{"$ref":"#"},"v":NUM}}`, `{"properties":{"next":{"$ref":"#"},"v":INT}}`, "TYPE_NARROWED"},
	} {
		wide, narrow := mustParse(t, expand(test.wide)), mustParse(t, expand(test.narrow))
		require.Empty(t, rules(t, wide, narrow), "%s reads %s", test.wide, test.narrow)
		require.Equal(t, test.rules, strings.Join(rules(t, narrow, wide), " "), "%s reads %s", test.narrow, test.wide)
	}
}

func TestFindingsNameTheProperty(t *testing.T) {
	t.Parallel()
	const text = `{"properties":{"customer":{"$ref":"customer.json"}}}`
	reader := mustParse(t, text, schema.Dependency{Name: "customer.json", Text: `{"required":["id"],
		"properties":{"id":{},"age":{"type":"integer"},"100%\n":{"maxLength":3},"tags":{"items":{"enum":["a"]}}}}`})
	writer := mustParse(t, text, schema.Dependency{Name: "customer.json", Text: `{"additionalProperties":false,
		"properties":{"age":{"type":"string"},"100%\n":{"maxLength":4},"tags":{"items":{"enum":["a","b"]}}}}`})
	findings, err := reader.CanRead(writer)
	require.NoError(t, err)
	const at = "#/properties/customer/properties/"
	require.Equal(t, []schema.Incompatibility{
		{
			Rule: "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL", Path: at + "id",
			Message: `the reader requires property "id" and has no default for it, but the writer does not have it`,
		},
		{
			Rule: "MAX_LENGTH_DECREASED", Path: at + `100%\u000a/maxLength`,
			Message: `maxLength of property "100%\n" is 3 in the reader, but 4 in the writer`,
		},
		{Rule: "TYPE_CHANGED", Path: at + "age", Message: `property "age" is string in the writer, but integer in the reader`},
		{
			Rule: "ENUM_ARRAY_NARROWED", Path: at + "tags/items",
			Message: `the writer allows "b" for a value in property "tags", but the reader does not`,
		},
	}, findings)
}

// The comparison of b succeeds at first only because it assumes that the comparison of a does.
func TestFailedAssumptionIsNotCached(t *testing.T) {
	t.Parallel()
	const definitions = `"$defs":{"a":{"properties":{"b":{"$ref":"#/$defs/b"},"z":{"type":"TYPE"}}},
		"b":{"properties":{"a":{"$ref":"#/$defs/a"}}}}}`
	reader := mustParse(t, `{"properties":{"x":{"anyOf":[{"$ref":"#/$defs/a"},{}]},"y":{"$ref":"#/$defs/b"}},`+
		strings.Replace(definitions, "TYPE", "integer", 1))
	writer := mustParse(t, `{"properties":{"x":{"$ref":"#/$defs/a"},"y":{"$ref":"#/$defs/b"}},`+
		strings.Replace(definitions, "TYPE", "number", 1))
	require.Equal(t, []string{"TYPE_NARROWED"}, rules(t, reader, writer))
}

func TestDocumentedExceptionsAreCompatible(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ reader, writer, rejected string }{
		{`{"oneOf":[{"minimum":1},{"minimum":5}]}`, `{"type":"number","minimum":1}`, `7`},
		{`{"properties":{"a":{"default":1}},"required":["a"]}`, `{"additionalProperties":false}`, `{}`},
		{`{"properties":{"a":{}},"required":["other"]}`, `{"type":"object"}`, `{}`},
	} {
		reader, writer := mustParse(t, test.reader), mustParse(t, test.writer)
		require.NoError(t, writer.Validate([]byte(test.rejected)))
		require.Error(t, reader.Validate([]byte(test.rejected)))
		require.Empty(t, rules(t, reader, writer), test.reader)
		negate := func(text string) schema.Schema { return mustParse(t, `{"not":`+text+`}`) }
		require.NotEmpty(t, rules(t, negate(test.writer), negate(test.reader)), "a negation makes no exceptions")
	}
}
