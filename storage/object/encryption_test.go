package object_test

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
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

func TestUploadsRequestEncryption(t *testing.T) {
	const header = "X-Amz-Server-Side-Encryption"
	for name, tc := range map[string]struct {
		query, response string
		sse, key        []string
		warnings        int
	}{
		"bucket default":               {response: "AES256"},
		"SSE-S3":                       {query: "&sse=AES256", response: "AES256", sse: []string{"AES256"}},
		"SSE-KMS with the default key": {query: "&sse=aws:kms", response: "aws:kms", sse: []string{"aws:kms"}},
		"SSE-KMS in upper case":        {query: "&sse=AWS:KMS&path_style=tRUE", response: "aws:kms", sse: []string{"aws:kms"}},
		"SSE-KMS with a named key":     {query: "&sse=aws:kms&kms_key=alias/k", response: "aws:kms", sse: []string{"aws:kms"}, key: []string{"alias/k"}},
		"store ignores the request":    {query: "&sse=AES256", sse: []string{"AES256"}, warnings: 1},
	} {
		t.Run(name, func(t *testing.T) {
			headers := make(chan http.Header, 1)
			respond := func(w http.ResponseWriter, r *http.Request) {
				headers <- r.Header.Clone()
				w.Header().Set(header, tc.response)
				stored(w, r)
			}
			srv := httptest.NewServer(&scriptedServer{responses: []http.HandlerFunc{respond, respond}})
			defer srv.Close()
			url := "s3://bucket/p?region=r&path_style=true&endpoint=" + srv.URL + tc.query
			require.Equal(t, url, object.Redact(url))
			b, log := openLogged(t, url)
			for _, name := range []string{"a", "b"} {
				require.NoError(t, b.Put(t.Context(), name, strings.NewReader("x"), 1))
				h := <-headers
				require.Equal(t, tc.sse, h.Values(header))
				require.Equal(t, tc.key, h.Values(header+"-Aws-Kms-Key-Id"))
			}
			require.Equal(t, tc.warnings, strings.Count(log.String(), "does not confirm sse"))
		})
	}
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
