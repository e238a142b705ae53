package object

import "crypto/tls"

// WithTLS makes the clients for Google Cloud Storage and Azure trust a test server.
func WithTLS(c *tls.Config) Option { return func(o *options) { o.tls = c } }
