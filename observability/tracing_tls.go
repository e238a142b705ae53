package observability

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"os"
	"sync/atomic"
)

// exporterTLS returns a configuration that reads the exporter's client certificate for each connection, whereas the SDK
// would read it only once. It returns nil unless the environment names valid files, and leaves that case to the SDK.
func exporterTLS() *tls.Config {
	path := func(name string) string {
		return cmp.Or(os.Getenv("OTEL_EXPORTER_OTLP_TRACES_"+name), os.Getenv("OTEL_EXPORTER_OTLP_"+name))
	}
	certFile, keyFile := path("CLIENT_CERTIFICATE"), path("CLIENT_KEY")
	var lastValid atomic.Pointer[tls.Certificate]
	load := func() *tls.Certificate {
		if pair, err := tls.LoadX509KeyPair(certFile, keyFile); err == nil { // The files may be in the middle of a renewal.
			lastValid.Store(&pair)
		}
		return lastValid.Load()
	}
	if load() == nil {
		return nil
	}
	cfg := &tls.Config{
		MinVersion:           tls.VersionTLS12,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return load(), nil },
	}
	if caFile := path("CERTIFICATE"); caFile != "" {
		text, err := os.ReadFile(caFile)
		if cfg.RootCAs = x509.NewCertPool(); err != nil || !cfg.RootCAs.AppendCertsFromPEM(text) {
			return nil
		}
	}
	return cfg
}
