package object_test

import (
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/object/s3test"
)

func openLogged(t *testing.T, url string) (object.Bucket, *strings.Builder) {
	t.Helper()
	s3test.SetCredentials(t)
	log := new(strings.Builder)
	b, err := object.Open(t.Context(), url, object.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
	require.NoError(t, err)
	return b, log
}

const sseHeader = "X-Amz-Server-Side-Encryption"

func TestUploadsRequestEncryption(t *testing.T) {
	for name, tc := range map[string]struct {
		query, response string
		sse, key        []string
	}{
		"bucket default":               {response: "AES256"},
		"SSE-S3":                       {query: "&sse=AES256", response: "AES256", sse: []string{"AES256"}},
		"SSE-KMS with the default key": {query: "&sse=aws:kms", response: "aws:kms", sse: []string{"aws:kms"}},
		"SSE-KMS in upper case":        {query: "&sse=AWS:KMS&path_style=tRUE", response: "aws:kms", sse: []string{"aws:kms"}},
		"SSE-KMS with a named key":     {query: "&sse=aws:kms&kms_key=alias/k", response: "aws:kms", sse: []string{"aws:kms"}, key: []string{"alias/k"}},
	} {
		t.Run(name, func(t *testing.T) {
			srv, headers := s3test.Start(t), make(chan http.Header, 3)
			srv.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
				if r.Method == http.MethodPut {
					headers <- r.Header.Clone()
					w.Header().Set(sseHeader, tc.response)
				}
				return false
			})
			url := "s3://bucket/p?region=r&path_style=true&endpoint=http://" + srv.Addr + tc.query
			require.Equal(t, url, object.Redact(url))
			b, _ := openLogged(t, url)
			for _, name := range []string{"a", "b"} {
				require.NoError(t, b.Put(t.Context(), name, strings.NewReader("x"), 1))
			}
			require.Len(t, headers, 2+len(tc.sse), "only the first upload needs a probe")
			for range len(headers) {
				h := <-headers
				require.Equal(t, tc.sse, h.Values(sseHeader))
				require.Equal(t, tc.key, h.Values(sseHeader+"-Aws-Kms-Key-Id"))
			}
		})
	}
}

func TestStoreThatIgnoresEncryptionGetsNoData(t *testing.T) {
	srv := s3test.Start(t)
	var encrypts atomic.Bool
	srv.SetFault(func(w http.ResponseWriter, _ *http.Request) bool {
		if encrypts.Load() {
			w.Header().Set(sseHeader, "AES256")
		}
		return false
	})
	b, log := openLogged(t, srv.URL("p")+"&sse=AES256")
	put := func(name string) error { return b.Put(t.Context(), name, strings.NewReader("x"), 1) }
	require.ErrorIs(t, put("ignored"), object.ErrEncryptionIgnored)
	encrypts.Store(true)
	require.NoError(t, put("encrypted"))
	encrypts.Store(false)
	require.NoError(t, put("surprise"), "the object is stored, so an error would only duplicate it")
	require.Contains(t, log.String(), "did not confirm sse")
	err := put("later")
	require.ErrorIs(t, err, object.ErrEncryptionIgnored)
	require.False(t, object.MayRetry(err))

	var names []string
	require.NoError(t, object.Walk(t.Context(), b, "", func(a object.Attributes) error {
		names = append(names, a.Name)
		return nil
	}))
	require.Equal(t, []string{"encrypted", "surprise"}, names)
	require.Contains(t, srv.Requests()[0], "/p/probe/", "the credentials may cover only the prefix")
}

// Open warns about a remote endpoint without TLS. It does not connect, so the hosts need not exist.
func TestPlaintextEndpointLogsWarning(t *testing.T) {
	for endpoint, warns := range map[string]bool{
		"http://store.invalid:9000": true, "https://store.invalid": false,
		"http://localhost:9000": false, "http://127.0.0.1:9000": false, "http://[::1]:9000": false,
	} {
		t.Run(endpoint, func(t *testing.T) {
			_, log := openLogged(t, "s3://bucket?region=r&endpoint="+endpoint)
			require.Equal(t, warns, strings.Contains(log.String(), "without TLS"))
			t.Setenv("AWS_ENDPOINT_URL_S3", endpoint)
			_, log = openLogged(t, "s3://bucket?region=r")
			require.Equal(t, warns, strings.Contains(log.String(), "without TLS"), "from the environment")
		})
	}
}
