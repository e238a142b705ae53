package object

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	"google.golang.org/api/googleapi"
	"google.golang.org/api/storage/v1"
)

// verifyGCS returns an error unless a response is that of Google Cloud Storage.
func verifyGCS(req *http.Request, res *http.Response) error {
	branded := hasHeader(res, "X-Goog-") || hasHeader(res, "X-Guploader-")
	query := req.URL.Query()
	isDownload := query.Get("alt") == "media"
	if isDownload && isSuccess(res.StatusCode) {
		return verifyDownload(res, req.Header.Get("Range"), branded)
	}
	var doc struct {
		Kind, Name string
		Error      struct{ Code int }
	}
	_ = json.Unmarshal(peekBody(res), &doc) // doc stays empty unless the body is complete
	switch {
	case !isSuccess(res.StatusCode): // The errors of a download are plain text.
		return unless(res.StatusCode >= http.StatusBadRequest && (doc.Error.Code == res.StatusCode || isDownload && branded), errNoErrorCode)
	case req.Method == http.MethodDelete:
		return unless(res.StatusCode == http.StatusNoContent && branded, errUnconfirmed)
	case query.Has("prefix"):
		return unless(doc.Kind == "storage#objects", errNotListing)
	default:
		return unless(doc.Name != "", errNotObject)
	}
}

// confirmName returns an error unless a response describes the object name.
func (b *gcsBucket) confirmName(name string, o *storage.Object) error {
	if o.Name == name {
		return nil
	}
	return objectError(b.bucket, name, ErrUnavailable, &foreignError{status: o.HTTPStatusCode, contentType: o.Header.Get("Content-Type"), cause: errNotObject})
}

// wrapObjectError is wrapError for a request that addresses an existing object. The service reports a missing object
// and a missing bucket with the same status and reason, so a listing has to tell them apart. Unlike a request for the
// bucket itself, a listing needs no additional permission. It also exposes a 404 from a gateway.
func (b *gcsBucket) wrapObjectError(ctx context.Context, name string, err error) error {
	api, isOwn := errors.AsType[*googleapi.Error](err)
	if (!isOwn || api.Code != http.StatusNotFound) && foreignStatus(err) != http.StatusNotFound {
		return b.wrapError(ctx, name, err)
	}
	// A name sorts before all other names of which it is a prefix.
	listing, listErr := b.objects.List(b.bucket).Prefix(name).MaxResults(1).Fields("kind", "nextPageToken", "items(name)").Context(ctx).Do()
	switch {
	case listErr != nil:
		return b.wrapError(ctx, name, listErr)
	case len(listing.Items) == 0 && listing.NextPageToken != "" && !isOwn:
		return b.wrapError(ctx, name, err)
	case len(listing.Items) > 0 && listing.Items[0].Name == name:
		if isOwn {
			err = &foreignError{status: api.Code, contentType: api.Header.Get("Content-Type"), cause: errors.New("the object is listed")}
		}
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
		return noResponseError(ctx, b.bucket, name, err)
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
	case res.status == http.StatusUnauthorized && b.tokens != nil: // the token has expired or was revoked
		b.tokens.discard()
		class = ErrUnavailable
	case res.status == http.StatusForbidden && b.tokens != nil && b.tokens.discardIfReplaced():
		class = ErrUnavailable
	case res.status == http.StatusConflict: // a concurrent change of the same object
		class = ErrUnavailable
	case res.status == http.StatusBadRequest && strings.Contains(res.message, "CRC32C"): // corrupted in transit
		class = ErrUnavailable
	}
	return objectError(b.bucket, name, class, res)
}
