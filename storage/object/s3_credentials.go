package object

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// newAWSTokens returns a source that is backed by the SDK's credential chain.
func newAWSTokens(chain aws.CredentialsProvider, o options) *tokenSource[aws.Credentials] {
	fetch := func(ctx context.Context) (t token[aws.Credentials], err error) {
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
	return &tokenSource[aws.Credentials]{fetch: fetch, timeout: o.tokenTimeout, hint: "attach a role, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"}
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
