package object

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/smithy-go"
)

// s3ErrorCode returns the error code of the response in err, or "".
func s3ErrorCode(err error) string {
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		return api.ErrorCode()
	}
	return ""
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
	if unreached := unreachedError(b.bucket, name, err); unreached != nil {
		return unreached
	}
	code, text := "", "no response"
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		code, text = api.ErrorCode(), api.ErrorCode()+": "+api.ErrorMessage()
	}
	var class error
	switch status := statusOf(err); {
	case code == "NoSuchBucket":
		return noBucketError(b.bucket)
	case status == http.StatusPreconditionFailed:
		class = ErrExists
	case status == http.StatusNotFound && code == "NoSuchKey":
		class = ErrNotFound
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("object %s in bucket %s: %w", name, b.bucket, err)
	case isThrottle(err):
		class = ErrThrottled
	case isRejection(status) && b.tokens.discardIfReplaced(): // The response to a HEAD request does not say why.
		class = ErrUnavailable
	case code == "ExpiredToken", code == "TokenRefreshRequired":
		b.tokens.discard()
		class = ErrUnavailable
	case isTransient(err): // This includes an expired token, so it must follow the cases that discard one.
		class = ErrUnavailable
	case code == "BadDigest", code == "IncompleteBody", code == "XAmzContentChecksumMismatch", code == "XAmzContentSHA256Mismatch": // corrupted in transit
		class = ErrUnavailable
	case code == "NotImplemented", status == http.StatusNotImplemented:
		return fmt.Errorf("object %s in bucket %s: %w: %s: %s", name, b.bucket, ErrDenied, text, b.adviseNotImplemented(err, text))
	case status == http.StatusForbidden, status == http.StatusUnauthorized, status == http.StatusMovedPermanently,
		status == http.StatusMethodNotAllowed, code == "AuthorizationHeaderMalformed", code == "InvalidToken":
		if code == "InvalidAccessKeyId" || code == "InvalidToken" { // a server may forget temporary credentials
			b.tokens.discard()
		}
		return fmt.Errorf("object %s in bucket %s: %w: %s: check credentials, permissions and region", name, b.bucket, ErrDenied, text)
	case status == http.StatusBadRequest:
		return objectError(b.bucket, name, rejectedError{}, &responseError{status: status, message: text})
	default: // 409 for concurrent conditional creates, other 5xx statuses, or no connection
		class = ErrUnavailable
	}
	return objectError(b.bucket, name, class, err)
}

// adviseNotImplemented explains a request that the service does not implement. The text of the response does not always
// name the header that the service has rejected.
func (b *s3Bucket) adviseNotImplemented(err error, text string) string {
	const (
		conditional = "the object store must support conditional writes (If-None-Match), which no setting turns off"
		noChecksums = "set AWS_REQUEST_CHECKSUM_CALCULATION=when_required"
	)
	op, ok := errors.AsType[*smithy.OperationError](err)
	switch text = strings.ToLower(text); {
	case !ok || op.Operation() != "PutObject":
		return "the object store lacks a part of the S3 API that a node requires"
	case strings.Contains(text, "encryption"):
		return "check that the object store supports the parameter sse"
	case b.omitChecksum, strings.Contains(text, "if-none-match"), strings.Contains(text, "conditional"):
		return conditional
	case strings.Contains(text, "checksum"):
		return "if the object store does not support checksums, " + noChecksums
	default:
		return conditional + "; if it does, it may lack checksums: " + noChecksums
	}
}
