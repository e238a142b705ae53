package object

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"

	"google.golang.org/api/googleapi"
)

// wrapObjectError is wrapError for a request that addresses an existing object. The service reports a missing object
// and a missing bucket with the same status and reason, so a listing has to tell them apart. Unlike a request for the
// bucket itself, a listing needs no additional permission.
func (b *gcsBucket) wrapObjectError(ctx context.Context, name string, err error) error {
	if api, ok := errors.AsType[*googleapi.Error](err); !ok || api.Code != http.StatusNotFound {
		return b.wrapError(ctx, name, err)
	}
	if _, err := b.objects.List(b.bucket).Prefix(name).MaxResults(1).Fields("kind").Context(ctx).Do(); err != nil {
		return b.wrapError(ctx, name, err)
	}
	return objectError(b.bucket, name, ErrNotFound, &responseError{status: http.StatusNotFound})
}

// wrapError wraps a library error in the matching Bucket error, with a single-line message.
func (b *gcsBucket) wrapError(ctx context.Context, name string, err error) error {
	if err == nil {
		return nil
	}
	api, ok := errors.AsType[*googleapi.Error](err)
	if !ok {
		return noResponseError(ctx, b.bucket, name, err, "set GOOGLE_APPLICATION_CREDENTIALS or attach a service account")
	}
	res := &responseError{status: api.Code, message: cmp.Or(api.Message, api.Body)}
	if len(api.Errors) > 0 {
		res.code = api.Errors[0].Reason
	}
	class := classOfStatus(res.status)
	switch {
	case res.status == http.StatusNotFound:
		return noBucketError(b.bucket)
	case res.status == http.StatusPreconditionFailed && res.code != "orgPolicyConstraintFailed":
		class = ErrExists
	case res.code == "rateLimitExceeded", res.code == "userRateLimitExceeded": // these can have the status 403
		class = ErrThrottled
	case res.status == http.StatusConflict: // a concurrent change of the same object
		class = ErrUnavailable
	case res.status == http.StatusBadRequest && strings.Contains(res.message, "CRC32C"): // corrupted in transit
		class = ErrUnavailable
	}
	return objectError(b.bucket, name, class, res)
}
