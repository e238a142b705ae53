package object_test

import (
	"cmp"
	"crypto/rand"
	"crypto/sha1"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/object"
)

// loopbackTransport sends every request to the test server with this URL, so none can reach a real metadata service.
type loopbackTransport string

func (l loopbackTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Scheme, r.URL.Host, _ = strings.Cut(string(l), "://")
	return (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
}

func inOneHour() string { return time.Now().Add(time.Hour).UTC().Format(time.RFC3339) }

func awsCredentialsXML(token string) string {
	return "<Credentials><AccessKeyId>k</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>" + token +
		"</SessionToken><Expiration>" + inOneHour() + "</Expiration></Credentials>"
}

func tempFile(t *testing.T, contents string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(contents), 0o600))
	return path
}

// issueToken responds with a new token, in a form that suits every token service.
func issueToken(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.FormValue("Action") == "AssumeRoleWithWebIdentity":
		_, _ = fmt.Fprintf(w, "<%[1]sResponse><%[1]sResult>%[2]s</%[1]sResult></%[1]sResponse>", "AssumeRoleWithWebIdentity", awsCredentialsXML(rand.Text()))
	case r.URL.Path == "/latest/api/token", strings.HasSuffix(r.URL.Path, "/security-credentials/"):
		respond(http.StatusOK, "role", "X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "300")(w, r)
	default:
		_, _ = fmt.Fprintf(w, `{"Code": "Success", "AccessKeyId": "k", "SecretAccessKey": "s", "Token": %[1]q, "Expiration": %[2]q,
			"access_token": %[1]q, "expires_in": 3600, "accessToken": %[1]q, "expireTime": %[2]q}`, rand.Text(), inOneHour())
	}
}

var credentialSources = []string{
	"aws web identity", "aws container", "aws instance", "google metadata", "google federation", "google impersonation", "azure managed identity",
}

// openWithTokens returns a bucket whose credentials come from tokens. Its store confirms every deletion, except that it
// calls the token of the first request expired if expireFirst is set.
func openWithTokens(t *testing.T, source string, tokens http.HandlerFunc, expireFirst bool, opts ...object.Option) object.Bucket {
	t.Helper()
	isolate(t)
	service := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/healthy" {
			issueToken(w, r)
		} else {
			tokens(w, r)
		}
	}))
	federation := func(urls string) string {
		return tempFile(t, fmt.Sprintf(`{"type": "external_account", "audience": "a", "subject_token_type": "urn:ietf:params:oauth:token-type:jwt",
			"credential_source": {"file": %q}, %s}`, tempFile(t, "jwt"), strings.ReplaceAll(urls, "SERVICE", service)))
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_MAX_ATTEMPTS", "1")
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", service)
	t.Setenv("AWS_ENDPOINT_URL_STS", service)
	for name, value := range map[string]map[string]string{
		"aws web identity":  {"AWS_WEB_IDENTITY_TOKEN_FILE": tempFile(t, "a.jwt"), "AWS_ROLE_ARN": "arn:aws:iam::123456789012:role/r"},
		"aws container":     {"AWS_CONTAINER_CREDENTIALS_FULL_URI": service},
		"aws instance":      {"AWS_EC2_METADATA_DISABLED": "false"},
		"google federation": {"GOOGLE_APPLICATION_CREDENTIALS": federation(`"token_url": "SERVICE"`)},
		"google impersonation": {
			"GOOGLE_APPLICATION_CREDENTIALS": federation(`"token_url": "SERVICE/healthy",
				"service_account_impersonation_url": "SERVICE/v1/projects/-/serviceAccounts/a@b.invalid:generateAccessToken"`),
		},
		"azure managed identity": {"AZURE_TOKEN_CREDENTIALS": "prod", "AZURE_CLIENT_ID": rand.Text()},
	}[source] {
		t.Setenv(name, value)
	}
	url, deleted, expired := s3URL, s3Deleted, s3Error(400, "ExpiredToken")
	switch strings.Fields(source)[0] {
	case "google":
		url, deleted, expired = gcsURL, gcsDeleted, gcsError(401, "authError", "Invalid Credentials")
	case "azure":
		url, deleted, expired = azureURL, azureDeleted, azureError(401, "InvalidAuthenticationInfo")
	}
	var first atomic.Pointer[string]
	store := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token := cmp.Or(r.Header.Get("X-Amz-Security-Token"), r.Header.Get("Authorization"))
		// Microsoft's library has a cache of its own, and returns the same token until shortly before its expiry.
		if expireFirst && (first.CompareAndSwap(nil, &token) || token == *first.Load() && url != azureURL) {
			expired(w, r)
		} else {
			deleted(w, r)
		}
	})
	endpoint, trust := serveTLS(t, store)
	if url == s3URL {
		endpoint = serve(t, store)
	}
	b, err := object.Open(t.Context(), url+endpoint, append(opts, trust, object.WithTokenTransport(loopbackTransport(service)))...)
	require.NoError(t, err)
	return b
}

func TestFailingTokenServiceIsOutageThatHeals(t *testing.T) {
	for _, source := range credentialSources {
		t.Run(source, func(t *testing.T) {
			var handler atomic.Pointer[http.HandlerFunc]
			b := openWithTokens(t, source, func(w http.ResponseWriter, r *http.Request) { (*handler.Load())(w, r) }, false,
				object.WithTokenTimeout(500*time.Millisecond))
			page, hung := "<html><body>Maintenance</body></html>", make(chan struct{}, 1)
			for _, fault := range []http.HandlerFunc{status(200), text("{}"), text(page), status(404), respond(403, page), status(503), abortConnection} {
				handler.Store(&fault)
				requireClass(t, object.ErrUnavailable, calls["delete"](t, b))
			}
			handler.Store(new(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				select {
				case hung <- struct{}{}: // the first request never gets a response
					_, _ = io.Copy(io.Discard, r.Body)
					hang(w, r)
				default:
					issueToken(w, r)
				}
			})))
			require.NoError(t, calls["delete"](t, object.WithRetry(b, object.RetryConfig{Tries: 100, MinBackoff: time.Millisecond, MaxBackoff: 100 * time.Millisecond})))
		})
	}
}

func TestExpiredTokenIsReplaced(t *testing.T) {
	for _, source := range credentialSources {
		t.Run(source, func(t *testing.T) {
			b := openWithTokens(t, source, issueToken, true)
			requireClass(t, object.ErrUnavailable, calls["delete"](t, b))
			require.NoError(t, calls["delete"](t, b))
		})
	}
}

func TestManagedIdentityOfServiceFabric(t *testing.T) {
	isolate(t)
	service := httptest.NewTLSServer(http.HandlerFunc(issueToken))
	t.Cleanup(service.Close)
	t.Setenv("AZURE_TOKEN_CREDENTIALS", "ManagedIdentityCredential")
	t.Setenv("IDENTITY_ENDPOINT", service.URL)
	t.Setenv("IDENTITY_HEADER", "secret")
	t.Setenv("IDENTITY_SERVER_THUMBPRINT", fmt.Sprintf("%X", sha1.Sum(service.Certificate().Raw)))
	endpoint, trust := serveTLS(t, azureDeleted)
	b, err := object.Open(t.Context(), azureURL+endpoint, trust)
	require.NoError(t, err)
	require.NoError(t, calls["delete"](t, b))
}

func TestRejectionBySTSIsDenial(t *testing.T) {
	for code, want := range map[string]error{"AccessDenied": object.ErrDenied, "IDPCommunicationError": object.ErrUnavailable, "Throttling": object.ErrUnavailable} {
		b := openWithTokens(t, "aws web identity", respond(400, "<ErrorResponse><Error><Code>"+code+"</Code></Error></ErrorResponse>"), false)
		requireClass(t, want, calls["delete"](t, b))
	}
}

// Azure's default chain probes the metadata service for one second, with a request that has no Metadata header.
func TestSlowManagedIdentityIsUsed(t *testing.T) {
	b := openWithTokens(t, "azure managed identity", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Metadata") == "" {
			hang(w, r)
		}
		issueToken(w, r)
	}, false)
	require.NoError(t, calls["delete"](t, b))
}
