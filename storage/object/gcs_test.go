package object_test

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/object"
)

func gcsError(code int, reason, message string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(code)
		_, _ = fmt.Fprintf(w, `{"error": {"code": %d, "message": %q, "errors": [{"reason": %q}]}}`, code, message, reason)
	}
}

func TestGCSErrors(t *testing.T) {
	type script = []http.HandlerFunc
	notFound, emptyListing := gcsError(404, "notFound", "Not Found"), text(`{"kind": "storage#objects"}`)
	for name, tt := range map[string]struct {
		call      string
		responses script
		want      error
	}{
		"name is taken":             {"put", script{gcsError(412, "conditionNotMet", "")}, object.ErrExists},
		"organization policy":       {"put", script{gcsError(412, "orgPolicyConstraintFailed", "")}, object.ErrDenied},
		"concurrent change":         {"put", script{gcsError(409, "conflict", "")}, object.ErrUnavailable},
		"corrupted in transit":      {"put", script{gcsError(400, "invalid", "Provided CRC32C doesn't match calculated CRC32C.")}, object.ErrUnavailable},
		"bad request":               {"put", script{gcsError(400, "invalid", "two\nlines")}, object.ErrDenied},
		"request timeout":           {"put", script{status(408)}, object.ErrUnavailable},
		"connection breaks":         {"put", script{abortConnection}, object.ErrUnavailable},
		"rate limit as 403":         {"put", script{gcsError(403, "userRateLimitExceeded", "")}, object.ErrThrottled},
		"overloaded":                {"get", script{status(503)}, object.ErrThrottled},
		"bad gateway":               {"get", script{status(502)}, object.ErrUnavailable},
		"no permission":             {"list", script{gcsError(403, "forbidden", "")}, object.ErrDenied},
		"not authenticated":         {"head", script{gcsError(401, "required", "")}, object.ErrDenied},
		"retention policy":          {"delete", script{gcsError(403, "retentionPolicyNotMet", "")}, object.ErrDenied},
		"range past the end":        {"get", script{respond(416, "Request range not satisfiable", "X-Guploader-Uploadid", "1")}, nil},
		"416 within the object":     {"get", script{status(416), text(`{"name": "p/o", "size": "3", "timeCreated": "2026-01-02T03:04:05Z"}`)}, object.ErrUnavailable},
		"404 for a listed object":   {"get", script{notFound, text(`{"kind": "storage#objects", "items": [{"name": "p/o"}]}`)}, object.ErrUnavailable},
		"get of a missing object":   {"get", script{status(404), emptyListing}, object.ErrNotFound},
		"head of a missing object":  {"head", script{notFound, emptyListing}, object.ErrNotFound},
		"object is already deleted": {"delete", script{notFound, emptyListing}, nil},
		"get without a bucket":      {"get", script{status(404), notFound}, object.ErrDenied},
		"head without a bucket":     {"head", script{notFound, notFound}, object.ErrDenied},
		"delete without a bucket":   {"delete", script{notFound, notFound}, object.ErrDenied},
		"put without a bucket":      {"put", script{notFound}, object.ErrDenied},
		"list without a bucket":     {"list", script{notFound}, object.ErrDenied},
		"bucket is in doubt":        {"head", script{notFound, status(500)}, object.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			b, s := openScripted(t, gcsURL, tt.responses...)
			requireClass(t, tt.want, calls[tt.call](t, b))
			require.Len(t, strings.Fields(s.requests()), len(tt.responses))
		})
	}
}

func TestGCSPutIsConditionalAndHasChecksum(t *testing.T) {
	isolate(t)
	t.Setenv("STORAGE_EMULATOR_HOST", strings.TrimPrefix(serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		assert.NoError(t, err)
		assert.Equal(t, "0", r.URL.Query().Get("ifGenerationMatch"))
		assert.Contains(t, string(body), `"crc32c":"4waSgw=="`, "the check value of CRC-32C is e3069283")
		assert.Empty(t, r.Header.Get("Authorization"), "no token is sent without TLS")
		text(`{"name": "o"}`)(w, r)
	})), "http://"))
	b, err := object.Open(t.Context(), "gs://bucket")
	require.NoError(t, err)
	require.NoError(t, calls["put"](t, b))
}

func TestGCSListing(t *testing.T) {
	b, _ := openScripted(t, gcsURL, text(`{"kind": "storage#objects", "nextPageToken": "next"}`), func(w http.ResponseWriter, r *http.Request) {
		assert.Equal(t, "next", r.URL.Query().Get("pageToken"))
		text(`{"kind": "storage#objects", "items": [{"name": "p/o", "size": "5", "timeCreated": "2026-01-02T03:04:05.678Z"}]}`)(w, r)
	}, text(`{"kind": "storage#objects", "items": [{"name": "p/o", "size": "5"}]}`))
	var got []object.Attributes
	require.NoError(t, object.Walk(t.Context(), b, "", func(a object.Attributes) error {
		got = append(got, a)
		return nil
	}))
	require.Equal(t, []object.Attributes{{Name: "o", SizeBytes: 5, ModTime: time.Date(2026, 1, 2, 3, 4, 5, 678e6, time.UTC)}}, got)
	require.ErrorContains(t, calls["list"](t, b), "creation time")
}

func TestGCSUsesAttachedServiceAccount(t *testing.T) {
	isolate(t)
	tokens := &scriptedServer{responses: []http.HandlerFunc{status(403), text(`{"access_token": "t0ken", "expires_in": 3600}`)}}
	t.Setenv("GCE_METADATA_HOST", strings.TrimPrefix(serve(t, tokens), "http://"))
	endpoint, trust := serveTLS(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		assert.Equal(t, "Bearer t0ken", r.Header.Get("Authorization"))
		assert.Equal(t, 1, r.ProtoMajor)
		gcsDeleted(w, r)
	}))
	b, err := object.Open(t.Context(), gcsURL+endpoint, trust)
	require.NoError(t, err)
	require.Empty(t, tokens.requests(), "Open sends no requests")
	requireClass(t, object.ErrDenied, calls["delete"](t, b))
	require.NoError(t, calls["delete"](t, b))
	require.NoError(t, calls["delete"](t, b))
	require.Equal(t, "GET GET", tokens.requests(), "the token is cached")
}

func TestGCSWithoutCredentials(t *testing.T) {
	isolate(t)
	store := new(scriptedServer)
	endpoint, trust := serveTLS(t, store)
	for _, file := range []string{"", filepath.Join(t.TempDir(), "missing.json")} {
		t.Setenv("GOOGLE_APPLICATION_CREDENTIALS", file)
		b, err := object.Open(t.Context(), gcsURL+endpoint, trust)
		require.NoError(t, err)
		err = object.Probe(t.Context(), b)
		requireClass(t, object.ErrDenied, err)
		require.ErrorContains(t, err, "no credentials")
		require.ErrorContains(t, err, "GOOGLE_APPLICATION_CREDENTIALS")
	}
	require.Empty(t, store.requests())
}
