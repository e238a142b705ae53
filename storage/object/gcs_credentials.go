package object

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"sync"

	"cloud.google.com/go/auth"
	"cloud.google.com/go/auth/credentials"
	"cloud.google.com/go/auth/httptransport"
	"cloud.google.com/go/compute/metadata"
	"google.golang.org/api/storage/v1"
)

// addGoogleCredentials makes client authenticate with Application Default Credentials.
func addGoogleCredentials(client *http.Client) error {
	return httptransport.AddAuthorizationMiddleware(client, auth.NewCredentials(&auth.CredentialsOptions{TokenProvider: new(googleTokens)}))
}

// googleTokens looks for credentials at the first request and not in Open, because the search can involve the network,
// and a node must be able to start during an outage. It repeats the search until it succeeds. The library probes for a
// metadata server only once per process, unless GCE_METADATA_HOST names one.
type googleTokens struct {
	mu    sync.Mutex
	found *auth.Credentials
}

// Token implements auth.TokenProvider. The library caches the token, and renews it in the background.
func (g *googleTokens) Token(ctx context.Context) (*auth.Token, error) {
	found, err := g.find()
	if err != nil {
		return nil, &credentialsError{err: err}
	}
	token, err := found.Token(ctx)
	if err != nil {
		return nil, &credentialsError{err: err, transient: isGoogleTokenOutage(err)}
	}
	return token, nil
}

func (g *googleTokens) find() (_ *auth.Credentials, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.found == nil {
		g.found, err = credentials.DetectDefault(&credentials.DetectOptions{
			Scopes: []string{storage.DevstorageReadWriteScope},
			Logger: slog.New(slog.DiscardHandler), // the library's debug messages contain tokens
		})
	}
	return g.found, err
}

// isGoogleTokenOutage reports whether the token service or the metadata server failed, rather than rejected a request.
func isGoogleTokenOutage(err error) bool {
	if e, ok := errors.AsType[*auth.Error](err); ok && e.Response != nil {
		return MayRetry(classOfStatus(e.Response.StatusCode))
	}
	if e, ok := errors.AsType[*metadata.Error](err); ok {
		return MayRetry(classOfStatus(e.Code))
	}
	_, noResponse := errors.AsType[*url.Error](err)
	return noResponse
}
