package observability

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
)

func TestExporterReloadsItsClientCertificate(t *testing.T) {
	var seen atomic.Int64
	collector := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		seen.Store(r.TLS.PeerCertificates[0].SerialNumber.Int64())
		w.Header().Set("Connection", "close")
	}))
	collector.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	collector.StartTLS()
	defer collector.Close()

	dir := t.TempDir()
	write := func(name, blockType string, der []byte) {
		path := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: blockType, Bytes: der}), 0o600))
		t.Setenv("OTEL_EXPORTER_OTLP_"+name, path)
	}
	issue := func(serial int64) {
		public, private, err := ed25519.GenerateKey(rand.Reader)
		require.NoError(t, err)
		template := &x509.Certificate{SerialNumber: big.NewInt(serial)}
		cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
		require.NoError(t, err)
		key, err := x509.MarshalPKCS8PrivateKey(private)
		require.NoError(t, err)
		write("CLIENT_CERTIFICATE", "CERTIFICATE", cert)
		write("CLIENT_KEY", "PRIVATE KEY", key)
	}
	write("CERTIFICATE", "CERTIFICATE", collector.Certificate().Raw)
	issue(1)
	t.Setenv(envTracesEndpoint, collector.URL)
	exporter, err := newExporter(t.Context(), "http/protobuf")
	require.NoError(t, err)
	defer func() { require.NoError(t, exporter.Shutdown(t.Context())) }()
	export := func() int64 {
		require.NoError(t, exporter.ExportSpans(t.Context(), tracetest.SpanStubs{{Name: "span"}}.Snapshots()))
		return seen.Swap(0)
	}

	require.EqualValues(t, 1, export())
	issue(2)
	require.EqualValues(t, 2, export())
	write("CLIENT_KEY", "PRIVATE KEY", nil)
	require.EqualValues(t, 2, export(), "the last valid files stay in use")
}
