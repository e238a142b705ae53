package httpapi

import (
	"encoding/binary"
	"encoding/json/jsontext"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/schema"
)

func inUTF16(order binary.AppendByteOrder, text string) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

func TestRegistryAcceptsFilesAsEditorsSaveThem(t *testing.T) {
	const text = "{\n  \"type\": \"fixed\", \"name\": \"F\", \"size\": 1, \"doc\": \"é😀\"\n}\n"
	f := newRegistryFixture(t)
	want, body := f.register("a", text), schemaJSON("AVRO", text)+"\r\n"
	for name, saved := range map[string]string{
		"body with a mark":   "\ufeff" + body,
		"schema with a mark": schemaJSON("AVRO", "\ufeff"+text),
		"CRLF":               schemaJSON("AVRO", strings.ReplaceAll(text, "\n", "\r\n")),
		"UTF-16LE":           inUTF16(binary.LittleEndian, "\ufeff"+body),
		"UTF-16BE":           inUTF16(binary.BigEndian, "\ufeff"+body),
		"UTF-16LE, no mark":  inUTF16(binary.LittleEndian, body),
		"UTF-16BE, no mark":  inUTF16(binary.BigEndian, body),
	} {
		assert.Equal(t, want, f.schemaOf("POST /subjects/a/versions "+saved), name)
	}
	f.fail("POST /subjects/a/versions "+schemaJSON("AVRO", inUTF16(binary.LittleEndian, `"int"`)), registry.CodeInvalidSchema, "UTF-16")
}

func TestRegistryRejectsMalformedBodies(t *testing.T) {
	const post = "POST /subjects/a/versions "
	f := newRegistryFixture(t)
	f.fail(post, http.StatusUnprocessableEntity, "empty")
	f.fail(post+`{"schema":`, http.StatusBadRequest, "not valid JSON")
	f.fail(post+"{\"schema\":\"\xe9\"}", http.StatusBadRequest, "UTF-8")
	f.fail(post+`[]`, http.StatusBadRequest, "JSON object")
	f.fail(post+`{"schema":{"type":"int"}}`, http.StatusBadRequest, "must be a string")
	f.fail(post+`{"schema":"\"int\"","references":[{"version":[]}]}`, http.StatusBadRequest, "/references/0/version")
	f.fail(post+`{"type":"int"}`, registry.CodeInvalidSchema, "empty")
	f.fail(post+schemaJSON("XML", "<a/>"), registry.CodeInvalidSchema, "XML")
	f.fail(post+`{"schema":"\"int\"","id":1,"guid":"x"}`, registry.CodeInvalidSchema, "GUID")
	f.expect("GET /subjects", "[]")
}

func TestRegistryRejectsInputBeyondItsLimits(t *testing.T) {
	const post = "POST /subjects/a/versions "
	f := newRegistryFixture(t)
	nested := func(open, inner, closing string, depth int) string {
		return strings.Repeat(open, depth) + inner + strings.Repeat(closing, depth)
	}
	f.fail(post+schemaJSON("AVRO", nested(`{"type":"array","items":`, `"int"`, "}", 1000)), registry.CodeInvalidSchema, "64")
	f.fail(post+schemaJSON("JSON", nested(`{"not":`, "{}", "}", 1500)), registry.CodeInvalidSchema, "64")
	f.fail(post+schemaJSON("PROTOBUF", nested("message M{", "", "}", 80_000)), registry.CodeInvalidSchema, "nest")
	f.fail(post+schemaJSON("AVRO", `"int"`+strings.Repeat(" ", schema.MaxTextBytes)), registry.CodeTooLarge, "the limit is 1048576")
	f.fail(post+strings.Repeat(" ", maxRegistryBodyBytes+1), registry.CodeTooLarge, "request body")
	f.fail(post+`{"schema":"\"int\"","references":[`+strings.Repeat("{},", maxRegistryFieldBytes/3)+"{}]}", registry.CodeTooLarge, "references")
	f.fail(post+schemaJSON("AVRO", `"int"`, make([]schemaReference, schema.MaxDependencies+1)...), registry.CodeInvalidSchema, "the limit is 1000")
	f.fail(`PUT /config {"alias":"`+strings.Repeat("x", maxRegistryFieldBytes)+`"}`, registry.CodeTooLarge, "request body")
	f.fail("POST /subjects/"+strings.Repeat("x", 256)+"/versions "+intSchemaBody, registry.CodeInvalidSubject, "the limit is 255")
	f.fail("POST /subjects/a%0Ab/versions "+intSchemaBody, registry.CodeInvalidSubject, "control character")
	f.expect("GET /subjects", "[]")
}

func TestRegistryResolvesOnlyRegisteredReferences(t *testing.T) {
	f := newRegistryFixture(t)
	jsonFile, protoFile := filepath.Join(t.TempDir(), "a.json"), filepath.Join(t.TempDir(), "a.proto")
	require.NoError(t, os.WriteFile(jsonFile, []byte("{}"), 0o600))
	require.NoError(t, os.WriteFile(protoFile, []byte(`syntax = "proto3";`), 0o600))
	var fetched atomic.Bool
	web := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { fetched.Store(true) }))
	defer web.Close()
	for _, target := range []string{"file://" + jsonFile, jsonFile, web.URL + "/a.json"} {
		f.fail("POST /subjects/a/versions "+schemaJSON("JSON", `{"$ref":"`+target+`"}`), registry.CodeInvalidSchema, "a.json")
	}
	f.fail("POST /subjects/a/versions "+schemaJSON("PROTOBUF", `syntax = "proto3"; import "`+protoFile+`"; message M {}`), registry.CodeInvalidSchema, "a.proto")
	assert.False(t, fetched.Load())
}

// These schemas are valid, so they register. Only the validation of payloads rejects those that it cannot afford.
func TestRegistryAcceptsJSONSchemasThatItCannotValidateWith(t *testing.T) {
	f := newRegistryFixture(t)
	definitions := `"d0":{"type":"integer"}`
	for i := range 30 {
		definitions += fmt.Sprintf(`,"d%d":{"allOf":[{"$ref":"#/definitions/d%d"},{"$ref":"#/definitions/d%[2]d"}]}`, i+1, i)
	}
	for subject, text := range map[string]string{
		"exploding":  `{"$ref":"#/definitions/d30","definitions":{` + definitions + `}}`,
		"look-ahead": `{"type":"string","pattern":"^(?!x)"}`,
	} {
		id := f.schemaOf("POST /subjects/" + subject + "/versions " + schemaJSON("JSON", text)).ID
		stored, err := f.broker.Registry().SchemaByID(f.asSocket(), registry.Subject{Context: "."}, id)
		require.NoError(t, err)
		parsed, err := f.broker.Registry().Parsed(t.Context(), stored)
		require.NoError(t, err)
		require.ErrorIs(t, parsed.Validate([]byte("1")), schema.ErrCannotValidate, subject)
	}
	f.succeed("POST /subjects/tuple/versions " + schemaJSON("JSON", `{"type":"array","items":[{"type":"string"}]}`))
}

// FuzzRegistryRequest checks that no request causes an internal error or a response in another format.
func FuzzRegistryRequest(f *testing.F) {
	methods := []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodDelete}
	f.Add(uint8(0), "/schemas?subjectPrefix=:*:&offset=-1&limit=1&format=resolved", "")
	f.Add(uint8(0), "/contexts/:.:///schemas/ids/1/versions?subject=:.x", "")
	f.Add(uint8(1), "/subjects/b%2F/versions?normalize=True", schemaJSON("AVRO", avroRecord("S", "r R"), schemaReference{"R", "a", -1}))
	f.Add(uint8(1), "/subjects/a/versions", `{"schema":"{}","schemaType":"JSON","id":5,"metadata":{"tags":{"a":null}},"ruleSet":{"domainRules":[null]}}`)
	f.Add(uint8(1), "/compatibility/subjects/a/versions/1?verbose=true", inUTF16(binary.BigEndian, intSchemaBody))
	f.Add(uint8(2), "/config/:.__GLOBAL:", `{"compatibility":"full","alias":"a","defaultMetadata":{"properties":{"a":"b"}}}`)
	f.Add(uint8(2), "/mode/a?force=true", `{"mode":"IMPORT"}`)
	f.Add(uint8(3), "/subjects/a/versions/latest?permanent=true", "null")
	f.Fuzz(func(t *testing.T, method uint8, target, body string) {
		req := httptest.NewRequestWithContext(t.Context(), methods[int(method)%len(methods)], "/", strings.NewReader(body))
		var err error
		if req.URL, err = url.ParseRequestURI(target); err != nil || !IsRegistryRequest(req) {
			return
		}
		fixture, w := newRegistryFixture(t), httptest.NewRecorder()
		fixture.register("a", avroRecord("R", "x int"))
		fixture.server.ServeHTTP(w, req)
		require.Less(t, w.Code, http.StatusInternalServerError, w.Body.String())
		require.True(t, jsontext.Value(w.Body.Bytes()).IsValid(), w.Body.String())
		if w.Code != http.StatusOK {
			reply{t, w.Code, w.Header(), w.Body.String()}.registryError()
		}
		fixture.succeed("GET /schemas?subjectPrefix=:*:&deleted=true")
	})
}
