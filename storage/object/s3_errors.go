package object

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/smithy-go"
)

// credentials wraps the errors of a credentials provider, so that a response from STS or the instance metadata service
// is not mistaken for a response from S3.
type credentials struct{ aws.CredentialsProvider }

// Retrieve implements aws.CredentialsProvider.
func (c credentials) Retrieve(ctx context.Context) (aws.Credentials, error) {
	v, err := c.CredentialsProvider.Retrieve(ctx)
	if err != nil {
		return v, &credentialsError{err}
	}
	return v, nil
}

type credentialsError struct{ err error }

func (e *credentialsError) Error() string { return "no credentials: " + e.err.Error() }
func (e *credentialsError) Unwrap() error { return e.err }

// statusOf returns the HTTP status of the S3 response in err, or 0 if there is none.
func statusOf(err error) int {
	if _, ok := errors.AsType[*credentialsError](err); ok {
		return 0
	}
	if re, ok := errors.AsType[*awshttp.ResponseError](err); ok {
		return re.HTTPStatusCode()
	}
	return 0
}

// isTransient reports whether the SDK considers err retryable. Examples are throttling, broken connections and clock
// skew that the SDK has corrected. A credential request whose retries the SDK has exhausted also counts.
func isTransient(err error) bool {
	_, exhausted := errors.AsType[*retry.MaxAttemptsError](err)
	return exhausted || retry.IsErrorRetryables(retry.DefaultRetryables).IsErrorRetryable(err) == aws.TrueTernary
}

// isThrottle reports whether S3 asked for fewer requests. The status counts as well as the error code, because the
// response to a HEAD request has no body.
func isThrottle(err error) bool {
	status := statusOf(err)
	return status == http.StatusServiceUnavailable || status == http.StatusTooManyRequests ||
		retry.IsErrorThrottles(retry.DefaultThrottles).IsErrorThrottle(err) == aws.TrueTernary
}

// wrapError wraps an SDK error in the matching Bucket error, with a single-line message.
func (b *s3Bucket) wrapError(name string, err error) error {
	if err == nil {
		return nil
	}
	code, text := "", "no response"
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		code, text = api.ErrorCode(), api.ErrorCode()+": "+api.ErrorMessage()
	}
	creds, noCredentials := errors.AsType[*credentialsError](err)
	var class error
	switch status := statusOf(err); {
	case code == "NoSuchBucket":
		return b.noBucketError()
	case status == http.StatusPreconditionFailed:
		class = ErrExists
	case status == http.StatusNotFound:
		class = ErrNotFound
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("object %s in bucket %s: %w", name, b.bucket, err)
	case !noCredentials && isThrottle(err):
		class = ErrThrottled
	case isTransient(err):
		class = ErrUnavailable
	case noCredentials:
		return fmt.Errorf("bucket %s: %w: %w", b.bucket, ErrDenied, creds)
	case code == "NotImplemented", status == http.StatusNotImplemented:
		return fmt.Errorf("object %s in bucket %s: %w: %s: if the object store does not support trailing checksums, set AWS_REQUEST_CHECKSUM_CALCULATION=when_required",
			name, b.bucket, ErrDenied, text)
	case status == http.StatusForbidden, status == http.StatusUnauthorized, status == http.StatusMovedPermanently, status == http.StatusBadRequest,
		status == http.StatusMethodNotAllowed:
		return fmt.Errorf("object %s in bucket %s: %w: %s: check credentials, permissions and region", name, b.bucket, ErrDenied, text)
	default: // 409 for concurrent conditional creates, other 5xx statuses, or no connection
		class = ErrUnavailable
	}
	return fmt.Errorf("object %s in bucket %s: %w: %w", name, b.bucket, class, err)
}
