package object

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"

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

// newAzureClient returns a client with the first of these credentials that is configured: a connection string, an
// account key, a shared access signature, and the SDK's default chain of Microsoft Entra identities.
func newAzureClient(l location, core azcore.ClientOptions) (*container.Client, error) {
	if n := len(l.bucket); n < 3 || n > 63 || !azureContainerName.MatchString(l.bucket) {
		return nil, l.invalid("container name must have 3 to 63 lower-case letters, digits and single hyphens; the account belongs in ?account=…")
	}
	env := func(name string) string { return strings.TrimSpace(os.Getenv(name)) } // a secret from a file often ends in a newline
	opts := &container.ClientOptions{ClientOptions: core}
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
	chain, err := azidentity.NewDefaultAzureCredential(&azidentity.DefaultAzureCredentialOptions{ClientOptions: core})
	if err != nil {
		return nil, &credentialsError{err: err}
	}
	return container.NewClient(containerURL, azureTokens{chain}, opts)
}

// azureTokens wraps the errors of a credential in credentialsError.
type azureTokens struct{ azcore.TokenCredential }

// GetToken implements azcore.TokenCredential.
func (t azureTokens) GetToken(ctx context.Context, opts policy.TokenRequestOptions) (azcore.AccessToken, error) {
	token, err := t.TokenCredential.GetToken(ctx, opts)
	if err != nil {
		return token, &credentialsError{err: err, transient: isAzureTokenOutage(err)}
	}
	return token, nil
}

// isAzureTokenOutage reports whether an identity is configured and its token service failed, rather than rejected a
// request. The instance metadata service responds with 404 or 410 while it is being updated.
func isAzureTokenOutage(err error) bool {
	failed, ok := errors.AsType[*azidentity.AuthenticationFailedError](err)
	if !ok {
		return false
	}
	res := failed.RawResponse
	return res == nil || res.StatusCode == http.StatusNotFound || res.StatusCode == http.StatusGone || MayRetry(classOfStatus(res.StatusCode))
}
