package harness

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

const (
	accessKey = "streamhouse"
	secretKey = "streamhouse-secret" //nolint:gosec // only valid for the test's own S3 server
	region    = "us-east-1"
)

// Gateway is an S3 server that stores its data in a temporary directory.
type Gateway struct {
	addr   string
	proc   *Process
	client *s3.Client
}

// StartGateway starts an S3 server on a free loopback port and waits until it is healthy.
func StartGateway(tb testing.TB) *Gateway {
	tb.Helper()
	return startGateway(tb, "")
}

// startGateway starts an S3 server that stores its objects in dir, or in a temporary directory if dir is empty. With
// tlsArgs, it serves HTTPS.
func startGateway(tb testing.TB, dir string, tlsArgs ...string) *Gateway {
	tb.Helper()
	addr := FreeAddr(tb)
	endpoint := "http://" + addr
	g := &Gateway{addr: addr, client: s3Client(endpoint)}
	if len(tlsArgs) > 0 {
		endpoint = "https://" + addr
		g.client = s3.New(s3Client(endpoint).Options(), func(o *s3.Options) { o.HTTPClient = HTTP() })
	}
	g.proc = Start(tb, Command{
		Name:    "versitygw",
		Path:    ToolPath(tb, "versitygw"),
		Args:    append(tlsArgs, "--port", addr, "--health", "/health", "--quiet", "posix", cmp.Or(dir, tb.TempDir())),
		Env:     []string{"ROOT_ACCESS_KEY=" + accessKey, "ROOT_SECRET_KEY=" + secretKey},
		LogPath: filepath.Join(logDir(tb), "versitygw.log"),
	})
	Eventually(tb, 20*time.Second, "the S3 server is healthy", func(ctx context.Context) error {
		return CheckURL(ctx, endpoint+"/health")
	})
	return g
}

func s3Client(endpoint string) *s3.Client {
	return s3.New(s3.Options{
		BaseEndpoint: aws.String(endpoint),
		Region:       region,
		UsePathStyle: true,
		Credentials:  credentials.NewStaticCredentialsProvider(accessKey, secretKey, ""),
	})
}

// Secret is the S3 secret key. Tests check that it never appears in a log.
const Secret = secretKey

// S3Env returns the environment variables with the credentials for the S3 server.
func S3Env() []string {
	return []string{
		"AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=" + secretKey,
		"AWS_EC2_METADATA_DISABLED=true", "AWS_CONFIG_FILE=/dev/null", "AWS_SHARED_CREDENTIALS_FILE=/dev/null",
	}
}

// Addr returns the server's host and port.
func (g *Gateway) Addr() string { return g.addr }

// Behind returns a Gateway for the same server whose requests pass through p.
func (g *Gateway) Behind(p *Proxy) *Gateway {
	return &Gateway{addr: p.Addr(), proc: g.proc, client: s3Client("http://" + p.Addr())}
}

// PID returns the server's process id.
func (g *Gateway) PID() int { return g.proc.PID() }

// CreateBucket creates a bucket.
func (g *Gateway) CreateBucket(tb testing.TB, name string) {
	tb.Helper()
	if _, err := g.client.CreateBucket(tb.Context(), &s3.CreateBucketInput{Bucket: &name}); err != nil {
		tb.Fatalf("create bucket %s: %v", name, err)
	}
}

// StoreURL returns the --object-store value for a bucket and prefix on the S3 server at addr.
func StoreURL(addr, bucket, prefix string) string {
	return s3Store(addr).URL(bucket, prefix)
}

// Delete removes an object, bypassing the cluster.
func (g *Gateway) Delete(ctx context.Context, bucket, key string) error {
	_, err := g.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: aws.String(bucket), Key: aws.String(key)})
	return err
}

// Get returns the contents of an object.
func (g *Gateway) Get(ctx context.Context, bucket, key string) ([]byte, error) {
	out, err := g.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &bucket, Key: &key})
	if err != nil {
		return nil, fmt.Errorf("get %s/%s: %w", bucket, key, err)
	}
	data, err := io.ReadAll(out.Body)
	if err := errors.Join(err, out.Body.Close()); err != nil {
		return nil, fmt.Errorf("read %s/%s: %w", bucket, key, err)
	}
	return data, nil
}

// Put stores an object, bypassing the cluster.
func (g *Gateway) Put(ctx context.Context, bucket, key string, data []byte) error {
	if _, err := g.client.PutObject(ctx, &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: bytes.NewReader(data)}); err != nil {
		return fmt.Errorf("put %s/%s: %w", bucket, key, err)
	}
	return nil
}

// FlipBit flips one bit in the middle of an object, bypassing the cluster.
func (g *Gateway) FlipBit(ctx context.Context, bucket, key string) error {
	data, err := g.Get(ctx, bucket, key)
	if err != nil {
		return err
	}
	data[len(data)/2] ^= 4
	return g.Put(ctx, bucket, key, data)
}

// Download reads and discards a range of an object, and returns the number of bytes read. The range may extend past the
// end of the object.
func (g *Gateway) Download(ctx context.Context, bucket, key string, from, length int64) (int64, error) {
	byteRange := fmt.Sprintf("bytes=%d-%d", from, from+length-1)
	out, err := g.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &bucket, Key: &key, Range: &byteRange})
	if err != nil {
		return 0, fmt.Errorf("get %s/%s: %w", bucket, key, err)
	}
	n, err := io.Copy(io.Discard, out.Body)
	return n, errors.Join(err, out.Body.Close())
}

// Objects returns the size of each object under a prefix, by key.
func (g *Gateway) Objects(ctx context.Context, bucket, prefix string) (map[string]int64, error) {
	objects := make(map[string]int64)
	pages := s3.NewListObjectsV2Paginator(g.client, &s3.ListObjectsV2Input{Bucket: &bucket, Prefix: &prefix})
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, fmt.Errorf("list %s/%s: %w", bucket, prefix, err)
		}
		for i := range page.Contents {
			objects[aws.ToString(page.Contents[i].Key)] = aws.ToInt64(page.Contents[i].Size)
		}
	}
	return objects, nil
}
