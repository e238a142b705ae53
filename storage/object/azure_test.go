package object_test

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/object"
)

func azureError(status int, code string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Ms-Error-Code", code)
		w.WriteHeader(status)
		_, _ = fmt.Fprintf(w, "<Error>\n<Code>%s</Code>\n<Message>%s</Message></Error>", code, r.URL.RawQuery)
	}
}

func TestAzureErrors(t *testing.T) {
	for name, tt := range map[string]struct {
		call     string
		response http.HandlerFunc
		want     error
	}{
		"name is taken":              {"put", azureError(409, "BlobAlreadyExists"), object.ErrExists},
		"condition fails":            {"put", azureError(412, "ConditionNotMet"), object.ErrExists},
		"container is being deleted": {"put", azureError(409, "ContainerBeingDeleted"), object.ErrDenied},
		"corrupted in transit":       {"put", azureError(400, "Crc64Mismatch"), object.ErrUnavailable},
		"connection breaks":          {"put", abortConnection, object.ErrUnavailable},
		"partition is at its limit":  {"get", azureError(500, "OperationTimedOut"), object.ErrThrottled},
		"internal error":             {"get", azureError(500, "InternalError"), object.ErrUnavailable},
		"archived":                   {"get", azureError(409, "BlobArchived"), object.ErrDenied},
		"leased":                     {"delete", azureError(412, "LeaseIdMissing"), object.ErrDenied},
		"immutable":                  {"delete", azureError(409, "BlobImmutableDueToPolicy"), object.ErrDenied},
		"no permission":              {"list", azureError(403, "AuthorizationPermissionMismatch"), object.ErrDenied},
		"range past the end":         {"get", azureError(416, "InvalidRange"), nil},
		"get of a missing object":    {"get", azureError(404, "BlobNotFound"), object.ErrNotFound},
		"head of a missing object":   {"head", azureError(404, "BlobNotFound"), object.ErrNotFound},
		"object is already deleted":  {"delete", azureError(404, "BlobNotFound"), nil},
		"head without a container":   {"head", azureError(404, "ContainerNotFound"), object.ErrDenied},
		"delete without a container": {"delete", azureError(404, "ContainerNotFound"), object.ErrDenied},
		"404 from a proxy":           {"get", status(404), object.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			b, s := openScripted(t, azureURL, tt.response)
			requireClass(t, tt.want, calls[tt.call](t, b))
			require.Len(t, strings.Fields(s.requests()), 1)
		})
	}
}

func TestAzurePutIsConditionalAndHasChecksum(t *testing.T) {
	b, _ := openScripted(t, azureURL, func(w http.ResponseWriter, r *http.Request) {
		assert.Equal(t, "*", r.Header.Get("If-None-Match"))
		assert.Equal(t, "iJh5CoYUi64=", r.Header.Get("X-Ms-Content-Crc64"), "the check value of CRC-64/NVME is ae8b14860a799888")
		respond(http.StatusCreated, "", "X-Ms-Request-Id", "1")(w, r)
	})
	require.NoError(t, calls["put"](t, b))
}

func TestAzureListing(t *testing.T) {
	listing := func(blobs, marker string) http.HandlerFunc {
		return text("<EnumerationResults><Blobs>" + blobs + "</Blobs><NextMarker>" + marker + "</NextMarker></EnumerationResults>")
	}
	const properties = "<Last-Modified>Fri, 02 Jan 2026 03:04:05 GMT</Last-Modified><Content-Length>5</Content-Length>"
	b, _ := openScripted(t, azureURL, listing("", "next"), func(w http.ResponseWriter, r *http.Request) {
		assert.Equal(t, "next", r.URL.Query().Get("marker"))
		listing("<Blob><Name>p/d</Name><Properties>"+properties+"<ResourceType>directory</ResourceType></Properties></Blob>"+
			"<Blob><Name>p/d/o</Name><Properties>"+properties+"</Properties></Blob>", "")(w, r)
	}, listing("<Blob><Name>p/o</Name><Properties></Properties></Blob>", ""), text("<html></html>"))
	var got []object.Attributes
	require.NoError(t, object.Walk(t.Context(), b, "", func(a object.Attributes) error {
		a.ModTime = a.ModTime.UTC()
		got = append(got, a)
		return nil
	}))
	require.Equal(t, []object.Attributes{{Name: "d/o", SizeBytes: 5, ModTime: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)}}, got)
	require.ErrorContains(t, calls["list"](t, b), "no modification time")
	require.ErrorContains(t, calls["list"](t, b), "not a listing")
}

// Each kind of secret authenticates requests, and appears in no error.
func TestAzureSecrets(t *testing.T) {
	const secret = "hunter22"
	for name, tt := range map[string]struct{ variable, value, url, want string }{
		"key": {"AZURE_STORAGE_KEY", secret + "\n", azureURL + "ENDPOINT", "SharedKey acme:"},
		"SAS": {"AZURE_STORAGE_SAS_TOKEN", "?sv=1&sig=" + secret, azureURL + "ENDPOINT", secret},
		"connection string with a key": {
			"AZURE_STORAGE_CONNECTION_STRING", "AccountName=acme;AccountKey=" + secret + ";BlobEndpoint=ENDPOINT", "azblob://bucket/p", "SharedKey acme:",
		},
		"connection string with a SAS": {
			"AZURE_STORAGE_CONNECTION_STRING", "BlobEndpoint=ENDPOINT;SharedAccessSignature=sv=1&sig=" + secret, "azblob://bucket/p", secret,
		},
	} {
		t.Run(name, func(t *testing.T) {
			isolate(t)
			endpoint := serve(t, &scriptedServer{responses: []http.HandlerFunc{abortConnection, func(w http.ResponseWriter, r *http.Request) {
				assert.Equal(t, "/bucket/p/o", r.URL.Path)
				assert.Contains(t, r.Header.Get("Authorization")+r.URL.Query().Get("sig"), tt.want)
				azureError(403, "AuthenticationFailed")(w, r)
			}}})
			t.Setenv(tt.variable, strings.ReplaceAll(tt.value, "ENDPOINT", endpoint))
			b, err := object.Open(t.Context(), strings.ReplaceAll(tt.url, "ENDPOINT", endpoint))
			require.NoError(t, err)
			for _, want := range []error{object.ErrUnavailable, object.ErrDenied} {
				err := calls["put"](t, b)
				requireClass(t, want, err)
				require.NotContains(t, err.Error(), secret)
			}
		})
	}
}

func TestAzureRejectsInvalidSettings(t *testing.T) {
	for _, tt := range []struct{ variable, value, url, want string }{
		{"AZURE_STORAGE_KEY", "hunter22!", "azblob://logs?account=acme", "AZURE_STORAGE_KEY"},
		{"AZURE_STORAGE_CONNECTION_STRING", "hunter22", "azblob://logs", "AZURE_STORAGE_CONNECTION_STRING"},
		{"AZURE_STORAGE_CONNECTION_STRING", "AccountName=other;AccountKey=hunter22", "azblob://logs?account=acme", "already names the account"},
		{"AZURE_STORAGE_ACCOUNT", "", "azblob://logs", "no storage account"},
		{"AZURE_STORAGE_ACCOUNT", "acme.example/", "azblob://logs", "account name"},
		{"AZURE_STORAGE_ACCOUNT", "acme", "azblob://acme.blob.core.windows.net/logs", "container name"},
		{"AZURE_STORAGE_ACCOUNT", "acme", "azblob://logs?endpoint=http://127.0.0.1:1", "no credentials"},
	} {
		t.Run(tt.want, func(t *testing.T) {
			isolate(t)
			t.Setenv(tt.variable, tt.value)
			_, err := object.CheckURL(t.Context(), tt.url)
			require.ErrorContains(t, err, tt.want)
			require.NotContains(t, err.Error(), "hunter22")
		})
	}
}

func TestAzureUsesManagedIdentity(t *testing.T) {
	isolate(t)
	token := fmt.Sprintf(`{"access_token": "t0ken", "expires_on": "%d", "resource": "https://storage.azure.com"}`, time.Now().Add(24*time.Hour).Unix())
	tokens := &scriptedServer{responses: []http.HandlerFunc{status(400), status(503), text(token)}}
	t.Setenv("AZURE_TOKEN_CREDENTIALS", "ManagedIdentityCredential")
	t.Setenv("IDENTITY_ENDPOINT", serve(t, tokens)) // with IDENTITY_HEADER, replaces the instance metadata service
	t.Setenv("IDENTITY_HEADER", "header")
	t.Setenv("AZURE_CLIENT_ID", rand.Text()) // the library caches tokens for the whole process
	endpoint, trust := serveTLS(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		assert.Equal(t, "Bearer t0ken", r.Header.Get("Authorization"))
		azureDeleted(w, r)
	}))
	b, err := object.Open(t.Context(), azureURL+endpoint, trust)
	require.NoError(t, err)
	require.Empty(t, tokens.requests(), "Open sends no requests")
	for _, want := range []error{object.ErrDenied, object.ErrUnavailable, nil, nil} {
		requireClass(t, want, calls["delete"](t, b))
	}
	require.Equal(t, "GET GET GET", tokens.requests(), "the library does not retry, and caches the token")
}

func TestAzureWithoutCredentials(t *testing.T) {
	isolate(t)
	store := new(scriptedServer)
	endpoint, trust := serveTLS(t, store)
	b, err := object.Open(t.Context(), azureURL+endpoint, trust)
	require.NoError(t, err)
	err = object.Probe(t.Context(), b)
	requireClass(t, object.ErrDenied, err)
	require.ErrorContains(t, err, "no credentials")
	require.ErrorContains(t, err, "AZURE_STORAGE_KEY")
	require.Empty(t, store.requests())
}
