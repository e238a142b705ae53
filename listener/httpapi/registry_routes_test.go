package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const intSchemaBody = `{"schema":"\"int\""}`

func TestRegistryRoutesMatchAuthMethods(t *testing.T) {
	var routes, methods []string
	for _, r := range registryRoutes {
		routes = append(routes, r.method())
	}
	for method := range auth.Methods {
		if strings.HasPrefix(method, auth.HTTPRegistry) {
			methods = append(methods, method)
		}
	}
	require.ElementsMatch(t, methods, routes)
}

func TestRegistryServesASchemaByEveryName(t *testing.T) {
	f := newRegistryFixture(t)
	v := f.schemaOf(`POST /subjects/a/versions?normalize=False {"schema":"{\"type\": \"int\"}","id":-1,"version":0,"references":null,"newField":[1]}`)
	require.Len(t, v.GUID, 36)
	fields := fmt.Sprintf(`"guid":%q,"schemaType":"AVRO","schema":"\"int\""`, v.GUID)
	for _, request := range []string{"GET /subjects/a/versions/1", "GET /subjects/a/versions/latest", "GET /subjects/a/versions/-1", "POST /subjects/a " + intSchemaBody} {
		f.expect(request, fmt.Sprintf(`{"subject":"a","version":1,"id":1,"ts":%d,%s}`, v.TimeMs, fields))
	}
	f.register("b", `"int"`)
	f.register("c", `"long"`)
	f.expect("GET /schemas/ids/1", "{"+fields+"}")
	f.expect("GET /schemas/ids/1?fetchMaxId=true", `{"maxId":2,`+fields+"}")
	f.expect("GET /schemas/guids/"+v.GUID, "{"+fields+"}")
	f.expect("GET /schemas/guids/"+v.GUID+"/ids", `[{"context":".","id":1}]`)
	f.expect("GET /schemas/ids/1/schema", `"int"`)
	f.expect("GET /subjects/c/versions/1/schema", `"long"`)
	f.expect("GET /schemas/ids/1/subjects", `["a","b"]`)
	f.expect("GET /schemas/ids/1/versions", `[{"subject":"a","version":1},{"subject":"b","version":1}]`)
	f.expect("GET /schemas/types", `["JSON","PROTOBUF","AVRO"]`)
	assert.Contains(t, f.succeed("GET /v1/metadata/id"), `"kafka-cluster":"c1"`)
	assert.Contains(t, f.succeed("GET /v1/metadata/version"), `"version":"test"`)
}

func TestRegistryReferencesAndMetadata(t *testing.T) {
	f := newRegistryFixture(t)
	f.register("money", avroRecord("Money", "cents long"))
	reference := schemaReference{"Money", "money", 1}
	f.register("order", avroRecord("Order", "total Money"), reference)
	assert.Equal(t, []schemaReference{reference}, f.schemaOf("GET /schemas/ids/2").References)
	assert.Contains(t, f.schemaOf("GET /schemas/ids/2?format=resolved").Schema, "cents")
	f.expect("GET /subjects/money/versions/1/referencedby", "[2]")
	f.fail("DELETE /subjects/money", registry.CodeReferenced, "money")

	for _, major := range []string{"1", "2"} {
		f.succeed(`POST /subjects/m/versions {"schema":"\"int\"","metadata":{"properties":{"major":"` + major + `"}},"ruleSet":{"domainRules":[{"name":"r","kind":"CONDITION","mode":"WRITE"}]}}`)
	}
	v := f.schemaOf("GET /subjects/m/metadata?key=major&value=1")
	assert.EqualValues(t, 1, v.Version)
	assert.JSONEq(t, `{"properties":{"major":"1"}}`, string(v.Metadata))
	assert.Contains(t, string(v.RuleSet), `"CONDITION"`)
	f.fail("GET /subjects/m/metadata?key=major", http.StatusBadRequest, "each key needs a value")
}

func TestRegistryGivesBothFormsOfProtobufOneID(t *testing.T) {
	f := newRegistryFixture(t)
	v := f.schemaOf("POST /subjects/p/versions " + schemaJSON("PROTOBUF", `syntax = "proto3"; message M { int32 a = 1; }`))
	serialized := f.schemaOf("GET /schemas/ids/1?format=serialized").Schema
	require.NotContains(t, serialized, "message")
	assert.Equal(t, v, f.schemaOf("POST /subjects/p/versions "+schemaJSON("PROTOBUF", serialized)))
}

func TestRegistryPaths(t *testing.T) {
	f := newRegistryFixture(t)
	for escaped, name := range map[string]string{"google%2Ftype%2Fx.proto": "google/type/x.proto", "..": "..", "a+b%20%25": "a+b %", "%C3%A9": "é"} {
		assert.Equal(t, name, f.register(escaped, `"int"`).Subject)
	}
	f.register(":.eu:a", `"long"`)
	for _, path := range []string{
		"/subjects/:.eu:a/versions", "//subjects/%3A.eu%3Aa/versions/", "/contexts/.eu/subjects/a/versions", "/contexts/eu//subjects/a/versions",
		"/contexts/:.eu:/subjects/a/versions", "/contexts/.us/subjects/:.eu:a/versions",
	} {
		f.expect("GET "+path, "[1]")
	}
	f.expect("GET /contexts", `[".",".eu"]`)
	f.expect("GET /schemas/ids/1/schema", `"int"`)
	for _, path := range []string{"/contexts/.eu/schemas/ids/1/schema", "/schemas/ids/1/schema?subject=:.eu:", "/schemas/ids/1/schema?subject=a"} {
		f.expect("GET "+path, `"long"`)
	}
}

func TestRegistryListings(t *testing.T) {
	f := newRegistryFixture(t)
	for _, subject := range []string{"a1", "a2", "b", "gone", ":.eu:a3"} {
		f.register(subject, `"int"`)
	}
	f.register("b", `"long"`)
	f.register("b", `"double"`)
	f.expect("DELETE /subjects/gone", "[1]")
	assert.Equal(t, "3", f.succeed("DELETE /subjects/b/versions/latest"))
	for path, want := range map[string]string{
		"/subjects":                                `["a1","a2","b",":.eu:a3"]`,
		"/subjects?offset=1&limit=2":               `["a2","b"]`,
		"/subjects?offset=3&limit=-1":              `[":.eu:a3"]`,
		"/subjects?offset=9":                       `[]`,
		"/subjects?subjectPrefix=a":                `["a1","a2"]`,
		"/subjects?subjectPrefix=:*:a":             `["a1","a2",":.eu:a3"]`,
		"/subjects?subjectPrefix=:.eu:":            `[":.eu:a3"]`,
		"/contexts/.eu/subjects":                   `[":.eu:a3"]`,
		"/subjects?subjectPrefix=g&deleted=True":   `["gone"]`,
		"/subjects?deletedOnly=true":               `["gone"]`,
		"/subjects/b/versions":                     `[1,2]`,
		"/subjects/b/versions?deleted=true":        `[1,2,3]`,
		"/subjects/b/versions?deletedOnly=true":    `[3]`,
		"/schemas/ids/1/subjects?offset=2":         `["b"]`,
		"/schemas/ids/1/subjects?deleted=true":     `["a1","a2","b","gone"]`,
		"/schemas/ids/3/versions?deleted=False":    `[]`,
		"/schemas?subjectPrefix=nothing&limit=100": `[]`,
	} {
		f.expect("GET "+path, want)
	}
	for query, want := range map[string]string{
		"":                                   "a1/1 a2/1 b/1 b/2",
		"latestOnly=true&subjectPrefix=:*:":  "a1/1 a2/1 b/2 :.eu:a3/1",
		"deleted=true&offset=3&limit=2":      "b/2 b/3",
		"deleted=true&subjectPrefix=gone&x=": "gone/1",
	} {
		var list []schemaResponse
		require.NoError(t, decodeJSON([]byte(f.succeed("GET /schemas?"+query)), &list))
		var got []string
		for _, v := range list {
			got = append(got, fmt.Sprintf("%s/%d", v.Subject, v.Version))
		}
		assert.Equal(t, want, strings.Join(got, " "), query)
	}
	assert.True(t, f.schemaOf("GET /subjects/b/versions/3?deleted=true").Deleted)
	f.expect("DELETE /subjects/gone?permanent=true", "[1]")
	f.expect("GET /subjects?deletedOnly=true", "[]")
}

// largestWrite records the size of the largest part of a response that was counted toward the in-flight limit.
type largestWrite struct {
	*httptest.ResponseRecorder

	inFlight func() int64
	largest  int64
}

func (w *largestWrite) Write(b []byte) (int, error) {
	w.largest = max(w.largest, w.inFlight())
	return w.ResponseRecorder.Write(b)
}

func TestRegistrySendsALargeListingInParts(t *testing.T) {
	const subjects = 12
	f := newRegistryFixture(t)
	for i := range subjects {
		f.register(fmt.Sprint(i), `{"type":"fixed","name":"F","size":1,"doc":"`+strings.Repeat("x", listingChunkBytes/4)+`"}`)
	}
	w := &largestWrite{ResponseRecorder: httptest.NewRecorder(), inFlight: f.backend.Responses.Bytes}
	f.server.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/schemas", nil))
	var list []schemaResponse
	require.NoError(t, decodeJSON(w.Body.Bytes(), &list))
	assert.Len(t, list, subjects)
	assert.InDelta(t, listingChunkBytes, w.largest, listingChunkBytes/2)
	assert.Zero(t, f.backend.Responses.Bytes())
}

func TestRegistryCompatibilityAndSettings(t *testing.T) {
	f := newRegistryFixture(t)
	f.register("a", avroRecord("R", "x int"))
	breaking := schemaJSON("AVRO", avroRecord("R", "x int", "added int"))
	f.fail("POST /subjects/a/versions "+breaking, registry.CodeIncompatible, "added")
	f.expect("POST /compatibility/subjects/a/versions/latest "+breaking, `{"is_compatible":false}`)
	assert.Contains(t, f.succeed("POST /compatibility/subjects/a/versions?verbose=true "+breaking), "added")

	f.expect("GET /config", `{"compatibilityLevel":"BACKWARD"}`)
	f.fail("GET /config/a", registry.CodeNoConfig, `"a"`)
	f.expect(`PUT /config {"compatibility":"full"}`, `{"compatibility":"FULL"}`)
	f.expect(`PUT /config {}`, `{"compatibility":"FULL"}`)
	f.expect("GET /config/a?defaultToGlobal=true", `{"compatibilityLevel":"FULL"}`)
	f.expect(`PUT /config/a {"compatibility":"FORWARD","normalize":false,"alias":null}`, `{"compatibility":"FORWARD","normalize":false}`)
	f.expect("POST /compatibility/subjects/a/versions/1?verbose=true "+breaking, `{"is_compatible":true,"messages":[]}`)
	f.expect("DELETE /config/a", `{"compatibilityLevel":"FORWARD","normalize":false}`)
	f.succeed(`PUT /contexts/.eu/config {"compatibility":"NONE"}`)
	f.expect("GET /config/:.eu:", `{"compatibilityLevel":"NONE"}`)
	f.expect("DELETE /config", `{"compatibilityLevel":"FULL"}`)

	f.fail(`PUT /mode {"mode":"IMPORT"}`, registry.CodeNotPermitted, "force=true")
	f.expect(`PUT /mode/a?force=true {"mode":"IMPORT"}`, `{"mode":"IMPORT"}`)
	const guid = "01234567-89ab-cdef-0123-456789abcdef"
	f.succeed(`POST /subjects/a/versions {"schema":"\"int\"","id":70,"version":7,"guid":"` + guid + `"}`)
	v := f.schemaOf("GET /subjects/a/versions/7")
	assert.Equal(t, []any{int32(70), guid}, []any{v.ID, v.GUID})
	f.expect("DELETE /mode/a", `{"mode":"IMPORT"}`)
	f.expect("GET /mode/a?defaultToGlobal=true", `{"mode":"READWRITE"}`)
}

func TestRegistryProtectsReservedFields(t *testing.T) {
	f := newRegistryFixture(t)
	f.succeed(`PUT /config {"validateFields":true,"compatibility":"NONE"}`)
	for schemaType, format := range map[string]string{
		"AVRO": avroRecord("R", "%s int"), "JSON": `{"properties":{"%s":{}}}`, "PROTOBUF": `syntax = "proto3"; message M { int32 %s = 1; }`,
	} {
		request := func(field, reserved string) string {
			return fmt.Sprintf(`POST /subjects/%s/versions {"schemaType":%[1]q,"schema":%q,"metadata":{"properties":{"confluent:reserved":%q}}}`,
				schemaType, fmt.Sprintf(format, field), reserved)
		}
		f.succeed(request("kept", "old, older"))
		f.fail(request("older", "old, older"), registry.CodeIncompatible, "reserved field older")
		f.fail(request("kept", "older"), registry.CodeIncompatible, "reserved field old ")
		f.succeed(`PUT /config/` + schemaType + ` {"validateFields":false}`)
		f.succeed(request("older", "older"))
	}
}

func TestRegistryErrors(t *testing.T) {
	f := newRegistryFixture(t)
	f.register("a", `"int"`)
	f.fail("GET /subjects/b/versions", registry.CodeSubjectNotFound, `"b"`)
	f.fail("GET /subjects/a/versions/2", registry.CodeVersionNotFound, "Version 2")
	f.fail("GET /schemas/ids/2", registry.CodeSchemaNotFound, "Schema 2")
	f.fail("GET /schemas/guids/x", registry.CodeSchemaNotFound, "UUID")
	f.fail("GET /schemas/ids/4294967297", http.StatusNotFound, "32-bit")
	for _, version := range []string{"0", "-2", "first", "4294967297"} {
		f.fail("DELETE /subjects/a/versions/"+version, registry.CodeInvalidVersion, version)
	}
	f.fail("GET /contexts/.a!/subjects", registry.CodeInvalidSubject, ".a!")
	f.fail("POST /subjects/a {}", registry.CodeSchemaNotFound, "empty")
	f.fail(`PUT /config {"defaultRuleSet":{"domainRules":[{"name":"r","kind":"FILTER"}]}}`, registry.CodeInvalidRuleSet, "FILTER")
	f.fail(`PUT /config {"defaultRuleSet":{"migrationRules":[{"name":"r","mode":"READ"}]}}`, registry.CodeInvalidRuleSet, "UPGRADE")
	f.fail("GET /subjects?limit=ten", http.StatusBadRequest, "limit")
	f.fail(`PUT /config {"compatibility":"SOME"}`, registry.CodeInvalidConfig, "SOME")
	f.fail(`PUT /mode {"mode":"SOME"}`, registry.CodeInvalidMode, "SOME")
	f.fail("GET /associations/resources/-/orders", http.StatusNotFound, "no route")
	f.fail("POST /subjects//versions "+intSchemaBody, http.StatusNotFound, "no route")
	f.fail("PATCH /config", http.StatusMethodNotAllowed, "GET, PUT, DELETE")
	f.header.Set("Origin", "https://other.example")
	f.fail("POST /subjects/b/versions "+intSchemaBody, codeDenied, "other origins")
}

func TestRegistryWithoutALeader(t *testing.T) {
	f := newRegistryFixture(t)
	f.register("a", `"int"`)
	f.Meta.Down = reason.New(reason.NoLeader, "no leader")
	f.expect("GET /schemas/ids/1/schema", `"int"`)
	assert.EqualValues(t, 1, f.register("a", `"int"`).ID)
	for _, request := range []string{"GET /schemas/ids/2", "GET /subjects", "POST /subjects/b/versions " + intSchemaBody} {
		f.fail(request, codeNoLeader, "leader")
	}
	f.Meta.Down = context.DeadlineExceeded
	f.fail("GET /subjects", codeTimeout, "")

	starting := &registryFixture{newUnstartedFixture(t, Config{}), f.base}
	starting.fail("GET /subjects", codeNoLeader, "starting")
}

func TestRegistryMediaTypes(t *testing.T) {
	f := newRegistryFixture(t)
	for accept, want := range map[string]string{
		"":                                   "",
		"*/*":                                "",
		"text/html,application/xml;q=0.9":    "",
		"application/json, text/plain, */*":  mediaJSON,
		mediaRegistryUnversioned:             mediaRegistryUnversioned,
		mediaRegistry + ";q=1, " + mediaJSON: mediaRegistry,
	} {
		f.header.Set("Accept", accept)
		root := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil)
		root.Header = f.header
		assert.Equal(t, want != "", IsRegistryRequest(root), accept)
		if want == "" {
			want = mediaRegistry
		} else {
			f.expect("GET /", "{}")
		}
		assert.Equal(t, want, f.send("GET /subjects").header.Get("Content-Type"), accept)
		assert.Equal(t, want, f.send("GET /subjects/a/b").header.Get("Content-Type"), accept)
	}
}
