package object

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"cloud.google.com/go/auth"
	"cloud.google.com/go/auth/httptransport"
	"google.golang.org/api/googleapi"
	"google.golang.org/api/option"
	"google.golang.org/api/storage/v1"
)

const (
	gcsEndpoint = "https://storage.googleapis.com"
	// gcsPageSize is the largest page that the service returns.
	gcsPageSize = 1000
	// gcsFields limits a response to the fields of Attributes.
	gcsFields = "name,size,timeCreated"
)

// gcsBucket implements Bucket with the JSON API of Google Cloud Storage. The generated client retries only on request,
// so every call is one attempt.
type gcsBucket struct {
	objects *storage.ObjectsService
	bucket  string
	tokens  *googleTokens // nil for an emulator
}

var _ Bucket = (*gcsBucket)(nil)

// openGCS creates a client but does not connect. An endpoint without TLS is taken to be an emulator and gets no
// credentials, because anyone who sees an access token can use it.
func openGCS(ctx context.Context, l location, o options) (Bucket, error) {
	emulator := os.Getenv("STORAGE_EMULATOR_HOST")
	if emulator != "" && !strings.Contains(emulator, "://") {
		emulator = "http://" + emulator
	}
	endpoint := strings.TrimSuffix(cmp.Or(l.params["endpoint"], emulator, gcsEndpoint), "/")
	if u, err := url.Parse(endpoint); err != nil || u.Path != "" { // the library would drop the path from uploads
		return nil, l.invalid("endpoint %s: expected http://HOST:PORT or https://HOST, without a path", endpoint)
	}
	warnIfPlaintext(o.log.With("logger", "objectstore"), endpoint)
	client := newHTTPClient(o, verifyGCS)
	var tokens *googleTokens
	if !isPlaintext(endpoint) {
		tokens = newGoogleTokens(o)
		if err := httptransport.AddAuthorizationMiddleware(client, auth.NewCredentials(&auth.CredentialsOptions{TokenProvider: tokens})); err != nil {
			return nil, err
		}
	}
	service, err := storage.NewService(ctx,
		option.WithHTTPClient(client), option.WithEndpoint(endpoint+"/storage/v1/"), option.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		return nil, l.invalid("%w", err)
	}
	return &gcsBucket{objects: service.Objects, bucket: l.bucket, tokens: tokens}, nil
}

// Put implements Bucket. Generation 0 as a precondition means that the object must not exist. The service verifies the
// CRC-32C before it creates the object.
func (b *gcsBucket) Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error {
	if err := checkName(name); err != nil {
		return err
	}
	crc := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	up, err := newUpload(body, sizeBytes, crc)
	if err != nil {
		return err
	}
	defer func() { _ = up.Close() }()
	o := &storage.Object{Name: name, ContentType: "application/octet-stream", Crc32c: base64.StdEncoding.EncodeToString(crc.Sum(nil))}
	// A chunk size of 0 streams the body in one request. By default, the library buffers and retries 16 MiB chunks.
	o, err = b.objects.Insert(b.bucket, o).IfGenerationMatch(0).Media(up, googleapi.ChunkSize(0)).Fields("name").Context(ctx).Do()
	if err != nil {
		return b.wrapError(ctx, name, err)
	}
	return b.confirmName(name, o)
}

// Get implements Bucket.
func (b *gcsBucket) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	if length == 0 {
		return http.NoBody, nil
	}
	call := b.objects.Get(b.bucket, name).Context(ctx)
	if r := rangeHeader(offset, length); r != "" {
		call.Header().Set("Range", r)
	}
	res, err := call.Download()
	if err == nil {
		return res.Body, nil
	}
	if err = b.wrapObjectError(ctx, name, err); statusOf(err) == http.StatusRequestedRangeNotSatisfiable {
		return http.NoBody, nil
	}
	if foreignStatus(err) == http.StatusRequestedRangeNotSatisfiable {
		if a, headErr := b.Head(ctx, name); headErr == nil && offset >= a.SizeBytes {
			return http.NoBody, nil
		}
	}
	return nil, err
}

// Head implements Bucket.
func (b *gcsBucket) Head(ctx context.Context, name string) (Attributes, error) {
	if err := checkName(name); err != nil {
		return Attributes{}, err
	}
	o, err := b.objects.Get(b.bucket, name).Fields(gcsFields).Context(ctx).Do()
	if err != nil {
		return Attributes{}, b.wrapObjectError(ctx, name, err)
	}
	if err := b.confirmName(name, o); err != nil {
		return Attributes{}, err
	}
	return b.attributes(o)
}

// attributes uses the creation time, because the update time also changes with an object's storage class or metadata.
func (b *gcsBucket) attributes(o *storage.Object) (Attributes, error) {
	created, err := time.Parse(time.RFC3339, o.TimeCreated)
	if err != nil { // the zero time would make a new object look old enough to delete
		return Attributes{}, fmt.Errorf("object %s in bucket %s: creation time: %w", o.Name, b.bucket, err)
	}
	return Attributes{Name: o.Name, SizeBytes: int64(o.Size), ModTime: created}, nil
}

// List implements Bucket.
func (b *gcsBucket) List(ctx context.Context, prefix, token string) (page []Attributes, next string, err error) {
	call := b.objects.List(b.bucket).Prefix(prefix).MaxResults(gcsPageSize).Fields("kind", "nextPageToken", "items("+gcsFields+")")
	if token != "" {
		call.PageToken(token)
	}
	res, err := call.Context(ctx).Do()
	if err != nil {
		return nil, "", b.wrapError(ctx, prefix, err)
	}
	for _, o := range res.Items {
		a, err := b.attributes(o)
		if err != nil {
			return nil, "", err
		}
		page = append(page, a)
	}
	return page, res.NextPageToken, nil
}

// Delete implements Bucket.
func (b *gcsBucket) Delete(ctx context.Context, name string) error {
	if err := checkName(name); err != nil {
		return err
	}
	err := b.wrapObjectError(ctx, name, b.objects.Delete(b.bucket, name).Context(ctx).Do())
	return confirmDelete(ctx, name, err, b.Head)
}
