package object

import (
	"context"
	"encoding/base64"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"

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
	tokens *tokenSource[aws.Credentials]
	// omitChecksum is set for servers that reject checksums.
	omitChecksum bool
	// If sse is empty, the bucket's default encryption applies.
	sse    types.ServerSideEncryption
	kmsKey *string
	// sseConfirmed is set if the store confirmed sse for the latest object. Until then, Put first writes a probe below
	// prefix, which is the only part of the bucket that the credentials may cover.
	sseConfirmed atomic.Bool
	prefix       string
}

var _ Bucket = (*s3Bucket)(nil)

// sseS3 and sseKMS are the valid values of the sse parameter.
const sseS3, sseKMS = "AES256", "aws:kms"

func s3HTTPClient() *awshttp.BuildableClient {
	return awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) {
		t.MaxIdleConns, t.MaxIdleConnsPerHost = idleConns, idleConns
		t.ResponseHeaderTimeout = 0 // WithRetry aborts idle attempts
		useHTTP1(t)
	}).WithDialerOptions(func(d *net.Dialer) { d.Timeout = connectTimeout })
}

// checkS3Params validates the parameters that only S3 has, corrects the letter case of sse, and returns
// the value of path_style.
func checkS3Params(l location) (pathStyle bool, err error) {
	if v, ok := l.params["path_style"]; ok {
		if pathStyle, err = strconv.ParseBool(strings.ToLower(v)); err != nil {
			return false, l.invalidParam("path_style", "true or false")
		}
	}
	for _, sse := range []string{sseS3, sseKMS} {
		if strings.EqualFold(l.params["sse"], sse) {
			l.params["sse"] = sse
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
	opts := []func(*config.LoadOptions) error{
		config.WithHTTPClient(s3HTTPClient()), config.WithLogger(sdkLogger(log)), watchAWSTokenRequests(o.tokenTimeout),
		config.WithCredentialsCacheOptions(func(c *aws.CredentialsCacheOptions) { c.ExpiryWindow = 0 }), // tokenSource needs the true expiry
	}
	if region := l.params["region"]; region != "" {
		opts = append(opts, config.WithRegion(region))
	}
	chain, cfg, err := loadAWSChain(ctx, opts)
	if err != nil {
		return nil, l.invalid("%w", err)
	}
	if cfg.Region == "" {
		return nil, l.invalid("no region: add ?region=… or set AWS_REGION")
	}
	b := &s3Bucket{
		bucket: l.bucket, log: log, sse: types.ServerSideEncryption(l.params["sse"]), tokens: newAWSTokens(chain, o),
		omitChecksum: cfg.RequestChecksumCalculation == aws.RequestChecksumCalculationWhenRequired, prefix: l.prefix,
	}
	cfg.Credentials = aws.CredentialsProviderFunc(b.tokens.get)
	cfg.APIOptions = nil // they are meant for the credential chain
	if key := l.params["kms_key"]; key != "" {
		b.kmsKey = &key
	}
	dial := o.dial
	b.client = s3.NewFromConfig(cfg, func(o *s3.Options) {
		o.Retryer = aws.NopRetryer{}
		if client, ok := o.HTTPClient.(*awshttp.BuildableClient); ok { // The SDK may have replaced the dialer by now.
			o.HTTPClient = client.WithTransportOptions(func(t *http.Transport) { t.DialContext = dial })
		}
		o.HTTPClient = verifier{o.HTTPClient.Do, verifyS3}
		o.UsePathStyle = pathStyle
		o.DisableLogOutputChecksumValidationSkipped = true // ranged responses have no checksum, and segments have their own
		if endpoint := l.params["endpoint"]; endpoint != "" {
			o.BaseEndpoint = &endpoint
		}
	})
	warnIfPlaintext(log, aws.ToString(b.client.Options().BaseEndpoint)) // the endpoint may also come from the environment
	return b, nil
}

// NewS3InProcess returns an S3 client that passes unsigned requests to send instead of the network, with the path
// /bucket/NAME. Simulations use it to show the real client what a gateway would respond.
func NewS3InProcess(send func(*http.Request) (*http.Response, error)) Bucket {
	return &s3Bucket{bucket: "bucket", tokens: new(tokenSource[aws.Credentials]), client: s3.New(s3.Options{
		Region: "local", BaseEndpoint: new("http://store.invalid"), UsePathStyle: true, Retryer: aws.NopRetryer{}, HTTPClient: verifier{send, verifyS3},
	})}
}

// Put implements Bucket. It uses a conditional write (If-None-Match), and sends the checksum in a header. Over HTTPS,
// the SDK would send it in a trailer after a single aws-chunked chunk, and MinIO rejects chunks above 16 MiB.
func (b *s3Bucket) Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error {
	if err := checkName(name); err != nil {
		return err
	}
	if err := b.checkEncryption(ctx); err != nil {
		return err
	}
	encrypted, err := b.putObject(ctx, name, body, sizeBytes)
	if err == nil && !encrypted {
		// An error would only cause the records to be uploaded again. The next Put fails if the store stays like this.
		b.sseConfirmed.Store(false)
		b.log.Warn("object store did not confirm sse; the object may be stored without encryption", "sse", b.sse, "object", name)
	}
	return err
}

// putObject writes an object, and reports whether the store has confirmed the requested encryption, if any.
func (b *s3Bucket) putObject(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) (encrypted bool, err error) {
	crc := crc32.NewIEEE()
	up, err := newUpload(body, sizeBytes, crc)
	if err != nil {
		return false, err
	}
	defer func() { _ = up.Close() }()
	in := &s3.PutObjectInput{
		Bucket: &b.bucket, Key: &name, Body: up.SectionReader, ContentLength: &sizeBytes, IfNoneMatch: aws.String("*"),
		ServerSideEncryption: b.sse, SSEKMSKeyId: b.kmsKey,
	}
	checksum := base64.StdEncoding.EncodeToString(crc.Sum(nil))
	if !b.omitChecksum {
		in.ChecksumCRC32 = &checksum
	}
	out, err := b.client.PutObject(ctx, in)
	if err != nil {
		return false, b.wrapError(name, err)
	}
	return b.sse == "" || out.ServerSideEncryption == b.sse, b.confirmPut(ctx, name, up, checksum, out)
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
	if status := foreignStatus(err); status != 0 && !MayRetry(classOfStatus(status)) {
		return b.headByGet(ctx, name)
	}
	if err != nil {
		return Attributes{}, b.wrapError(name, err)
	}
	return Attributes{Name: name, SizeBytes: aws.ToInt64(out.ContentLength), ModTime: aws.ToTime(out.LastModified)}, nil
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
		if !strings.HasPrefix(aws.ToString(o.Key), prefix) { // for example, from a cache that ignores the query
			return nil, "", fmt.Errorf("bucket %s: %w: the listing of %s contains %s", b.bucket, ErrUnavailable, prefix, aws.ToString(o.Key))
		}
		if o.Size == nil || o.LastModified == nil { // the zero time would make a new object look old enough to delete
			return nil, "", fmt.Errorf("object %s in bucket %s: the listing has no size or no modification time", aws.ToString(o.Key), b.bucket)
		}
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
	return confirmDelete(ctx, name, b.wrapError(name, err), b.headByGet)
}
