package object

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/aws/smithy-go/logging"
)

// Option changes how Open opens a bucket.
type Option func(*options)

type options struct {
	log *slog.Logger
	tls *tls.Config // nil except in tests, which trust their own servers

	wrapConn func(net.Conn) net.Conn // may be nil

	tokenTimeout   time.Duration
	tokenTransport http.RoundTripper // nil except in tests, which stand in for the metadata services
}

// WithLogger sets the logger for warnings about missing encryption and for the AWS SDK's log output. By default, both
// are discarded.
func WithLogger(l *slog.Logger) Option { return func(o *options) { o.log = l } }

// WithConnWrapper passes each new connection to the store through wrap.
func WithConnWrapper(wrap func(net.Conn) net.Conn) Option {
	return func(o *options) { o.wrapConn = wrap }
}

func newOptions(opts []Option) options {
	o := options{log: slog.New(slog.DiscardHandler), tokenTimeout: tokenTimeout}
	for _, opt := range opts {
		opt(&o)
	}
	return o
}

// sdkLogger logs the AWS SDK's messages at debug level, including its warnings. Failures are also returned as errors,
// which the caller reports.
func sdkLogger(l *slog.Logger) logging.Logger {
	return logging.LoggerFunc(func(_ logging.Classification, format string, v ...any) {
		l.Debug(strings.TrimSpace(fmt.Sprintf(format, v...)))
	})
}
