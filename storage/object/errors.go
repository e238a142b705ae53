package object

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
)

// credentialsError is the error of a credentials provider. It has its own type so that a response from a token service
// is not mistaken for a response from the object store.
type credentialsError struct {
	err error
	// transient is set for an outage; see tokenSource.
	transient bool
	hint      string
}

func (e *credentialsError) Error() string {
	const maxCause = 1500 // the libraries quote whole web pages
	return strings.TrimSuffix(fmt.Sprintf("no credentials: %.*s; %s", maxCause, oneLine(e.err.Error()), e.hint), "; ")
}

func (e *credentialsError) Unwrap() error { return e.err }

// rejectedError is ErrDenied for a request that the store rejected for a reason other than access.
type rejectedError struct{}

func (rejectedError) Error() string { return "object store rejected the request" }
func (rejectedError) Unwrap() error { return ErrDenied }

// responseError is an error response from the object store. It replaces the libraries' errors, whose messages
// span several lines and can quote a request's signature.
type responseError struct {
	status        int
	code, message string
}

func (e *responseError) Error() string {
	const maxMessage = 400 // a proxy may respond with a whole web page
	return oneLine(fmt.Sprintf("status %d %s %.*s", e.status, e.code, maxMessage, e.message))
}

func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }

// statusOf returns the HTTP status of the object store's response in err, or 0 if there is none.
func statusOf(err error) int {
	if _, ok := errors.AsType[*credentialsError](err); ok {
		return 0
	}
	if re, ok := errors.AsType[*awshttp.ResponseError](err); ok {
		return re.HTTPStatusCode()
	}
	if re, ok := errors.AsType[*responseError](err); ok {
		return re.status
	}
	return 0
}

// classOfStatus returns the Bucket error for a response whose error code needs no special treatment.
func classOfStatus(status int) error {
	switch {
	case status == http.StatusTooManyRequests, status == http.StatusServiceUnavailable:
		return ErrThrottled
	case status == http.StatusRequestTimeout, status >= http.StatusInternalServerError && status != http.StatusNotImplemented:
		return ErrUnavailable
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return ErrDenied
	default:
		return rejectedError{}
	}
}

func objectError(bucket, name string, class, err error) error {
	return fmt.Errorf("object %s in bucket %s: %w: %w", name, bucket, class, err)
}

func noBucketError(bucket string) error {
	return fmt.Errorf("bucket %s: %w: the bucket does not exist; create it or correct the URL", bucket, ErrDenied)
}

// unreachedError wraps the error of a request that lacked credentials or got a foreign response. It returns nil for
// other errors.
func unreachedError(bucket, name string, err error) error {
	if creds, ok := errors.AsType[*credentialsError](err); ok {
		if creds.transient {
			return fmt.Errorf("bucket %s: %w: %w", bucket, ErrUnavailable, creds)
		}
		// The cause is not wrapped, because the timeout of a probe for a metadata service would make it look transient.
		return fmt.Errorf("bucket %s: %w: %s", bucket, ErrDenied, creds.Error())
	}
	if foreign, ok := errors.AsType[*foreignError](err); ok {
		return objectError(bucket, name, foreign.class(), foreign)
	}
	return nil
}

// noResponseError wraps the error of a request that got no response from Google Cloud Storage or Azure.
func noResponseError(ctx context.Context, bucket, name string, err error) error {
	if unreached := unreachedError(bucket, name, err); unreached != nil {
		return unreached
	}
	if ctx.Err() != nil {
		return fmt.Errorf("object %s in bucket %s: %w", name, bucket, ctx.Err())
	}
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err // the URL may contain a shared access signature
	}
	return objectError(bucket, name, ErrUnavailable, err)
}
