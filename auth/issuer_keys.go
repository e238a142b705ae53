package auth

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// Clients retry if a token cannot be verified, but fail permanently if it is invalid. A token is therefore reported as
// invalid only if the node has the issuer's keys. Any response without keys counts as an outage of the issuer. This
// includes responses with status 200, because proxies and maintenance pages also return that status.

// maxIssuerBytes limits the size of a response from the issuer.
const maxIssuerBytes = 1 << 20

var errNoKeys = errors.New("failed to fetch the issuer's keys")

// signingAlgorithms are the algorithms that use a public key.
var signingAlgorithms = []string{oidc.RS256, oidc.RS384, oidc.RS512, oidc.ES256, oidc.ES384, oidc.ES512, oidc.PS256, oidc.PS384, oidc.PS512, oidc.EdDSA}

// newVerifier reads the issuer's discovery document. The returned verifier uses ctx to fetch keys on demand.
func newVerifier(ctx context.Context, cfg OIDC) (*oidc.IDTokenVerifier, error) {
	client := func(t *issuerTransport) *http.Client { return &http.Client{Transport: t, Timeout: issuerTimeout} }
	provider, err := oidc.NewProvider(oidc.ClientContext(ctx, client(&issuerTransport{})), cfg.Issuer)
	if err != nil {
		return nil, err
	}
	var document struct {
		KeysURL    string   `json:"jwks_uri"`
		Algorithms []string `json:"id_token_signing_alg_values_supported"`
	}
	if err := provider.Claims(&document); err != nil {
		return nil, err
	}
	if document.KeysURL == "" {
		return nil, errors.New("the discovery document has no jwks_uri")
	}
	algorithms := slices.DeleteFunc(document.Algorithms, func(name string) bool { return !slices.Contains(signingAlgorithms, name) })
	transport := &issuerTransport{check: checkKeySet}
	keys := keySet{remote: oidc.NewRemoteKeySet(oidc.ClientContext(ctx, client(transport)), document.KeysURL), transport: transport}
	return oidc.NewVerifier(cfg.Issuer, keys, &oidc.Config{ClientID: cfg.Audience, SupportedSigningAlgs: algorithms}), nil
}

// fetchErrorKey is the context key of an *error in which keySet reports a failed fetch. The error must bypass the
// verifier, because the verifier converts errors to strings.
type fetchErrorKey struct{}

// verify checks a token. The error is errNoKeys if the token's key is unknown and the issuer's keys could not be
// fetched.
func verify(ctx context.Context, verifier *oidc.IDTokenVerifier, jwt string) (*oidc.IDToken, error) {
	var fetchErr error
	id, err := verifier.Verify(context.WithValue(ctx, fetchErrorKey{}, &fetchErr), jwt)
	if fetchErr != nil {
		return nil, fmt.Errorf("%w: %w", errNoKeys, fetchErr)
	}
	return id, err
}

// keySet distinguishes a failure to fetch the keys from an invalid signature.
type keySet struct {
	remote    *oidc.RemoteKeySet
	transport *issuerTransport
}

// maxSignatureAttempts limits how often one signature is checked while the result comes from an earlier fetch.
const maxSignatureAttempts = 3

// VerifySignature implements oidc.KeySet. The library lets a caller share a fetch that was sent before the call, and
// that fetch may predate the token's key. A signature is therefore invalid only if a later fetch confirms it.
func (k keySet) VerifySignature(ctx context.Context, jwt string) ([]byte, error) {
	sent := k.transport.sent.Load()
	for attempt := 1; ; attempt++ {
		payload, err := k.remote.VerifySignature(ctx, jwt)
		fetchErr := errors.Unwrap(err) // only a fetch error wraps another error
		if err != nil && fetchErr == nil && k.transport.sent.Load() == sent && attempt < maxSignatureAttempts {
			if fetchErr = pause.For(ctx, issuerRequestDelay); fetchErr == nil {
				continue
			}
		}
		if reported, ok := ctx.Value(fetchErrorKey{}).(*error); ok {
			*reported = fetchErr
		}
		return payload, err
	}
}

// issuerTransport is the http.RoundTripper for requests to the issuer. It delays each request, limits the response
// size, and validates the body of every successful response.
type issuerTransport struct {
	// check validates a response body. If it is nil, any body is accepted.
	check func(body []byte) error
	// sent counts the requests.
	sent atomic.Uint64
}

// RoundTrip implements http.RoundTripper.
func (t *issuerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := pause.For(r.Context(), issuerRequestDelay); err != nil {
		return nil, err
	}
	t.sent.Add(1)
	res, err := http.DefaultTransport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(io.LimitReader(res.Body, maxIssuerBytes+1))
	_ = res.Body.Close() // ReadAll has already reported any failure
	switch {
	case err != nil:
	case len(body) > maxIssuerBytes:
		err = fmt.Errorf("the response exceeds the limit of %d bytes", maxIssuerBytes)
	case t.check != nil && res.StatusCode == http.StatusOK:
		err = t.check(body)
	}
	if err != nil {
		return nil, err
	}
	res.Body = io.NopCloser(bytes.NewReader(body))
	return res, nil
}

// checkKeySet rejects a response without a public key. Otherwise the OIDC library would accept any JSON object as an
// empty key set, and discard the keys that it already has.
func checkKeySet(body []byte) error {
	var set struct {
		Keys []struct {
			Type string `json:"kty"`
		} `json:"keys"`
	}
	if err := json.Unmarshal(body, &set); err != nil {
		return fmt.Errorf("the response is not a JSON Web Key Set: %w", err)
	}
	for _, key := range set.Keys {
		if key.Type == "RSA" || key.Type == "EC" || key.Type == "OKP" {
			return nil
		}
	}
	return errors.New("the response has no public key")
}
