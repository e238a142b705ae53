package object

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"time"

	"cloud.google.com/go/auth"
	"cloud.google.com/go/auth/credentials"
	"cloud.google.com/go/compute/metadata"
	"google.golang.org/api/storage/v1"
)

// googleTokens provides Application Default Credentials.
type googleTokens struct{ tokenSource[*auth.Token] }

// Token implements auth.TokenProvider.
func (g *googleTokens) Token(ctx context.Context) (*auth.Token, error) { return g.get(ctx) }

// newGoogleTokens returns a source that looks for credentials at each renewal and not in Open, because a node must be
// able to start during an outage.
func newGoogleTokens(o options) *googleTokens {
	direct := newTransport(o)
	direct.Proxy = nil // the metadata server is link-local
	client, metadataClient := newTokenClient(o, newTransport(o)), newTokenClient(o, direct)
	client.Transport, metadataClient.Transport = gcsTokenWatch{client.Transport}, gcsTokenWatch{metadataClient.Transport}
	path := googleCredentialsPath()
	// A file that is briefly missing must not make the node switch to the service account of its machine.
	usesFile := os.Getenv("GOOGLE_APPLICATION_CREDENTIALS") != ""
	fetch := func(ctx context.Context) (t token[*auth.Token], err error) {
		if _, err := os.ReadFile(path); err == nil {
			usesFile = true
		}
		if usesFile {
			t.value, err = googleFileToken(ctx, client, path)
		} else {
			t.value, err = googleMetadataToken(ctx, metadataClient)
		}
		if err != nil {
			return t, err
		}
		t.expires = t.value.Expiry
		return t, unless(t.value.Value != "", errNoToken)
	}
	return &googleTokens{tokenSource[*auth.Token]{
		fetch: fetch, files: watchCredentialFiles(path), timeout: o.tokenTimeout,
		hint: "set GOOGLE_APPLICATION_CREDENTIALS or attach a service account",
	}}
}

// googleCredentialsPath returns the file that the environment names, or else the one in which gcloud stores a login.
func googleCredentialsPath() string {
	if path := os.Getenv("GOOGLE_APPLICATION_CREDENTIALS"); path != "" {
		return path
	}
	home := os.Getenv("HOME")
	if u, err := user.Current(); home == "" && err == nil {
		home = u.HomeDir
	}
	dir := filepath.Join(home, ".config")
	if runtime.GOOS == "windows" {
		dir = os.Getenv("APPDATA")
	}
	return filepath.Join(dir, "gcloud", "application_default_credentials.json")
}

func googleFileToken(ctx context.Context, client *http.Client, path string) (*auth.Token, error) {
	if _, err := os.Stat(path); err != nil { // DetectDefault would fall back to the metadata server.
		return nil, err
	}
	found, err := credentials.DetectDefault(&credentials.DetectOptions{
		Scopes: []string{storage.DevstorageReadWriteScope}, Client: client,
		Logger: slog.New(slog.DiscardHandler), // the library's debug messages contain tokens
	})
	if err != nil {
		return nil, err
	}
	return found.Token(ctx)
}

// googleMetadataToken requests the token of the attached service account. DetectDefault would probe for the metadata
// server only once per process, and a pod can start before GKE's metadata server responds.
func googleMetadataToken(ctx context.Context, client *http.Client) (*auth.Token, error) {
	body, err := metadata.NewClient(client).GetWithContext(ctx, "instance/service-accounts/default/token?scopes="+url.QueryEscape(storage.DevstorageReadWriteScope))
	if err != nil {
		return nil, err
	}
	var res struct {
		AccessToken string `json:"access_token"`
		ExpiresIn   int64  `json:"expires_in"`
	}
	if json.Unmarshal([]byte(body), &res) != nil {
		return nil, errNoToken
	}
	return &auth.Token{Value: res.AccessToken, Expiry: time.Now().Add(time.Duration(res.ExpiresIn) * time.Second)}, nil
}

// gcsTokenWatch passes every response to noteTokenResponse.
type gcsTokenWatch struct{ base http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t gcsTokenWatch) RoundTrip(req *http.Request) (*http.Response, error) {
	res, err := t.base.RoundTrip(req)
	noteTokenResponse(req.Context(), res)
	return res, err
}
