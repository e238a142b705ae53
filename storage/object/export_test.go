package object

import (
	"crypto/tls"
	"net/http"
	"time"
)

// WithTLS makes the clients for Google Cloud Storage and Azure trust a test server.
func WithTLS(c *tls.Config) Option { return func(o *options) { o.tls = c } }

// WithTokenTransport makes the credential chains of Google and Microsoft send all their requests through t.
func WithTokenTransport(t http.RoundTripper) Option { return func(o *options) { o.tokenTransport = t } }

// WithTokenTimeout limits one attempt to get credentials.
func WithTokenTimeout(d time.Duration) Option { return func(o *options) { o.tokenTimeout = d } }
