package object

import (
	"context"
	"fmt"
	"hash/crc64"
	"io"
	"net/http"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
)

// azurePageSize matches the other services. Azure allows 5,000, but a page must arrive within the idle timeout.
const azurePageSize = 1000

// azureCRC is the table for the CRC-64 that Azure Storage uses, which is that of NVMe.
var azureCRC = crc64.MakeTable(0x9A6C9329AC4BC9B5)

// azureBucket implements Bucket with block blobs in a container of Azure Blob Storage.
type azureBucket struct {
	client *container.Client
	bucket string
	tokens *azureTokens // nil with a key or a shared access signature
}

var _ Bucket = (*azureBucket)(nil)

// openAzure creates a client but does not connect. The SDK's retries are disabled, because WithRetry performs and
// counts them.
func openAzure(_ context.Context, l location, o options) (Bucket, error) {
	b := &azureBucket{bucket: l.bucket}
	client, err := b.newClient(l, o)
	if err != nil {
		return nil, err
	}
	warnIfPlaintext(o.log.With("logger", "objectstore"), client.URL())
	b.client = client
	return b, nil
}

// Put implements Bucket. It uses a single conditional Put Blob request, which accepts up to 5,000 MiB and leaves no
// uncommitted blocks behind if it fails. The service verifies the CRC-64 before it creates the blob.
func (b *azureBucket) Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error {
	if err := checkName(name); err != nil {
		return err
	}
	crc := crc64.New(azureCRC)
	up, err := newUpload(body, sizeBytes, crc)
	if err != nil {
		return err
	}
	defer func() { _ = up.Close() }()
	_, err = b.client.NewBlockBlobClient(name).Upload(ctx, up, &blockblob.UploadOptions{
		AccessConditions:        &blob.AccessConditions{ModifiedAccessConditions: &blob.ModifiedAccessConditions{IfNoneMatch: new(azcore.ETagAny)}},
		TransactionalValidation: blob.TransferValidationTypeCRC64(crc.Sum64()),
	})
	return b.wrapError(ctx, name, err)
}

// Get implements Bucket.
func (b *azureBucket) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	if length == 0 {
		return http.NoBody, nil
	}
	// For the SDK, a count of 0 means the rest of the blob.
	res, err := b.client.NewBlobClient(name).DownloadStream(ctx, &blob.DownloadStreamOptions{Range: blob.HTTPRange{Offset: offset, Count: max(length, 0)}})
	if err == nil {
		return res.Body, nil
	}
	if err = b.wrapError(ctx, name, err); statusOf(err) == http.StatusRequestedRangeNotSatisfiable {
		return http.NoBody, nil
	}
	return nil, err
}

// Head implements Bucket.
func (b *azureBucket) Head(ctx context.Context, name string) (Attributes, error) {
	if err := checkName(name); err != nil {
		return Attributes{}, err
	}
	res, err := b.client.NewBlobClient(name).GetProperties(ctx, nil)
	if err != nil {
		return Attributes{}, b.wrapError(ctx, name, err)
	}
	return b.attributes(name, res.ContentLength, res.LastModified)
}

func (b *azureBucket) attributes(name string, sizeBytes *int64, modTime *time.Time) (Attributes, error) {
	if sizeBytes == nil || modTime == nil { // the zero time would make a new object look old enough to delete
		return Attributes{}, fmt.Errorf("object %s in bucket %s: the response has no size or no modification time", name, b.bucket)
	}
	return Attributes{Name: name, SizeBytes: *sizeBytes, ModTime: *modTime}, nil
}

// List implements Bucket. The service may return an empty page before the last one.
func (b *azureBucket) List(ctx context.Context, prefix, token string) (page []Attributes, next string, err error) {
	opts := &container.ListBlobsFlatOptions{Prefix: &prefix, MaxResults: new(int32(azurePageSize))}
	if token != "" {
		opts.Marker = &token
	}
	res, err := b.client.NewListBlobsFlatPager(opts).NextPage(ctx)
	if err != nil {
		return nil, "", b.wrapError(ctx, prefix, err)
	}
	if res.Segment == nil {
		return nil, "", fmt.Errorf("bucket %s: the response is not a listing; check the endpoint", b.bucket)
	}
	for _, item := range res.Segment.BlobItems {
		p := item.Properties
		if item.Name == nil || p == nil {
			return nil, "", fmt.Errorf("bucket %s: an entry in the listing has no name or no properties", b.bucket)
		}
		if p.ResourceType != nil && *p.ResourceType == "directory" { // in accounts with a hierarchical namespace
			continue
		}
		a, err := b.attributes(*item.Name, p.ContentLength, p.LastModified)
		if err != nil {
			return nil, "", err
		}
		page = append(page, a)
	}
	if res.NextMarker != nil {
		next = *res.NextMarker
	}
	return page, next, nil
}

// Delete implements Bucket. It fails for a blob of which an operator has taken snapshots, instead of deleting those too.
func (b *azureBucket) Delete(ctx context.Context, name string) error {
	if err := checkName(name); err != nil {
		return err
	}
	_, err := b.client.NewBlobClient(name).Delete(ctx, nil)
	return confirmDelete(ctx, name, b.wrapError(ctx, name, err), b.Head)
}
