package object

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/bloberror"
)

// verifyAzure returns an error unless a response is that of Azure Blob Storage.
func verifyAzure(req *http.Request, res *http.Response) error {
	branded := hasHeader(res, "X-Ms-")
	switch {
	case !isSuccess(res.StatusCode):
		_, code := peekXML(res)
		return unless(res.StatusCode >= http.StatusBadRequest && !isHTML(res) && (code != "" || res.Header.Get("X-Ms-Error-Code") != ""), errNoErrorCode)
	case req.Method == http.MethodPut:
		return unless(res.StatusCode == http.StatusCreated && branded, errUnconfirmed)
	case req.Method == http.MethodDelete:
		return unless(res.StatusCode == http.StatusAccepted && branded, errUnconfirmed)
	case req.Method == http.MethodHead:
		return unless(res.StatusCode == http.StatusOK && hasHeader(res, "X-Ms-Blob-Type") && !isHTML(res), errNotObject)
	case req.URL.Query().Get("comp") == "list":
		root, _ := peekXML(res)
		return unless(root == "EnumerationResults", errNotListing)
	}
	wanted := ""
	for name, values := range req.Header { // The SDK does not use canonical names.
		if strings.EqualFold(name, "X-Ms-Range") || strings.EqualFold(name, "Range") {
			wanted = values[0]
		}
	}
	return verifyDownload(res, wanted, branded)
}

// wrapError wraps an SDK error in the matching Bucket error, with a single-line message. The error code decides,
// because a status is ambiguous: 409 and 412 also report leases and immutability policies, and a 404 without the code
// BlobNotFound is no proof that an object is missing. The code is in a header, so HEAD responses have it too.
func (b *azureBucket) wrapError(ctx context.Context, name string, err error) error {
	if err == nil {
		return nil
	}
	api, ok := errors.AsType[*azcore.ResponseError](err)
	if !ok {
		return noResponseError(ctx, b.bucket, name, err)
	}
	class := classOfStatus(api.StatusCode)
	switch bloberror.Code(api.ErrorCode) {
	case bloberror.ContainerNotFound:
		return noBucketError(b.bucket)
	case bloberror.BlobNotFound:
		class = ErrNotFound
	case bloberror.BlobAlreadyExists, bloberror.ConditionNotMet:
		class = ErrExists
	case bloberror.OperationTimedOut: // besides ServerBusy, the response of a partition that is at its limit
		class = ErrThrottled
	case bloberror.CRC64Mismatch: // corrupted in transit
		class = ErrUnavailable
	default:
	}
	if b.tokens != nil && (api.StatusCode == http.StatusUnauthorized || bloberror.Code(api.ErrorCode) == bloberror.AuthenticationFailed) {
		b.tokens.discard() // it has expired or was revoked
		class = ErrUnavailable
	}
	if b.tokens != nil && api.StatusCode == http.StatusForbidden && b.tokens.discardIfReplaced() {
		class = ErrUnavailable
	}
	// The status line carries the message. The body repeats it, and may add the request's signature.
	_, message, _ := strings.Cut(api.RawResponse.Status, " ")
	return objectError(b.bucket, name, class, &responseError{status: api.StatusCode, code: api.ErrorCode, message: message})
}
