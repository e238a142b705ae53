package object_test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/object"
)

// rotation is a store that accepts only one of the credentials "first" and "second", which come from a file.
type rotation struct {
	t        *testing.T
	path     string
	accepted atomic.Value
}

func newRotation(t *testing.T) *rotation {
	t.Helper()
	isolate(t)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	r := &rotation{t: t, path: filepath.Join(t.TempDir(), "credentials")}
	r.accepted.Store("first")
	return r
}

func (r *rotation) write(contents string) {
	r.t.Helper()
	require.NoError(r.t, os.WriteFile(r.path, []byte(contents), 0o600))
}

func (r *rotation) store(accept, reject http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		if strings.Contains(req.Header.Get("Authorization"), fmt.Sprint(r.accepted.Load())) {
			accept(w, req)
		} else {
			reject(w, req)
		}
	}
}

// check replaces the first credentials with the second ones, in a writer's worst order.
func (r *rotation) check(b object.Bucket, second string) {
	r.t.Helper()
	del := func() error { return calls["delete"](r.t, b) }
	faults := []func(){func() { r.write("") }, func() { r.write(second[:len(second)/2]) }, func() { require.NoError(r.t, os.Remove(r.path)) }}
	require.NoError(r.t, del())
	for _, fault := range faults {
		fault()
		require.NoError(r.t, del(), "credentials that work must stay in use")
	}
	r.accepted.Store("second")
	for _, fault := range faults {
		fault()
		requireClass(r.t, object.ErrUnavailable, del())
		requireClass(r.t, object.ErrUnavailable, del())
	}
	r.write(second)
	if err := del(); err != nil {
		requireClass(r.t, object.ErrUnavailable, err)
	}
	require.NoError(r.t, del())
}

func awsProfile(key string) string {
	return "[default]\naws_access_key_id=" + key + "\naws_secret_access_key=secret\naws_session_token=token\n"
}

func (r *rotation) openS3(variable string, reject http.HandlerFunc) object.Bucket {
	r.t.Helper()
	r.t.Setenv("AWS_ACCESS_KEY_ID", "")
	r.t.Setenv(variable, r.path)
	r.write(awsProfile("first"))
	b, err := object.Open(r.t.Context(), s3URL+serve(r.t, r.store(s3Deleted, reject)))
	require.NoError(r.t, err)
	return b
}

func TestSharedAWSFilesAreReloaded(t *testing.T) {
	for _, variable := range []string{"AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE"} {
		for code, status := range map[string]int{"ExpiredToken": 400, "InvalidAccessKeyId": 403, "SignatureDoesNotMatch": 403, "AccessDenied": 403} {
			t.Run(variable+"/"+code, func(t *testing.T) {
				r := newRotation(t)
				r.check(r.openS3(variable, s3Error(status, code)), awsProfile("second"))
			})
		}
	}
}

func TestRejectionOfAnUnchangedFileIsADenial(t *testing.T) {
	r := newRotation(t)
	b := r.openS3("AWS_SHARED_CREDENTIALS_FILE", s3Error(403, "AccessDenied"))
	r.accepted.Store("second")
	requireClass(t, object.ErrDenied, calls["delete"](t, b))
}

func TestMissingAWSFileKeepsThePreviousCredentials(t *testing.T) {
	r := newRotation(t)
	b := r.openS3("AWS_SHARED_CREDENTIALS_FILE", s3Error(403, "AccessDenied"))
	require.NoError(t, os.Remove(r.path))
	require.NoError(t, calls["delete"](t, b))
}

func TestGoogleFilesAreReloaded(t *testing.T) {
	for _, source := range []string{"variable", "gcloud"} {
		t.Run(source, func(t *testing.T) {
			r := newRotation(t)
			if source == "variable" {
				t.Setenv("GOOGLE_APPLICATION_CREDENTIALS", r.path)
			} else {
				r.path = filepath.Join(os.Getenv("HOME"), ".config", "gcloud", "application_default_credentials.json")
				require.NoError(t, os.MkdirAll(filepath.Dir(r.path), 0o700))
			}
			service := serve(t, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
				if req.Method == http.MethodGet {
					t.Error("the node has requested the token of its machine")
				}
				respond(200, `{"expires_in": 3600, "access_token": "`+req.FormValue("refresh_token")+`"}`, "Content-Type", "application/json")(w, req)
			}))
			login := func(name string) string {
				return `{"type": "authorized_user", "client_id": "c", "client_secret": "s", "refresh_token": "` + name + `"}`
			}
			r.write(login("first"))
			endpoint, trust := serveTLS(t, r.store(gcsDeleted, gcsError(403, "forbidden", "Denied")))
			b, err := object.Open(t.Context(), gcsURL+endpoint, trust, object.WithTokenTransport(loopbackTransport(service)))
			require.NoError(t, err)
			r.check(b, login("second"))
		})
	}
}

// clientCertificate returns a PEM file with a certificate and its key.
func clientCertificate(t *testing.T) string {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	require.NoError(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})) +
		string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}))
}

func TestAzureFilesAreReloaded(t *testing.T) {
	for _, c := range []struct{ credential, variable, first, second string }{
		{"EnvironmentCredential", "AZURE_CLIENT_CERTIFICATE_PATH", clientCertificate(t), clientCertificate(t)},
		{"WorkloadIdentityCredential", "AZURE_FEDERATED_TOKEN_FILE", "first.jwt", "second.jwt"},
	} {
		t.Run(c.variable, func(t *testing.T) {
			r := newRotation(t)
			const authority = "https://login.invalid/adfs" // The tenant "adfs" needs no discovery of the instance.
			var firstSigner atomic.Pointer[string]
			service := serve(t, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
				// The header of an assertion names its certificate.
				signer, _, _ := strings.Cut(req.FormValue("client_assertion"), ".")
				name := "second"
				if req.Method == http.MethodPost && (firstSigner.CompareAndSwap(nil, &signer) || signer == *firstSigner.Load()) {
					name = "first"
				} else if req.FormValue("client_assertion") == signer {
					name = "truncated"
				}
				_, _ = fmt.Fprintf(w, `{"issuer": %[1]q, "authorization_endpoint": "%[1]s/authorize", "token_endpoint": "%[1]s/token",
					"access_token": %[2]q, "expires_in": 3600}`, authority, name)
			}))
			for name, value := range map[string]string{
				"AZURE_TOKEN_CREDENTIALS": c.credential, c.variable: r.path,
				"AZURE_AUTHORITY_HOST": "https://login.invalid/", "AZURE_TENANT_ID": "adfs", "AZURE_CLIENT_ID": "c",
			} {
				t.Setenv(name, value)
			}
			r.write(c.first)
			endpoint, trust := serveTLS(t, r.store(azureDeleted, azureError(401, "InvalidAuthenticationInfo")))
			b, err := object.Open(t.Context(), azureURL+endpoint, trust, object.WithTokenTransport(loopbackTransport(service)))
			require.NoError(t, err)
			r.check(b, c.second)
		})
	}
}
