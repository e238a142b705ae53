package harness_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/storage/object"
)

// client returns an S3 client that does not retry.
func client(addr string) *s3.Client {
	return s3.New(s3.Options{
		BaseEndpoint: aws.String("http://" + addr),
		Region:       "us-east-1",
		UsePathStyle: true,
		Retryer:      aws.NopRetryer{},
		Credentials:  credentials.NewStaticCredentialsProvider("streamhouse", "streamhouse-secret", ""),
	})
}

func TestProxy(t *testing.T) {
	t.Parallel()
	g := harness.StartGateway(t)
	g.CreateBucket(t, "bucket")
	p := harness.StartProxy(t, g.Addr())
	c := client(p.Addr())
	body := bytes.Repeat([]byte("0123456789"), 1000)
	putWithContext := func(ctx context.Context, key string) error {
		_, err := c.PutObject(ctx, &s3.PutObjectInput{
			Bucket: aws.String("bucket"), Key: &key, Body: bytes.NewReader(body), IfNoneMatch: aws.String("*"),
		})
		return err
	}
	put := func(key string) error { return putWithContext(t.Context(), key) }

	require.NoError(t, put("one"))
	require.Error(t, put("one"), "a conditional PUT of an existing object must fail")
	out, err := c.GetObject(t.Context(), &s3.GetObjectInput{Bucket: aws.String("bucket"), Key: aws.String("one"), Range: aws.String("bytes=10-29")})
	require.NoError(t, err)
	got, err := io.ReadAll(out.Body)
	require.NoError(t, err)
	require.NoError(t, out.Body.Close())
	require.Equal(t, body[10:30], got)

	p.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Status: http.StatusServiceUnavailable, Times: 1})
	require.ErrorContains(t, put("two"), "SlowDown")
	require.NoError(t, put("two"), "the fault must affect only one request")

	up := p.Down()
	require.Error(t, put("three"))
	up()
	require.NoError(t, put("three"))

	p.Inject(harness.ProxyFault{Key: "four", DropResponse: true, Times: 1})
	require.Error(t, put("four"))
	objects, err := g.Objects(t.Context(), "bucket", "four")
	require.NoError(t, err)
	require.Equal(t, map[string]int64{"four": int64(len(body))}, objects, "the request must have reached the server")

	putErr := make(chan error, 1)
	release := p.Inject(harness.ProxyFault{Key: "five", Hang: true})
	go func() { putErr <- put("five") }()
	harness.Always(t, 200*time.Millisecond, "the request hangs", func(context.Context) error {
		if len(putErr) > 0 {
			return errors.New("the request completed")
		}
		return nil
	})
	release()
	require.Error(t, <-putErr)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	forwardHeld := p.Inject(harness.ProxyFault{Key: "six", Hold: true})
	go func() { putErr <- putWithContext(ctx, "six") }()
	waitForObjects := func(want int) {
		harness.Eventually(t, 10*time.Second, "the request is held and the object count matches", func(ctx context.Context) error {
			objects, err := g.Objects(ctx, "bucket", "six")
			if err == nil && (len(objects) != want || len(p.Held()) != 1) {
				err = fmt.Errorf("got %d objects and the held requests %v", len(objects), p.Held())
			}
			return err
		})
	}
	waitForObjects(0)
	cancel()
	require.Error(t, <-putErr)
	waitForObjects(0)
	forwardHeld()
	waitForObjects(1)

	require.Equal(t, 9, p.Count(http.MethodPut, "/bucket/"))
	require.Equal(t, 1, p.Count(http.MethodGet, "/bucket/one"))
}

func TestProxyDelaysAndCountsDownloads(t *testing.T) {
	t.Parallel()
	const objectBytes = 1 << 20
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(make([]byte, objectBytes))
	}))
	defer backend.Close()
	p := harness.StartProxy(t, backend.Listener.Addr().String())
	download := func(path string, times int) time.Duration {
		start := time.Now()
		for range times {
			require.NoError(t, harness.CheckURL(t.Context(), "http://"+p.Addr()+path))
		}
		return time.Since(start)
	}

	p.SetSpeed(harness.StoreSpeed{FirstByte: 50 * time.Millisecond, BytesPerSecond: 10 * objectBytes})
	require.GreaterOrEqual(t, download("/bucket/key", 1), 149*time.Millisecond, "the pacer may be a millisecond early")
	p.SetSpeed(harness.StoreSpeed{SlowEvery: 2, SlowDelay: 100 * time.Millisecond})
	require.GreaterOrEqual(t, download("/bucket/key", 2), 100*time.Millisecond)
	download("/bucket?list-type=2", 1)
	require.Equal(t, harness.Downloads{Gets: 3, Bytes: 3 * objectBytes}, p.Downloads(), "a listing is not a download")
}

func TestProxyServesHTTPS(t *testing.T) {
	c := harness.NewCluster(t, harness.Options{})
	c.Proxy.SetSpeed(harness.DistantStore())
	store := c.Proxy.ListenHTTPS(t)
	store.Setenv(t)
	bucket, err := object.Open(t.Context(), store.URL(harness.Bucket, "test"))
	require.NoError(t, err)
	data := bytes.Repeat([]byte("data"), 1<<20)
	require.NoError(t, bucket.Put(t.Context(), "secured", bytes.NewReader(data), int64(len(data))))
	got, err := object.RangeReader{Getter: bucket}.ReadRange(t.Context(), "secured", 1, 4)
	require.NoError(t, err)
	require.Equal(t, "atad", string(got))
	require.Equal(t, 1, c.Proxy.Count(http.MethodPut, "secured"))
}
