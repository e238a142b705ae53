package object

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"net/http"
	"os"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// awsChain holds the SDK's credential chain, which reads the shared files only when it is built. It is not safe for
// concurrent use.
type awsChain struct {
	options  []func(*config.LoadOptions) error
	files    *credentialFiles
	provider aws.CredentialsProvider
	// loaded is the digest of the files from before provider was built.
	loaded [sha256.Size]byte
}

// loadAWSChain also returns the SDK's configuration.
func loadAWSChain(ctx context.Context, opts []func(*config.LoadOptions) error) (*awsChain, aws.Config, error) {
	c := &awsChain{options: opts, files: watchCredentialFiles(
		cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), config.DefaultSharedCredentialsFilename()),
		cmp.Or(os.Getenv("AWS_CONFIG_FILE"), config.DefaultSharedConfigFilename()),
	)}
	c.loaded, _ = c.files.digest()
	cfg, err := config.LoadDefaultConfig(ctx, opts...)
	c.provider = cfg.Credentials
	return c, cfg, err
}

// current returns the chain for the present files. If they are malformed or have lost their credentials, as while they
// are being rewritten, it returns the previous chain. The node would otherwise switch to the role of its machine.
func (c *awsChain) current(ctx context.Context) aws.CredentialsProvider {
	if sum, _ := c.files.digest(); sum != c.loaded {
		cfg, err := config.LoadDefaultConfig(ctx, c.options...)
		if err == nil && (!usesMachineRole(cfg.Credentials) || usesMachineRole(c.provider)) {
			c.provider, c.loaded = cfg.Credentials, sum
		}
	}
	return c.provider
}

// usesMachineRole reports whether a chain has fallen back to the role of the instance or the container.
func usesMachineRole(chain aws.CredentialsProvider) bool {
	named, ok := chain.(aws.CredentialProviderSource)
	if !ok {
		return false
	}
	sources := named.ProviderSources()
	return len(sources) == 1 && (sources[0] == aws.CredentialSourceIMDS || sources[0] == aws.CredentialSourceHTTP)
}

// newAWSTokens returns a source that is backed by the SDK's credential chain.
func newAWSTokens(chains *awsChain, o options) *tokenSource[aws.Credentials] {
	fetch := func(ctx context.Context) (t token[aws.Credentials], err error) {
		chain := chains.current(ctx)
		// Each request has its own timeout. If this call returned earlier, the next one would join its requests.
		if t.value, err = chain.Retrieve(context.WithoutCancel(ctx)); err != nil {
			_, processFailed := errors.AsType[*processcreds.ProviderError](err)
			// STS reports these transient failures with the status 400.
			if code := s3ErrorCode(err); processFailed || isTransient(err) || code == "IDPCommunicationError" || code == "ExpiredTokenException" {
				tokenOutage(ctx).Store(true)
			}
			return t, err
		}
		if cache, ok := chain.(*aws.CredentialsCache); ok {
			cache.Invalidate() // Otherwise, an early renewal would get the same credentials.
		}
		if t.value.CanExpire {
			t.expires = t.value.Expires
		}
		// AWS extends the credentials of an instance while its metadata service is impaired.
		t.outlivesExpiry = t.value.Source == ec2rolecreds.ProviderName
		return t, unless(t.value.HasKeys(), errNoToken)
	}
	return &tokenSource[aws.Credentials]{
		fetch: fetch, files: chains.files, timeout: o.tokenTimeout, hint: "attach a role, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
	}
}

// watchAWSTokenRequests gives every request of the credential chain a timeout, because the SDK removes the caller's
// deadline and lets all later callers wait for the same request. It uses a middleware, because the provider for
// containers ignores the configured HTTP client.
func watchAWSTokenRequests(timeout time.Duration) config.LoadOptionsFunc {
	watch := func(ctx context.Context, in middleware.DeserializeInput, next middleware.DeserializeHandler) (middleware.DeserializeOutput, middleware.Metadata, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		out, metadata, err := next.HandleDeserialize(ctx, in)
		var res *http.Response
		if raw, ok := out.RawResponse.(*smithyhttp.Response); ok && raw != nil {
			res = raw.Response
		}
		noteTokenResponse(ctx, res)
		if err == nil && lacksAWSCredentials(out.Result) {
			err = errNoToken
		}
		return out, metadata, err
	}
	return config.WithAPIOptions([]func(*middleware.Stack) error{func(s *middleware.Stack) error {
		return s.Deserialize.Add(middleware.DeserializeMiddlewareFunc("WatchTokenRequest", watch), middleware.Before)
	}})
}

// lacksAWSCredentials reports whether a result of STS is empty. The SDK decodes some pages with the status 200 without
// an error, and then dereferences the missing credentials in a goroutine of its own.
func lacksAWSCredentials(result any) bool {
	switch r := result.(type) {
	case *sts.AssumeRoleOutput:
		return r.Credentials == nil
	case *sts.AssumeRoleWithWebIdentityOutput:
		return r.Credentials == nil
	default:
		return false
	}
}
