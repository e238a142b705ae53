package object

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"reflect"
	"regexp"
	"strings"
	"sync/atomic"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
)

// The environment variables that the Azure CLI also uses.
const (
	azureAccountVar    = "AZURE_STORAGE_ACCOUNT"
	azureConnectionVar = "AZURE_STORAGE_CONNECTION_STRING"
	azureKeyVar        = "AZURE_STORAGE_KEY"
	azureSASVar        = "AZURE_STORAGE_SAS_TOKEN"
)

var (
	azureAccountName   = regexp.MustCompile(`^[a-z0-9]{3,24}$`)
	azureContainerName = regexp.MustCompile(`^[a-z0-9](-?[a-z0-9])+$`)
)

// newClient returns a client with the first of these credentials that is configured: a connection string, an
// account key, a shared access signature, and the SDK's default chain of Microsoft Entra identities.
func (b *azureBucket) newClient(l location, o options) (*container.Client, error) {
	if n := len(l.bucket); n < 3 || n > 63 || !azureContainerName.MatchString(l.bucket) {
		return nil, l.invalid("container name must have 3 to 63 lower-case letters, digits and single hyphens; the account belongs in ?account=…")
	}
	env := func(name string) string { return strings.TrimSpace(os.Getenv(name)) } // a secret from a file often ends in a newline
	opts := &container.ClientOptions{ClientOptions: azureOptions(newHTTPClient(o, verifyAzure), azureVersion{})}
	if s := env(azureConnectionVar); s != "" {
		if len(l.params) > 0 { // otherwise, the URL could name one account while the records go to another
			return nil, l.invalid("%s already names the account; unset it, or remove account and endpoint from the URL", azureConnectionVar)
		}
		client, err := container.NewClientFromConnectionString(s, l.bucket, opts)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", azureConnectionVar, err)
		}
		return client, nil
	}

	account := cmp.Or(l.params["account"], env(azureAccountVar))
	if account == "" {
		return nil, l.invalid("no storage account: add ?account=… or set %s", azureAccountVar)
	}
	if !azureAccountName.MatchString(account) {
		return nil, l.invalid("storage account name must have 3 to 24 lower-case letters and digits")
	}
	containerURL := strings.TrimSuffix(cmp.Or(l.params["endpoint"], "https://"+account+".blob.core.windows.net"), "/") + "/" + l.bucket
	switch key, sas := env(azureKeyVar), env(azureSASVar); {
	case key != "":
		sharedKey, err := container.NewSharedKeyCredential(account, key)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", azureKeyVar, err)
		}
		return container.NewClientWithSharedKeyCredential(containerURL, sharedKey, opts)
	case sas != "":
		return container.NewClientWithNoCredential(containerURL+"?"+strings.TrimPrefix(sas, "?"), opts)
	case isPlaintext(containerURL):
		return nil, l.invalid("no credentials: an http:// endpoint requires %s or %s", azureKeyVar, azureSASVar)
	}
	tokens, err := newAzureTokens(o)
	if err != nil {
		return nil, &credentialsError{err: err}
	}
	b.tokens = tokens
	return container.NewClient(containerURL, tokens, opts)
}

func azureOptions(client *http.Client, step policy.Policy) azcore.ClientOptions {
	return azcore.ClientOptions{Transport: client, Retry: policy.RetryOptions{MaxRetries: -1}, PerCallPolicies: []policy.Policy{step}}
}

// azureVersion is a step of the SDK's pipeline that fixes the version of the Blob service. The SDK's default rises with
// its releases, and a server that does not know it yet, such as Azurite, rejects every request.
type azureVersion struct{}

// Do implements policy.Policy.
func (azureVersion) Do(req *policy.Request) (*http.Response, error) {
	req.Raw().Header["x-ms-version"] = []string{"2026-06-06"} // The SDK uses this key, not the canonical one.
	return req.Next()
}

// azureTokenWatch passes every response to noteTokenResponse. It cannot be a part of the transport, because on Service
// Fabric, the library accepts only a plain one, in which it pins the certificate of the token service.
type azureTokenWatch struct{}

// Do implements policy.Policy.
func (azureTokenWatch) Do(req *policy.Request) (*http.Response, error) {
	res, err := req.Next()
	noteTokenResponse(req.Raw().Context(), res)
	return res, err
}

// azureTokens provides the tokens of a Microsoft Entra identity.
type azureTokens struct {
	tokenSource[azcore.AccessToken]
	// request holds the latest options, which change if the service names another scope in a challenge.
	request atomic.Pointer[policy.TokenRequestOptions]
}

// GetToken implements azcore.TokenCredential.
func (a *azureTokens) GetToken(ctx context.Context, opts policy.TokenRequestOptions) (azcore.AccessToken, error) {
	if previous := a.request.Swap(&opts); previous != nil && !reflect.DeepEqual(*previous, opts) {
		a.discard()
	}
	return a.get(ctx)
}

func newAzureTokens(o options) (*azureTokens, error) {
	core := azureOptions(newTokenClient(o, newTransport(o)), azureTokenWatch{})
	a, certificate := new(azureTokens), os.Getenv("AZURE_CLIENT_CERTIFICATE_PATH")
	a.files = watchCredentialFiles(certificate, os.Getenv("AZURE_FEDERATED_TOKEN_FILE"))
	loaded, _ := a.files.digest()
	chainOptions := &azidentity.DefaultAzureCredentialOptions{ClientOptions: core}
	chain, err := azidentity.NewDefaultAzureCredential(chainOptions)
	if err != nil {
		return nil, err
	}
	// A chain reads the certificate once, and the federated token every ten minutes. It skips a malformed certificate,
	// which would make the node switch to another identity.
	reload := func() {
		sum, complete := a.files.digest()
		if sum == loaded || !complete {
			return
		}
		if _, err := azidentity.NewEnvironmentCredential(nil); err != nil && certificate != "" {
			return
		}
		if next, err := azidentity.NewDefaultAzureCredential(chainOptions); err == nil {
			chain, loaded = next, sum
		}
	}
	a.timeout, a.hint = o.tokenTimeout, "assign an identity, or set "+azureKeyVar+", "+azureSASVar+" or "+azureConnectionVar
	a.fetch = func(ctx context.Context) (token[azcore.AccessToken], error) {
		reload()
		t, err := chain.GetToken(ctx, *a.request.Load())
		if _, hasIdentity := errors.AsType[*azidentity.AuthenticationFailedError](err); err != nil && !hasIdentity && tokenOutage(ctx).Load() {
			// The chain skips the managed identity if the metadata service takes more than a second to respond.
			t, err = managedIdentityToken(ctx, core, *a.request.Load())
		}
		return token[azcore.AccessToken]{value: t, expires: t.ExpiresOn}, err
	}
	return a, nil
}

func managedIdentityToken(ctx context.Context, core azcore.ClientOptions, request policy.TokenRequestOptions) (azcore.AccessToken, error) {
	opts := &azidentity.ManagedIdentityCredentialOptions{ClientOptions: core}
	if id := os.Getenv("AZURE_CLIENT_ID"); id != "" {
		opts.ID = azidentity.ClientID(id)
	}
	identity, err := azidentity.NewManagedIdentityCredential(opts)
	if err != nil {
		return azcore.AccessToken{}, err
	}
	return identity.GetToken(ctx, request)
}
