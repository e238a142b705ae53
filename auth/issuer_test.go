package auth

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// testIssuer is an OIDC issuer that publishes one key. If the outage handler is set, that handler serves all requests
// instead.
type testIssuer struct {
	*httptest.Server

	key    ed25519.PrivateKey
	outage atomic.Pointer[http.HandlerFunc]
	f      *fixture
}

func newSigningKey() ed25519.PrivateKey { return ed25519.NewKeyFromSeed(randomBytes(ed25519.SeedSize)) }

func newTestIssuer(t *testing.T) *testIssuer {
	t.Helper()
	i := &testIssuer{key: newSigningKey(), f: newFixture(t)}
	i.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch outage := i.outage.Load(); {
		case outage != nil:
			(*outage)(w, r)
		case r.URL.Path == "/keys":
			_, _ = fmt.Fprintf(w, `{"keys":[{"kty":"OKP","crv":"Ed25519","x":%q}]}`, base64.RawURLEncoding.EncodeToString(i.key[ed25519.SeedSize:]))
		default:
			_, _ = fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":"%[1]s/keys","id_token_signing_alg_values_supported":["none","EdDSA"]}`, i.URL)
		}
	}))
	t.Cleanup(i.Close)
	i.f.issuer = newIssuer(OIDC{Issuer: i.URL, Audience: "house", Claim: "sub"})
	return i
}

// token returns a JWT for alice that is valid for an hour.
func (i *testIssuer) token(key ed25519.PrivateKey, audience string) string {
	encode := base64.RawURLEncoding.EncodeToString
	signed := encode([]byte(`{"alg":"EdDSA"}`)) + "." +
		encode(fmt.Appendf(nil, `{"iss":%q,"aud":%q,"sub":"alice","exp":%d,"jti":%q}`, i.URL, audience, time.Now().Add(time.Hour).Unix(), rand.Text()))
	return signed + "." + encode(ed25519.Sign(key, []byte(signed)))
}

func (i *testIssuer) login(key ed25519.PrivateKey, audience string) reason.Reason {
	if _, err := i.f.login(Caller{}, mechanismBearer, "n,,|auth=Bearer "+i.token(key, audience)+"||"); err != nil {
		return reason.Of(err).Reason
	}
	return reason.None
}

func respond(body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(body)) }
}

// During an outage of the issuer, a token with an unknown key gets an error that clients retry, and known keys keep
// working.
func TestIssuerOutages(t *testing.T) {
	for name, outage := range map[string]http.HandlerFunc{
		"plain text":      respond("back soon"),
		"an empty body":   respond(""),
		"a JSON error":    respond(`{"error":"rate limited"}`),
		"no keys":         respond(`{"keys":[]}`),
		"a malformed key": respond(`{"keys":[{"kty":"RSA","n":"?"}]}`),
		"a huge body":     respond(strings.Repeat(" ", 2*maxIssuerBytes)),
		"a truncated body": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "100")
			_, _ = w.Write([]byte(`{"keys":`))
		},
		"a redirect to a login page": func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/login" {
				http.Redirect(w, r, "/login", http.StatusFound)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			i := newTestIssuer(t)
			require.Equal(t, reason.None, i.login(i.key, "house"))
			i.outage.Store(&outage)
			require.Equal(t, reason.NoLeader, i.login(newSigningKey(), "house"))
			require.Equal(t, reason.None, i.login(i.key, "house"))
			require.Equal(t, reason.Unauthenticated, i.login(i.key, "another audience"), "checking the audience does not need the issuer")
		})
	}
}

// A login that starts while an older response of the issuer is in flight must not be rejected because of that response.
func TestKeyRotatedDuringFetch(t *testing.T) {
	t.Parallel()
	i := newTestIssuer(t)
	require.Equal(t, reason.None, i.login(i.key, "house"))
	keys := func(key ed25519.PrivateKey) http.HandlerFunc {
		return respond(fmt.Sprintf(`{"keys":[{"kty":"OKP","crv":"Ed25519","x":%q}]}`, base64.RawURLEncoding.EncodeToString(key[ed25519.SeedSize:])))
	}
	rotated, fetching := newSigningKey(), make(chan struct{})
	i.outage.Store(new(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		i.outage.Store(new(keys(rotated)))
		close(fetching)
		_ = pause.For(r.Context(), issuerRequestDelay) // the latency of the response
		keys(i.key)(w, r)
	})))
	first := make(chan reason.Reason)
	go func() { first <- i.login(newSigningKey(), "house") }()
	<-fetching
	require.Equal(t, reason.None, i.login(rotated, "house"))
	require.Equal(t, reason.Unauthenticated, <-first)
}

func TestIssuerWithIncompleteDiscovery(t *testing.T) {
	i := newTestIssuer(t)
	i.outage.Store(new(respond(fmt.Sprintf(`{"issuer":%q}`, i.URL))))
	require.Equal(t, reason.NoLeader, i.login(i.key, "house"))
	i.outage.Store(nil)
	require.Equal(t, reason.None, i.login(i.key, "house"), "the incomplete document must not be cached")
	require.Equal(t, reason.Unauthenticated, i.login(newSigningKey(), "house"))
}

func TestCredentialsFromJWT(t *testing.T) {
	t.Parallel()
	i := newTestIssuer(t)
	_, err := i.f.CheckToken(t.Context(), i.token(i.key, "another audience"))
	require.Equal(t, reason.Unauthenticated, reason.Of(err).Reason)

	credentials, err := i.f.CheckToken(t.Context(), i.token(i.key, "house"))
	require.NoError(t, err)
	require.Empty(t, credentials.token.jwt)
	p, err := i.f.Verify(i.f.as(Caller{}.WithCredentials(credentials)))
	require.NoError(t, err)
	require.Equal(t, "alice", p.User)
	require.True(t, i.f.StillValid(credentials))
	credentials.token.claims.Load().expires = time.Now()
	require.False(t, i.f.StillValid(credentials))
}
