package harness

import (
	"context"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/bloberror"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/streamhouse/streamhouse/internal/certs/issue"
)

// storeStartTimeout only detects a server that hangs.
const storeStartTimeout = 2 * time.Minute

// Store is a running object store of any kind, with a bucket named Bucket.
type Store struct {
	// Env holds the credentials. With them, no library looks for a metadata service.
	Env []string

	scheme string
	params url.Values
}

// URL returns the --object-store value for a bucket and prefix.
func (s Store) URL(bucket, prefix string) string {
	return fmt.Sprintf("%s://%s/%s?%s", s.scheme, bucket, prefix, s.params.Encode())
}

// Setenv puts the credentials into the environment of the test.
func (s Store) Setenv(tb testing.TB) {
	tb.Helper()
	for _, kv := range s.Env {
		name, value, _ := strings.Cut(kv, "=")
		tb.Setenv(name, value)
	}
}

func s3Store(addr string) Store {
	return Store{Env: S3Env(), scheme: "s3", params: url.Values{"region": {region}, "endpoint": {"http://" + addr}, "path_style": {"true"}}}
}

// StartS3 starts versitygw.
func StartS3(tb testing.TB) Store {
	tb.Helper()
	g := StartGateway(tb)
	g.CreateBucket(tb, Bucket)
	return s3Store(g.Addr())
}

// StartS3OverHTTPS starts versitygw with HTTPS. It stores its objects in dir.
func StartS3OverHTTPS(tb testing.TB, dir string) (*Gateway, Store) {
	tb.Helper()
	ca, server := filepath.Join(tb.TempDir(), "ca"), filepath.Join(tb.TempDir(), "server")
	if err := errors.Join(CA.Write(ca), must(CA.Node("s3", []string{"127.0.0.1"}, issue.Year)).Write(server)); err != nil {
		tb.Fatal(err)
	}
	g := startGateway(tb, dir, "--cert", server+".crt", "--key", server+".key")
	g.CreateBucket(tb, Bucket)
	return g, httpsStore(g.Addr(), ca+".crt")
}

// StartSeaweedFS starts SeaweedFS with its S3 gateway.
func StartSeaweedFS(tb testing.TB) Store {
	tb.Helper()
	dir := tb.TempDir()
	args := []string{
		"server", "-dir=" + dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.volumeSizeLimitMB=64",
		"-s3", "-s3.port.iceberg=0",
	}
	var s3Port int
	for _, component := range []string{"master", "volume", "filer", "s3"} {
		port := FreePort(tb)
		args = append(args, fmt.Sprintf("-%s.port=%d", component, port), "-"+component+".port.grpc="+strconv.Itoa(FreePort(tb)))
		s3Port = port
	}
	Start(tb, Command{
		Name: "SeaweedFS", Path: ToolPath(tb, "weed"), Args: args, Env: S3Env(), Dir: dir, LogPath: filepath.Join(logDir(tb), "seaweedfs.log"),
	})
	client := s3Client("http://" + loopback(s3Port))
	Eventually(tb, storeStartTimeout, "SeaweedFS creates a bucket", func(ctx context.Context) error {
		_, err := client.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: aws.String(Bucket)})
		return err
	})
	return s3Store(loopback(s3Port))
}

// StartMinIO starts MinIO with HTTPS.
func StartMinIO(tb testing.TB) Store {
	tb.Helper()
	certDir, addr := tb.TempDir(), FreeAddr(tb)
	path := func(name string) string { return filepath.Join(certDir, name) }
	server := must(CA.Node("minio", []string{"127.0.0.1"}, issue.Year))
	if err := errors.Join(CA.Write(path("ca")), server.Write(path("public")), os.Rename(path("public.key"), path("private.key"))); err != nil {
		tb.Fatal(err)
	}
	Start(tb, Command{
		Name: "MinIO", Path: ToolPath(tb, "minio"), LogPath: filepath.Join(logDir(tb), "minio.log"),
		Args: []string{"server", "--quiet", "--address", addr, "--certs-dir", certDir, tb.TempDir()},
		Env:  []string{"MINIO_ROOT_USER=" + accessKey, "MINIO_ROOT_PASSWORD=" + secretKey, "MINIO_BROWSER=off", "MINIO_UPDATE=off", "HOME=" + tb.TempDir()},
	})
	trust := func(o *s3.Options) {
		o.HTTPClient = &http.Client{Transport: &http.Transport{TLSClientConfig: ClientTLS(), DisableKeepAlives: true}}
	}
	Eventually(tb, storeStartTimeout, "MinIO creates a bucket", func(ctx context.Context) error {
		_, err := s3Client("https://"+addr).CreateBucket(ctx, &s3.CreateBucketInput{Bucket: aws.String(Bucket)}, trust)
		return err
	})
	return httpsStore(addr, path("ca.crt"))
}

// ListenHTTPS makes the proxy also serve HTTPS, until the test ends. Over HTTP, the signature of an upload covers its
// body, and computing that SHA-256 on both sides takes more CPU time than the rest of the upload.
func (p *Proxy) ListenHTTPS(tb testing.TB) Store {
	tb.Helper()
	server, caFile := httptest.NewTLSServer(p), filepath.Join(tb.TempDir(), "ca.crt")
	tb.Cleanup(server.Close)
	if err := os.WriteFile(caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		tb.Fatal(err)
	}
	return httpsStore(server.Listener.Addr().String(), caFile)
}

func httpsStore(addr, caFile string) Store {
	store := s3Store(addr)
	store.params.Set("endpoint", "https://"+addr)
	store.Env = append(store.Env, "AWS_CA_BUNDLE="+caFile)
	return store
}

// StartGCS starts fake-gcs-server, an emulator of Google Cloud Storage. Nodes use no credentials for an http://
// endpoint.
func StartGCS(tb testing.TB) Store {
	tb.Helper()
	port := FreePort(tb)
	endpoint := "http://" + loopback(port)
	Start(tb, Command{
		Name: "fake-gcs-server", Path: ToolPath(tb, "fake-gcs-server"), LogPath: filepath.Join(logDir(tb), "fake-gcs-server.log"),
		Args: []string{"-scheme", "http", "-host", "127.0.0.1", "-port", strconv.Itoa(port), "-backend", "memory", "-log-level", "warn"},
	})
	Eventually(tb, storeStartTimeout, "fake-gcs-server creates a bucket", func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint+"/storage/v1/b", strings.NewReader(`{"name": "`+Bucket+`"}`))
		if err != nil {
			return err
		}
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer func() { _ = res.Body.Close() }()
		if res.StatusCode != http.StatusOK && res.StatusCode != http.StatusConflict {
			return fmt.Errorf("create bucket: %s", res.Status)
		}
		return nil
	})
	return Store{scheme: "gs", params: url.Values{"endpoint": {endpoint}}}
}

// azuriteVersion makes the harness's client ask for a service version that Azurite knows. Azurite's check stays on,
// because the nodes must pass it too.
type azuriteVersion struct{}

// Do implements policy.Policy.
func (azuriteVersion) Do(req *policy.Request) (*http.Response, error) {
	req.Raw().Header["x-ms-version"] = []string{"2026-06-06"}
	return req.Next()
}

// StartAzure starts Azurite, an emulator of Azure Blob Storage.
func StartAzure(tb testing.TB) Store {
	tb.Helper()
	const account = "streamhouse"
	key, port := base64.StdEncoding.EncodeToString([]byte(Secret)), strconv.Itoa(FreePort(tb))
	endpoint := "http://" + net.JoinHostPort("127.0.0.1", port) + "/" + account
	Start(tb, Command{
		Name: "Azurite", Path: ToolPath(tb, "azurite-blob"), Dir: tb.TempDir(), LogPath: filepath.Join(logDir(tb), "azurite.log"),
		Args: []string{"--blobHost", "127.0.0.1", "--blobPort", port, "--disableTelemetry", "--inMemoryPersistence", "--silent"},
		Env:  []string{"AZURITE_ACCOUNTS=" + account + ":" + key},
	})
	client, err := container.NewClientFromConnectionString("AccountName="+account+";AccountKey="+key+";BlobEndpoint="+endpoint, Bucket,
		&container.ClientOptions{ClientOptions: azcore.ClientOptions{
			Retry: policy.RetryOptions{MaxRetries: -1}, PerCallPolicies: []policy.Policy{azuriteVersion{}},
		}})
	if err != nil {
		tb.Fatal(err)
	}
	Eventually(tb, storeStartTimeout, "Azurite creates a container", func(ctx context.Context) error {
		if _, err := client.Create(ctx, nil); !bloberror.HasCode(err, bloberror.ContainerAlreadyExists) {
			return err
		}
		return nil
	})
	return Store{
		Env:    []string{"AZURE_STORAGE_KEY=" + key, "AZURE_STORAGE_CONNECTION_STRING="},
		scheme: "azblob", params: url.Values{"account": {account}, "endpoint": {endpoint}},
	}
}
