package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"regexp"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/streamhouse/streamhouse/internal/certs"
)

const (
	// DefaultAddr is the gRPC address of a node that runs with the default settings.
	DefaultAddr = "127.0.0.1:50051"

	defaultRequestTimeout = 30 * time.Second
	defaultDialTimeout    = 3 * time.Second
	defaultMetadataMaxAge = time.Minute
)

var clusterIDPattern = regexp.MustCompile(`^[0-9A-Za-z]{0,64}$`)

// Config configures a [Client]. A field's zero value selects its default.
type Config struct {
	// Addrs lists the bootstrap nodes, each as HOST:PORT. The client discovers the other nodes when it produces or
	// consumes. Until then it uses only these, so an [Admin] can address one particular node. The default is DefaultAddr.
	Addrs []string
	// ClusterID is the ID of the cluster to use, which [Admin.ClusterStatus] returns. By default, the client keeps to
	// the first cluster that responds. It treats a node of any other cluster as unreachable, and logs a warning. A
	// cluster keeps its ID in a recovery from its bucket. One that is created again has a new ID, so it needs a new
	// Client, or [AnyCluster]. Nodes before version 0.6.0 neither report nor check the ID.
	ClusterID string
	// ClientID is an optional name that identifies the application to operators, at most 249 bytes. It appears in the
	// cluster's list of clients, in the nodes' logs and among the members of a consumer group.
	ClientID string
	// TLS enables TLS with this configuration. If neither TLS nor TLSFiles is set, connections are not encrypted.
	TLS *tls.Config
	// TLSFiles enables TLS with certificates loaded from files. It cannot be combined with TLS.
	TLSFiles TLSFiles
	// Token is the token that authenticates the user. TokenFile is the path of a file that contains the token; set at
	// most one of the two. The file is reloaded every second, so the token can be rotated without a restart. Without
	// TLS, the client sends the token only to this machine.
	Token, TokenFile string
	// AllowPlaintext lets the token cross the network without TLS. Set it if something else encrypts the connections,
	// such as a service mesh. The environment variable STREAMHOUSE_ALLOW_PLAINTEXT=true has the same effect.
	AllowPlaintext bool
	// RequestTimeout is the timeout, including retries, for a call whose context has no deadline. The default is 30 s.
	RequestTimeout time.Duration
	// DialTimeout is the timeout for establishing one connection. The default is 3 s.
	DialTimeout time.Duration
	// Dial opens a connection to HOST:PORT. The client adds TLS on top if it is enabled. The default dials TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// MetadataMaxAge is how long the client caches a topic's partitions and leaders. A failed request also triggers a
	// refresh. The default is 1 minute.
	MetadataMaxAge time.Duration
	// Logger receives messages about retried errors and rebalances. By default they are discarded, except for the
	// warning that a consumer's offset was out of range, which goes to [slog.Default].
	Logger *slog.Logger
	// Registerer, if not nil, registers the client's metrics, whose names start with streamhouse_client_. Two open
	// clients cannot share a registerer.
	Registerer prometheus.Registerer
	// TracerProvider, if not nil, enables tracing. The client creates a span for every RPC and for every produced
	// batch. A batch's span is a child of the span in which the batch's first record was produced, and links to the
	// spans in which the other records were produced. A [Worker] creates a span for each call of its handler, as a
	// child of the trace context in the record's headers if there is one.
	TracerProvider trace.TracerProvider
	// Propagator injects the trace context into requests. If TracerProvider is set, the default is W3C Trace Context,
	// the only format that nodes understand.
	Propagator propagation.TextMapPropagator
}

// TLSFiles holds the paths of PEM files. The files are read for each new connection, so certificates can be renewed
// without a restart.
type TLSFiles struct {
	// CA is the file with the CA certificates that verify the nodes. The default is the system's certificate pool.
	CA string
	// Cert and Key are the client certificate and its private key. They are optional.
	Cert, Key string
}

// Validate returns a [*ConfigError] for the first invalid field, or nil.
func (c Config) Validate() error {
	for _, addr := range c.Addrs {
		host, _, err := net.SplitHostPort(addr)
		if err != nil {
			return configError("Addrs", "%q must be HOST:PORT", addr)
		}
		if c.Dial == nil && c.keepsTokenLocal() && !certs.IsThisMachine(host) {
			return configError("Addrs", "%s", plaintextTokenError(addr))
		}
	}
	const maxClientIDBytes = 249
	switch {
	case len(c.ClientID) > maxClientIDBytes:
		return configError("ClientID", "got %d bytes; must be at most %d", len(c.ClientID), maxClientIDBytes)
	case !clusterIDPattern.MatchString(c.ClusterID):
		return configError("ClusterID", "got %.80q; must be at most 64 letters and digits", c.ClusterID)
	case c.TLS != nil && c.TLSFiles != TLSFiles{}:
		return configError("TLSFiles", "cannot be combined with TLS")
	case c.Token != "" && c.TokenFile != "":
		return configError("TokenFile", "cannot be combined with Token")
	case c.RequestTimeout < 0:
		return configError("RequestTimeout", "got %s; must not be negative", c.RequestTimeout)
	case c.DialTimeout < 0:
		return configError("DialTimeout", "got %s; must not be negative", c.DialTimeout)
	case c.MetadataMaxAge < 0:
		return configError("MetadataMaxAge", "got %s; must not be negative", c.MetadataMaxAge)
	}
	return nil
}

func (c Config) withDefaults() Config {
	if len(c.Addrs) == 0 {
		c.Addrs = []string{DefaultAddr}
	}
	c.RequestTimeout = cmp.Or(c.RequestTimeout, defaultRequestTimeout)
	c.DialTimeout = cmp.Or(c.DialTimeout, defaultDialTimeout)
	c.MetadataMaxAge = cmp.Or(c.MetadataMaxAge, defaultMetadataMaxAge)
	if c.Dial == nil {
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
	}
	if c.keepsTokenLocal() {
		c.Dial = dialOnlyThisMachine(c.Dial)
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.TracerProvider != nil && c.Propagator == nil {
		c.Propagator = propagation.TraceContext{}
	}
	return c
}
