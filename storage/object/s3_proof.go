package object

import (
	"context"
	"crypto/md5"
	"encoding/hex"
	"io"
	"net/http"
	"regexp"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// s3ETag matches the ETag of an object that was uploaded in one or several parts.
var s3ETag = regexp.MustCompile(`^"?[[:xdigit:]]{32}(-\d+)?"?$`)

// verifyS3 returns an error unless a response is that of an S3 server. It leaves uploads to confirmPut.
func verifyS3(req *http.Request, res *http.Response) error {
	branded := hasHeader(res, "X-Amz-") || s3ETag.MatchString(res.Header.Get("ETag"))
	switch status, query := res.StatusCode, req.URL.Query(); {
	case req.Method == http.MethodHead: // Without a body, only a success and a server error are conclusive.
		return unless(branded && (status == http.StatusOK && isBinary(res) || status >= http.StatusInternalServerError), errNotObject)
	case !isSuccess(status):
		_, code := peekXML(res)
		if code == "NoSuchKey" && (req.Method == http.MethodPut || query.Has("list-type")) {
			return errUnconfirmed
		}
		needsNoCode := status == http.StatusPreconditionFailed || status == http.StatusRequestedRangeNotSatisfiable
		return unless(code != "" || needsNoCode && branded && !isHTML(res), errNoErrorCode)
	case req.Method == http.MethodPut:
		return nil
	case req.Method == http.MethodDelete:
		return unless(status == http.StatusNoContent && branded, errUnconfirmed)
	case query.Has("list-type"): // Compatible servers spell ListBucketResult in several ways.
		root, _ := peekXML(res)
		return unless(strings.HasPrefix(root, "ListBucket") || strings.HasPrefix(root, "ListObjects"), errNotListing)
	case query.Has("session"): // The SDK requests the credentials for a directory bucket.
		root, _ := peekXML(res)
		return unless(strings.HasPrefix(root, "CreateSession"), errUnconfirmed)
	default:
		return verifyDownload(res, req.Header.Get("Range"), branded)
	}
}

// confirmPut returns an error unless the server has stored an upload. An ETag alone proves nothing, because web pages
// have one too. The proofs are tried in the order of their cost: the server repeats the checksum, the ETag is the MD5
// digest of the body, or the object can be read.
func (b *s3Bucket) confirmPut(ctx context.Context, name string, up upload, checksum string, out *s3.PutObjectOutput) error {
	etag := aws.ToString(out.ETag)
	if etag != "" && aws.ToString(out.ChecksumCRC32) == checksum {
		return nil
	}
	if s3ETag.MatchString(etag) {
		digest := md5.New()
		_, err := io.Copy(digest, io.NewSectionReader(up, 0, up.Size()))
		if err == nil && strings.EqualFold(strings.Trim(etag, `"`), hex.EncodeToString(digest.Sum(nil))) {
			return nil
		}
	}
	if a, err := b.headByGet(ctx, name); err == nil && a.SizeBytes == up.Size() {
		return nil
	}
	cause := errUnconfirmed
	if res, ok := awsmiddleware.GetRawResponse(out.ResultMetadata).(*smithyhttp.Response); ok {
		cause = newForeignError(res.Response, cause)
	}
	return objectError(b.bucket, name, ErrUnavailable, cause)
}

// headByGet returns an object's attributes by reading its first byte. Unlike the response to a HEAD request, the
// response has a range or an error code that proves its origin.
func (b *s3Bucket) headByGet(ctx context.Context, name string) (Attributes, error) {
	out, err := b.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &b.bucket, Key: &name, Range: new(rangeHeader(0, 1))})
	if statusOf(err) == http.StatusRequestedRangeNotSatisfiable {
		return Attributes{Name: name}, nil
	}
	if err != nil {
		return Attributes{}, b.wrapError(name, err)
	}
	_, _ = io.Copy(io.Discard, out.Body) // lets the connection be reused
	_ = out.Body.Close()
	_, _, sizeBytes, ok := contentRange(aws.ToString(out.ContentRange))
	if !ok {
		sizeBytes = aws.ToInt64(out.ContentLength)
	}
	return Attributes{Name: name, SizeBytes: sizeBytes, ModTime: aws.ToTime(out.LastModified)}, nil
}
