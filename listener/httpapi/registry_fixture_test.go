package httpapi

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/fsm"
)

// registryFixture calls the routes of the schema registry without a connection.
type registryFixture struct {
	*fixture

	// base is the scheme and the host of the requests.
	base string
}

func newRegistryFixture(t *testing.T) *registryFixture {
	t.Helper()
	return newRegistryFixtureAt(t, fsm.FeatureLevel)
}

func newRegistryFixtureAt(t *testing.T, featureLevel uint32) *registryFixture {
	t.Helper()
	f := &registryFixture{base: "https://localhost"}
	f.fixture = newUnstartedFixture(t, Config{}, func(cfg *backendConfig) {
		cfg.Registry = registry.New(registry.Config{Metadata: cfg.Metadata.(registry.Metadata), Auth: cfg.Auth})
	})
	f.Meta.SetFeatureLevel(t, featureLevel)
	f.server.Start(f.backend)
	return f
}

// send serves "METHOD PATH BODY".
func (f *registryFixture) send(request string) reply {
	method, rest, _ := strings.Cut(request, " ")
	path, body, _ := strings.Cut(rest, " ")
	req := httptest.NewRequestWithContext(f.t.Context(), method, f.base+path, strings.NewReader(body))
	req.Header = f.header.Clone()
	w := httptest.NewRecorder()
	f.server.ServeHTTP(w, req)
	return reply{f.t, w.Code, w.Header(), w.Body.String()}
}

// succeed sends a request that must succeed, and returns the body of its response.
func (f *registryFixture) succeed(request string) string {
	f.t.Helper()
	r := f.send(request)
	require.Equal(f.t, http.StatusOK, r.status, "%.200s: %s", request, r.body)
	return r.body
}

// expect checks the response to a request that must succeed.
func (f *registryFixture) expect(request, want string) {
	f.t.Helper()
	assert.JSONEq(f.t, want, f.succeed(request), request)
}

// schemaOf sends a request that must return a schema.
func (f *registryFixture) schemaOf(request string) (s schemaResponse) {
	f.t.Helper()
	require.NoError(f.t, decodeJSON([]byte(f.succeed(request)), &s))
	return s
}

// register adds an Avro schema to a subject.
func (f *registryFixture) register(subject, text string, references ...schemaReference) schemaResponse {
	f.t.Helper()
	return f.schemaOf("POST /subjects/" + subject + "/versions " + schemaJSON("AVRO", text, references...))
}

// fail checks that a request fails with a code, and with a message that contains the cause.
func (f *registryFixture) fail(request string, code registry.Code, cause string) {
	f.t.Helper()
	e := f.send(request).registryError()
	assert.Equal(f.t, code, e.Code, "%.200s: %s", request, e.Message)
	assert.Contains(f.t, e.Message, cause, "%.200s", request)
}

// registryError checks that a response has exactly the form of the registry's errors, and returns the error.
func (r reply) registryError() (e registryError) {
	r.t.Helper()
	var fields map[string]any
	require.NoError(r.t, decodeJSON([]byte(r.body), &fields), "%.200s", r.body)
	require.Equal(r.t, []string{"error_code", "message"}, slices.Sorted(maps.Keys(fields)), "%.200s", r.body)
	require.NoError(r.t, decodeJSON([]byte(r.body), &e))
	require.Contains(r.t, []int{int(e.Code), int(e.Code) / 100}, r.status)
	return e
}

// schemaJSON returns the body of a request with a schema.
func schemaJSON(schemaType, text string, references ...schemaReference) string {
	body, _ := encodeJSON(map[string]any{"schemaType": schemaType, "schema": text, "references": references})
	return string(body)
}

// avroRecord returns an Avro record whose fields are given as "NAME TYPE".
func avroRecord(name string, fields ...string) string {
	list := make([]string, len(fields))
	for i, field := range fields {
		fieldName, fieldType, _ := strings.Cut(field, " ")
		list[i] = `{"name":"` + fieldName + `","type":"` + fieldType + `"}`
	}
	return `{"type":"record","name":"` + name + `","fields":[` + strings.Join(list, ",") + `]}`
}
