package jsonschema

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/schema"
)

const (
	in2019 = `"$schema":"https://json-schema.org/draft/2019-09/schema",`
	in2020 = `"$schema":"https://json-schema.org/draft/2020-12/schema",`
)

func mustParse(tb testing.TB, text string, dependencies ...schema.Dependency) schema.Schema {
	tb.Helper()
	s, err := Parse(schema.Source{Text: text, Dependencies: dependencies})
	require.NoError(tb, err, shorten(text))
	return s
}

func TestPrintedFormsAreStable(t *testing.T) {
	t.Parallel()
	const advice = "a printed form changed: increase schema.PrinterVersion, then update this test"
	for _, test := range []struct{ text, canonical, normalized string }{
		{" true\r\n", `true`, `true`},
		{
			"{\n\t\"type\": \"object\", \"required\": [ \"b\", \"a\" ],\r\n \"properties\": {\"b\": { }, \"a\": {\"enum\": [ ]}}}",
			`{"type":"object","required":["b","a"],"properties":{"b":{},"a":{"enum":[]}}}`,
			`{"properties":{"a":{"enum":[]},"b":{}},"required":["b","a"],"type":"object"}`,
		},
		{
			`{"title": "\u00e9 \/ <&> \u000a \u001F \" \\ \ud83d\ude00", "default": [1.50, -0, 1E+3, null, {"z": 1, "Z": 2}]}`,
			`{"title":"é / <&> \n \u001f \" \\ 😀","default":[1.50,-0,1E+3,null,{"z":1,"Z":2}]}`,
			`{"default":[1.50,-0,1E+3,null,{"Z":2,"z":1}],"title":"é / <&> \n \u001f \" \\ 😀"}`,
		},
		{`{"x": 1, "y": 2, "x": 3}`, `{"y":2,"x":3}`, `{"x":3,"y":2}`},
	} {
		s := mustParse(t, test.text)
		require.Equal(t, test.canonical, s.Canonical(), advice)
		require.Equal(t, test.normalized, s.Normalized(), advice)
	}
}

func TestSchemaKeywordSelectsTheDraft(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]draft{
		"draft-04/schema": draft4, "draft-06/schema": draft6, "draft-07/schema": draft7, "draft-07/hyper-schema": draft7,
		"schema": draft7, "draft/2019-09/schema": draft2019, "draft/2020-12/schema": draft2020,
	} {
		for _, format := range []string{"http://%s", "https://%s", "http://%s#", "https://%s#"} {
			location := fmt.Sprintf(format, "json-schema.org/"+path)
			require.Equal(t, want, mustParse(t, `{"$schema":"`+location+`"}`).(*parsed).root.resource.draft, location)
		}
	}
	for _, text := range []string{`{"type":"string"}`, `{"$schema":"urn:custom"}`} {
		require.Equal(t, draft7, mustParse(t, text).(*parsed).root.resource.draft, text)
	}
}

func TestParseErrorsNameCauseAndPlace(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		text, want string
		lenient    bool // Whether a lenient parser accepts the text.
	}{
		{``, "unexpected end of JSON input", false},
		{"{\n \"type\": string}", "invalid JSON at line 2, column 10", false},
		{"{\n \"type\": \u201cstring\u201d}", "invalid JSON at line 2, column 10", false},
		{`{} {}`, "line 1, column 4", false},
		{`"string"`, "is an object or a boolean, but the text has type string", false},
		{`{"maximum":1e9999999999999999999}`, "more than 18 digits at line 1, column 12", false},
		{`{"$ref":"other.json#/a"}`, `add a reference with the name "other.json"`, false},
		{`{"properties":{"a/b":{"type":"text"}}}`, `at #/properties/a~1b/type: expected object, array,`, true},
		{`{"properties":{"\u001b":1}}`, `at #/properties/\u001b: expected a schema`, true},
		{`{"items":[{"required":true}]}`, "at #/items/0/required: expected an array of property names, found true", true},
		{`{"required":[1]}`, "at #/required/0: expected a property name", true},
		{`{"minLength":-1}`, "at #/minLength: expected a non-negative integer, found -1", true},
		{`{"minimum":"1"}`, `at #/minimum: expected type number, found "1"`, true},
		{`{"multipleOf":0}`, "expected a positive number", true},
		{`{"oneOf":[]}`, "at #/oneOf: expected at least one schema", true},
		{`{"pattern":"(a"}`, `at #/pattern: invalid pattern "(a": missing closing )`, true},
		{`{"not":{"$ref":"#/definitions/a"}}`, `at #/not/$ref: the target of "#/definitions/a" does not exist`, true},
		{`{` + in2020 + `"items":[{}]}`, "prefixItems", true},
		{`{"$schema":"http://json-schema.org/draft-03/schema#"}`, "at #/$schema: expected the URL of draft 4", true},
	} {
		_, err := Parse(schema.Source{Text: test.text})
		require.ErrorContains(t, err, test.want, test.text)
		_, err = Parse(schema.Source{Text: test.text, Lenient: true})
		require.Equal(t, test.lenient, err == nil, test.text)
	}
	_, err := Parse(schema.Source{Text: `{}`, Dependencies: []schema.Dependency{{Name: "a.json", Text: `{`}}})
	require.ErrorContains(t, err, `reference "a.json": invalid JSON`)
}

func TestReferencesResolve(t *testing.T) {
	t.Parallel()
	const integer = `{"type":"integer"}`
	for name, test := range map[string]struct {
		text         string
		dependencies []string // Names and texts.
	}{
		"escaped pointer": {`{"$ref":"#/definitions/a~1b%20c","definitions":{"a/b c":` + integer + `}}`, nil},
		"unknown keyword": {`{"$ref":"#/components/0","components":[` + integer + `]}`, nil},
		"anchor in $id":   {`{"$ref":"#n","definitions":{"a":{"$id":"#n","type":"integer"}}}`, nil},
		"anchor":          {`{` + in2020 + `"$ref":"#n","$defs":{"a":{"$anchor":"n","type":"integer"}}}`, nil},
		"embedded $id":    {`{"$id":"urn:a","$ref":"urn:b","definitions":{"b":{"$id":"urn:b","type":"integer"}}}`, nil},
		"name":            {`{"$ref":"n.json"}`, []string{"n.json", integer}},
		"name is no URL":  {`{"$ref":":100%"}`, []string{":100%", integer}},
		"name despite $id": {
			`{"$id":"https://example.test/a/b.json","$ref":"n.json"}`, []string{"n.json", integer},
		},
		"$ref relative to $id": {
			`{"$id":"https://example.test/a/b.json","$ref":"../n.json"}`, []string{"https://example.test/n.json", integer},
		},
		"name relative to $id": {
			`{"$id":"https://example.test/a/b.json","$ref":"https://example.test/a/n.json"}`, []string{"n.json", integer},
		},
		"$id of the dependency": {`{"$ref":"urn:n"}`, []string{"other", `{"$id":"urn:n","type":"integer"}`}},
		"fragment in the name":  {`{"$ref":"n#/$defs/a"}`, []string{"n#/$defs/a", `{"$defs":{"a":` + integer + `}}`}},
		"indirect":              {`{"$ref":"x/a.json"}`, []string{"x/n.json", integer, "x/a.json", `{"$ref":"./n.json"}`}},
		"name used twice":       {`{"$ref":"a"}`, []string{"n", integer, "a", `{"$ref":"n"}`, "n", `{"type":"string"}`}},
	} {
		var dependencies []schema.Dependency
		for i := 0; i < len(test.dependencies); i += 2 {
			dependencies = append(dependencies, schema.Dependency{Name: test.dependencies[i], Text: test.dependencies[i+1]})
		}
		s := mustParse(t, test.text, dependencies...)
		require.NoError(t, s.Validate([]byte(`1`)), name)
		require.ErrorContains(t, s.Validate([]byte(`"1"`)), "expected integer", name)
	}
}

func TestNothingIsReadFromDiskOrNetwork(t *testing.T) {
	t.Parallel()
	var connections atomic.Int32
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`false`))
	}))
	server.Config.ConnState = func(net.Conn, http.ConnState) { connections.Add(1) }
	server.Start()
	defer server.Close()
	file := filepath.Join(t.TempDir(), "schema.json")
	require.NoError(t, os.WriteFile(file, []byte(`false`), 0o600))
	countOpens := watchOpens(t, file)

	for _, location := range []string{file, "file://" + file, server.URL + "/schema.json"} {
		for _, text := range []string{
			`{"$ref":"` + location + `"}`,
			`{"$id":"` + location + `.other","$ref":"schema.json"}`,
			`{` + in2020 + `"$dynamicRef":"` + location + `"}`,
		} {
			for _, source := range []schema.Source{
				{Text: text}, {Text: text, Lenient: true}, {Text: `{}`, Dependencies: []schema.Dependency{{Name: "a", Text: text}}},
			} {
				_, err := Parse(source)
				require.ErrorContains(t, err, "add a reference", text)
			}
		}
		require.NoError(t, mustParse(t, `{"$schema":"`+location+`"}`).Validate([]byte(`1`)))
		s := mustParse(t, `{"$ref":"`+location+`"}`, schema.Dependency{Name: location, Text: `true`})
		require.NoError(t, s.Validate([]byte(`1`)))
	}
	require.Zero(t, connections.Load())
	require.Zero(t, countOpens())
}

func TestDecodeCompactsWithoutValidating(t *testing.T) {
	t.Parallel()
	s := mustParse(t, `{"type":"string"}`)
	payload := []byte("{ \"b\": 1.0,\n \"a\": \"x y\" }")
	out, err := s.Decode(payload, 19)
	require.NoError(t, err)
	require.Equal(t, []byte(`{"b":1.0,"a":"x y"}`), out) //nolint:testifylint // The exact text matters.
	_, err = s.Decode(payload, 18)
	require.ErrorIs(t, err, schema.ErrOutputTooLarge)
	_, err = s.Decode([]byte(`{"a"`), 100)
	require.ErrorContains(t, err, "invalid JSON")
	_, err = s.Decode([]byte("\"\xff\""), 100)
	require.ErrorContains(t, err, "not UTF-8")
}

func TestEncodeValidatesAndCompacts(t *testing.T) {
	t.Parallel()
	s := mustParse(t, `{"items":{"type":"integer"}}`)
	out, err := s.Encode([]byte("[ 1,\n2 ]"), "")
	require.NoError(t, err)
	require.Equal(t, `[1,2]`, string(out))
	_, err = s.Encode([]byte(`[1.5]`), "")
	require.EqualError(t, err, "the value at #/0 violates type: expected integer, found number")
}

func TestRecordNameIsTheTitle(t *testing.T) {
	t.Parallel()
	name, err := mustParse(t, `{"title":"shop.Order"}`).RecordName(nil)
	require.NoError(t, err)
	require.Equal(t, "shop.Order", name)
	_, err = mustParse(t, `{}`).RecordName(nil)
	require.ErrorContains(t, err, "no title")
}
