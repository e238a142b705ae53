package object

import (
	"context"
	"errors"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/bloberror"
)

// wrapError wraps an SDK error in the matching Bucket error, with a single-line message. The error code decides,
// because a status is ambiguous: 409 and 412 also report leases and immutability policies, and a 404 without the code
// BlobNotFound is no proof that an object is missing. The code is in a header, so HEAD responses have it too.
func (b *azureBucket) wrapError(ctx context.Context, name string, err error) error {
	if err == nil {
		return nil
	}
	api, ok := errors.AsType[*azcore.ResponseError](err)
	if !ok {
		return noResponseError(ctx, b.bucket, name, err, "assign an identity, or set "+azureKeyVar+", "+azureSASVar+" or "+azureConnectionVar)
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
	// The status line carries the message. The body repeats it, and may add the request's signature.
	_, message, _ := strings.Cut(api.RawResponse.Status, " ")
	return objectError(b.bucket, name, class, &responseError{status: api.StatusCode, code: api.ErrorCode, message: message})
}
