package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/streamhouse/streamhouse/client/internal/secure"
	"github.com/streamhouse/streamhouse/internal/certs"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// Client holds the connections to a cluster and a cache of topic metadata. Its producers, consumers and admins share
// both. It is safe for concurrent use.
type Client struct {
	cfg       Config
	transport credentials.TransportCredentials
	token     grpc.DialOption
	cluster   *expectedCluster
	metrics   *metrics
	// resetLog reports the offsets that were out of range. It does not discard them by default, because nothing else
	// tells the application that it has missed records.
	resetLog *slog.Logger
	// ctx is canceled by Close. It is the parent context of all background work.
	ctx    context.Context //nolint:containedctx // scoped to the client, not to a request
	cancel context.CancelFunc
	wg     sync.WaitGroup // background goroutines

	conditionalProducers producerPool
	metadataVersion      atomic.Uint64 // counts the updates of topics and leaders
	outdated             atomic.Bool   // see Admin.Outdated

	mu           sync.Mutex
	closed       bool
	conns        map[string]*conn        // by address
	connOrder    []*conn                 // the values of conns that requests may use, in the order of addition
	current      int                     // index in connOrder of the node used for requests that any node can serve
	addrs        map[string]string       // addresses by node ID
	listed       map[string]bool         // IDs of the nodes that metadata has listed since evictedAt
	evictedAt    time.Time               // see evictIfDue
	topics       map[string]*topicMeta   // cached metadata; the values are immutable
	refreshes    map[string]*refreshCall // metadata requests in flight, by topic
	leaders      map[uint32]string       // node IDs by shard
	failingSince time.Time               // start of the current run of failures; zero if the last request succeeded
	lastProbe    time.Time               // when addReadyNodesLocked last started to connect
	lastWarning  time.Time               // when the failures were last logged
	lastStall    time.Time               // when a producer last logged that its records are waiting
}

// New returns a client for the cluster that the nodes in cfg.Addrs belong to. It returns an error if cfg is invalid.
//
// New does not connect, so an unreachable cluster is reported by the first request. Use [Client.Ping] to check the
// connection early. Call [Client.Close] to release the connections.
func New(cfg Config) (*Client, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("client config: %w", err)
	}
	resetLog := cmp.Or(cfg.Logger, slog.Default())
	cfg = cfg.withDefaults()
	transport, err := secure.Credentials(cfg.TLS, certs.ClientFiles(cfg.TLSFiles), cfg.Logger)
	if err != nil {
		return nil, fmt.Errorf("client config: TLSFiles: %w", err)
	}
	token, err := secure.Token(cfg.Token, cfg.TokenFile, cfg.Logger)
	if err != nil {
		return nil, fmt.Errorf("client config: token: %w", err)
	}
	m, err := newMetrics(cfg.Registerer)
	if err != nil {
		return nil, fmt.Errorf("client metrics: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	c := &Client{
		cfg: cfg, transport: transport, token: token, metrics: m, resetLog: resetLog, ctx: ctx, cancel: cancel,
		conns: make(map[string]*conn), addrs: make(map[string]string),
		topics: make(map[string]*topicMeta), leaders: make(map[uint32]string), refreshes: make(map[string]*refreshCall),
		listed: make(map[string]bool), evictedAt: time.Now(), cluster: newExpectedCluster(cfg.ClusterID),
	}
	for _, addr := range cfg.Addrs {
		if _, err := c.connLocked(addr); err != nil {
			return nil, errors.Join(fmt.Errorf("client config: Addrs: %q: %w", addr, err), c.Close())
		}
	}
	return c, nil
}

// Close closes all connections and fails the requests in flight. Close the client's producers and consumers first.
// Calling Close again has no effect.
func (c *Client) Close() error {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil
	}
	c.closed = true
	conns := slices.Collect(maps.Values(c.conns))
	c.mu.Unlock()
	c.cancel()
	c.wg.Wait()
	c.metrics.unregister()
	var errs []error
	for _, n := range conns {
		errs = append(errs, n.grpc.Close())
	}
	return errors.Join(errs...)
}

// connLocked returns the connection to addr, creating it if necessary. The caller must hold c.mu unless c is not shared
// yet.
func (c *Client) connLocked(addr string) (*conn, error) {
	n, err := c.standbyConnLocked(addr)
	if err == nil && !slices.Contains(c.connOrder, n) {
		c.connOrder = append(c.connOrder, n)
	}
	return n, err
}

// standbyConnLocked is like connLocked, but does not let requests fail over to the connection.
func (c *Client) standbyConnLocked(addr string) (*conn, error) {
	if c.closed {
		return nil, ErrClosed
	}
	if n, ok := c.conns[addr]; ok {
		return n, nil
	}
	n, err := newConn(addr, c.cfg, c.transport, c.token, c.cluster)
	if err != nil {
		return nil, err
	}
	c.conns[addr] = n
	return n, nil
}

// addKnownNodesLocked lets requests fail over to all nodes that the client has discovered. The caller must hold c.mu.
func (c *Client) addKnownNodesLocked() {
	for _, addr := range slices.Sorted(maps.Values(c.addrs)) {
		_, _ = c.connLocked(addr) // skip invalid addresses
	}
}

// addReadyNodesLocked starts to connect to the discovered nodes, and lets requests fail over to those that are ready.
// Behind a proxy or NAT, their addresses may be unreachable. The caller must hold c.mu.
func (c *Client) addReadyNodesLocked() {
	for _, addr := range slices.Sorted(maps.Values(c.addrs)) {
		switch n, err := c.standbyConnLocked(addr); {
		case err != nil: // skip invalid addresses
		case n.grpc.GetState() == connectivity.Ready:
			_, _ = c.connLocked(addr) // cannot fail, because the connection exists
		case n.grpc.GetState() == connectivity.Idle:
			n.grpc.Connect()
			c.lastProbe = time.Now()
		}
	}
}

// anyNode returns the connection to use for requests that any node can serve.
func (c *Client) anyNode() (*conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, ErrClosed
	}
	return c.connOrder[c.current], nil
}

// nodeCount returns the number of nodes that requests can fail over to.
func (c *Client) nodeCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.connOrder)
}

const (
	// While all requests fail, the client logs a warning after warnAfter and then every warnInterval.
	warnAfter    = 3 * time.Second
	warnInterval = 15 * time.Second
)

// recordFailure records that a request to n failed, and switches to the next node if n is still the current one.
func (c *Client) recordFailure(n *conn, err error) {
	c.metrics.retries.Inc()
	c.mu.Lock()
	if e, ok := errors.AsType[*Error](err); ok && e.NotSent {
		c.addKnownNodesLocked() // n may be the only node with a connection
	} else if ok && (e.Code == codes.DeadlineExceeded || e.Reason == ErrNoLeader || n.unfit.Load()) {
		c.addReadyNodesLocked()
	}
	c.rotateFromLocked(n)
	if c.failingSince.IsZero() {
		c.failingSince = time.Now()
	}
	lasting := time.Since(c.failingSince) > warnAfter
	c.mu.Unlock()
	if lasting && c.mayWarn(&c.lastWarning) {
		c.cfg.Logger.Warn("requests to the cluster are failing; retrying", "node", n.addr, "err", err)
	}
}

// mayWarn reports whether warnInterval has passed since *last, and if so resets it. c.mu guards *last.
func (c *Client) mayWarn(last *time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(*last) <= warnInterval {
		return false
	}
	*last = time.Now()
	return true
}

// rotateFromLocked switches to the next node if n is the current one. The caller must hold c.mu.
func (c *Client) rotateFromLocked(n *conn) {
	if c.connOrder[c.current] == n {
		c.current = (c.current + 1) % len(c.connOrder)
	}
}

const (
	// rotateFrom polls a new connection every probeInterval, for at most probeTimeout.
	probeInterval = 10 * time.Millisecond
	probeTimeout  = 250 * time.Millisecond
)

// rotateFrom switches to another node if n is the current one. Since n has not failed, the other node must be configured
// or have a ready connection. It waits briefly for new connections, so that the next request does not hang at n.
func (c *Client) rotateFrom(n *conn) {
	for range probeTimeout / probeInterval {
		if c.tryRotateFrom(n) || pause.For(c.ctx, probeInterval) != nil {
			return
		}
	}
}

// tryRotateFrom returns false if n remains the current node, but a new connection may soon be ready.
func (c *Client) tryRotateFrom(n *conn) (done bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.connOrder[c.current] != n {
		return true
	}
	c.addReadyNodesLocked()
	for step := 1; step < len(c.connOrder); step++ {
		i := (c.current + step) % len(c.connOrder)
		next := c.connOrder[i]
		if next.grpc.GetState() == connectivity.Ready || slices.Contains(c.cfg.Addrs, next.addr) && next.lastDialErr() == nil {
			c.current = i
			return true
		}
	}
	return time.Since(c.lastProbe) >= probeTimeout
}

// recordSuccess records that a request succeeded.
func (c *Client) recordSuccess() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failingSince = time.Time{}
}

// Ping returns nil as soon as a node reports that it is ready, or an error if no node is ready. Call Ping at startup to
// detect a wrong address, because [Consumer.Poll] waits for an unreachable cluster without returning an error.
func (c *Client) Ping(ctx context.Context) error {
	_, err := call(ctx, c, idempotent, func(ctx context.Context, n *conn) (struct{}, error) {
		res, err := healthpb.NewHealthClient(n.grpc).Check(ctx, &healthpb.HealthCheckRequest{})
		switch {
		case status.Code(err) == codes.Unimplemented:
			return struct{}{}, nil // the server has no health service, but it responded
		case err == nil && res.GetStatus() != healthpb.HealthCheckResponse_SERVING:
			err = &Error{Code: codes.Unavailable, Message: n.addr + " is not ready"}
		}
		return struct{}{}, err
	})
	return err
}
