package object

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// s3Bucket implements Bucket with S3. The SDK's retries are disabled, because WithRetry performs and counts them.
type s3Bucket struct {
	client *s3.Client
	bucket string
	log    *slog.Logger
	// If sse is empty, the bucket's default encryption applies.
	sse        types.ServerSideEncryption
	kmsKey     *string
	sseWarning sync.Once
}

var _ Bucket = (*s3Bucket)(nil)

const (
	// sseS3 and sseKMS are the valid values of the sse parameter.
	sseS3, sseKMS = "AES256", "aws:kms"
	// s3PingTimeout is how long an HTTP/2 connection may be idle before it is pinged, and also the timeout of the ping.
	// Without pings, a connection that a router has dropped would be reused indefinitely.
	s3PingTimeout = 15 * time.Second
)

func s3HTTPClient(pingTimeout time.Duration) *awshttp.BuildableClient {
	return awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) {
		t.MaxIdleConns, t.MaxIdleConnsPerHost = idleConns, idleConns
		t.ResponseHeaderTimeout = 0 // WithRetry aborts idle attempts
		t.HTTP2 = &http.HTTP2Config{SendPingTimeout: pingTimeout, PingTimeout: pingTimeout}
	}).WithDialerOptions(func(d *net.Dialer) { d.Timeout = connectTimeout })
}

// checkS3Params validates the parameters that only S3 has, and returns the value of path_style.
func checkS3Params(l location) (pathStyle bool, err error) {
	if v, ok := l.params["path_style"]; ok {
		if pathStyle, err = strconv.ParseBool(v); err != nil {
			return false, l.invalidParam("path_style", "true or false")
		}
	}
	if v, ok := l.params["sse"]; ok && v != sseS3 && v != sseKMS {
		return false, l.invalidParam("sse", sseS3+" or "+sseKMS)
	}
	if v, ok := l.params["kms_key"]; ok {
		if v == "" || strings.ContainsFunc(v, func(r rune) bool { return r <= ' ' || r > '~' }) {
			return false, l.invalidParam("kms_key", "the id, alias or ARN of a key")
		}
		if l.params["sse"] != sseKMS {
			return false, l.invalid("kms_key requires sse=%s", sseKMS)
		}
	}
	return pathStyle, nil
}

// openS3 creates a client but does not connect. Credentials come from the SDK's default chain, for which the SDK's
// retries stay enabled.
func openS3(ctx context.Context, l location, o options) (Bucket, error) {
	pathStyle, err := checkS3Params(l)
	if err != nil {
		return nil, err
	}
	log := o.log.With("logger", "aws")
	opts := []func(*config.LoadOptions) error{config.WithHTTPClient(s3HTTPClient(o.pingTimeout)), config.WithLogger(sdkLogger(log))}
	if region := l.params["region"]; region != "" {
		opts = append(opts, config.WithRegion(region))
	}
	cfg, err := config.LoadDefaultConfig(ctx, opts...)
	if err != nil {
		return nil, l.invalid("%w", err)
	}
	if cfg.Region == "" {
		return nil, l.invalid("no region: add ?region=… or set AWS_REGION")
	}
	cfg.Credentials = s3Credentials{cfg.Credentials}
	b := &s3Bucket{bucket: l.bucket, log: log, sse: types.ServerSideEncryption(l.params["sse"])}
	if key := l.params["kms_key"]; key != "" {
		b.kmsKey = &key
	}
	b.client = s3.NewFromConfig(cfg, func(o *s3.Options) {
		o.Retryer = aws.NopRetryer{}
		o.UsePathStyle = pathStyle
		o.DisableLogOutputChecksumValidationSkipped = true // ranged responses have no checksum, and segments have their own
		if endpoint := l.params["endpoint"]; endpoint != "" {
			o.BaseEndpoint = &endpoint
		}
	})
	warnIfPlaintext(log, aws.ToString(b.client.Options().BaseEndpoint)) // the endpoint may also come from the environment
	return b, nil
}

// Put implements Bucket. It uses a conditional write (If-None-Match) and the SDK's default checksum.
func (b *s3Bucket) Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error {
	if err := checkName(name); err != nil {
		return err
	}
	if _, err := body.Seek(0, io.SeekStart); err != nil {
		return err
	}
	out, err := b.client.PutObject(ctx, &s3.PutObjectInput{
		Bucket: &b.bucket, Key: &name, Body: body, ContentLength: &sizeBytes, IfNoneMatch: aws.String("*"),
		ServerSideEncryption: b.sse, SSEKMSKeyId: b.kmsKey,
	})
	if err == nil && b.sse != "" && out.ServerSideEncryption != b.sse {
		// Only warn. The object is already stored, and an error would cause its records to be uploaded over and over.
		b.sseWarning.Do(func() {
			b.log.Warn("object store does not confirm sse; objects may be stored without encryption", "sse", b.sse, "answer", out.ServerSideEncryption)
		})
	}
	return b.wrapError(name, err)
}

// Get implements Bucket.
func (b *s3Bucket) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	if length == 0 {
		return io.NopCloser(http.NoBody), nil
	}
	in := &s3.GetObjectInput{Bucket: &b.bucket, Key: &name}
	if r := rangeHeader(offset, length); r != "" {
		in.Range = &r
	}
	out, err := b.client.GetObject(ctx, in)
	if statusOf(err) == http.StatusRequestedRangeNotSatisfiable {
		return io.NopCloser(http.NoBody), nil
	}
	if err != nil {
		return nil, b.wrapError(name, err)
	}
	return out.Body, nil
}

// Head implements Bucket.
func (b *s3Bucket) Head(ctx context.Context, name string) (Attributes, error) {
	if err := checkName(name); err != nil {
		return Attributes{}, err
	}
	out, err := b.client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &b.bucket, Key: &name})
	if statusOf(err) == http.StatusNotFound {
		return Attributes{}, b.headNotFoundError(ctx, name, err)
	}
	if err != nil {
		return Attributes{}, b.wrapError(name, err)
	}
	return Attributes{Name: name, SizeBytes: aws.ToInt64(out.ContentLength), ModTime: aws.ToTime(out.LastModified)}, nil
}

// headNotFoundError returns the error for a HEAD request that got a 404. The response has no body, so another request
// is needed to tell a missing object from a missing bucket.
func (b *s3Bucket) headNotFoundError(ctx context.Context, name string, err error) error {
	_, bucketErr := b.client.HeadBucket(ctx, &s3.HeadBucketInput{Bucket: &b.bucket})
	if statusOf(bucketErr) == http.StatusNotFound {
		return noBucketError(b.bucket)
	}
	if wrapped := b.wrapError(name, bucketErr); ctx.Err() != nil || MayRetry(wrapped) {
		return wrapped
	}
	return b.wrapError(name, err)
}

// List implements Bucket.
func (b *s3Bucket) List(ctx context.Context, prefix, token string) (page []Attributes, next string, err error) {
	in := &s3.ListObjectsV2Input{Bucket: &b.bucket, Prefix: &prefix}
	if token != "" {
		in.ContinuationToken = &token
	}
	out, err := b.client.ListObjectsV2(ctx, in)
	if err != nil {
		return nil, "", b.wrapError(prefix, err)
	}
	if !aws.ToBool(out.IsTruncated) {
		out.NextContinuationToken = nil
	} else if aws.ToString(out.NextContinuationToken) == "" {
		return nil, "", fmt.Errorf("bucket %s: truncated listing has no continuation token; the object store does not support ListObjectsV2", b.bucket)
	}
	for _, o := range out.Contents {
		page = append(page, Attributes{Name: aws.ToString(o.Key), SizeBytes: aws.ToInt64(o.Size), ModTime: aws.ToTime(o.LastModified)})
	}
	return page, aws.ToString(out.NextContinuationToken), nil
}

// Delete implements Bucket.
func (b *s3Bucket) Delete(ctx context.Context, name string) error {
	if err := checkName(name); err != nil {
		return err
	}
	_, err := b.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b.bucket, Key: &name})
	if err = b.wrapError(name, err); errors.Is(err, ErrNotFound) {
		return nil
	}
	return err
}
