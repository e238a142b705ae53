package kafka

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/admin"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/queue"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/disk"
	"github.com/streamhouse/streamhouse/internal/lru"
)

// Config configures a Server. Broker and Admin must be set.
type Config struct {
	Broker *broker.Broker
	Admin  *admin.Admin
	// NodeID is the id of this node.
	NodeID string
	// MaxInflightBytes limits the total size of the requests in flight. The same limit applies separately to their
	// decoded form, and to responses. The default is 64 MiB.
	MaxInflightBytes int64
	// MaxRequestBytes limits the size of a request, and the total size of the records in a response. One produce
	// request at a time may exceed it. The default is 16 MiB.
	MaxRequestBytes int
	// AutoCreatePartitions is the partition count of automatically created topics. Zero disables automatic creation.
	AutoCreatePartitions int32
	// GroupRetention is how long a group without members is kept. It is reported as offsets.retention.minutes, and used
	// for the offset expiry of OffsetCommit v1.
	GroupRetention time.Duration
	// MaxTransactionTimeout limits the transaction timeout that a producer may request. The default is one hour.
	MaxTransactionTimeout time.Duration
	// TransactionalIDRetention is reported as transactional.id.expiration.ms. The default is txn.DefaultIDRetention.
	TransactionalIDRetention time.Duration
	// DisableConnectionRule executes transactional requests regardless of the connection on which they arrive; see
	// txn.ErrStaleConnection.
	DisableConnectionRule bool
	// Isolated reports whether the cluster may be working without this node. It may be nil.
	Isolated func() bool
	// Logger receives the server's log. If it is nil, nothing is logged.
	Logger *slog.Logger
	// LogLevel is the level of the node's log, which administrators may change. If it is nil, the node has no loggers
	// to configure.
	LogLevel *slog.LevelVar
	// Registerer registers the server's metrics. It may be nil.
	Registerer prometheus.Registerer
}

const (
	defaultMaxInflightBytes      = 64 << 20
	defaultMaxTransactionTimeout = time.Hour
)

// Server serves Kafka clients on one node. It is safe for concurrent use.
type Server struct {
	cfg          Config
	log          *slog.Logger
	broker       *broker.Broker
	admin        *admin.Admin
	locator      *locate.Locator
	auth         *auth.Authorizer
	apis         map[kmsg.Key]api
	sessions     *sessionCache
	requests     *inflight.Limiter
	decoded      *inflight.Limiter // what the requests need once they are decoded
	responses    *inflight.Limiter
	oversized    chan struct{} // a semaphore, held while a request above MaxRequestBytes is in flight
	stallTimeout time.Duration
	fetchMetrics fetchMetrics
	gaps         sequenceGaps
	software     *lru.Cache[softwareKey, string] // what each client has reported in ApiVersions

	queues        *queue.Service
	shareSessions *shareSessions

	forwarding     forwarding
	forwardMetrics forwardMetrics

	accepted          atomic.Uint64 // the number of connections that were ever accepted
	staleConnections  prometheus.Counter
	lookupConnections prometheus.Counter
	leaderless        prometheus.Counter

	mu        sync.Mutex
	closed    bool                    // guarded by mu
	conns     map[*conn]struct{}      // guarded by mu
	listeners map[net.Listener]string // guarded by mu; maps each listener to its name
	wg        sync.WaitGroup
}

// NewServer returns a server. It accepts no connections until Serve is called.
func NewServer(cfg Config) (*Server, error) {
	if cfg.Broker == nil || cfg.Admin == nil {
		return nil, errors.New("kafka: Broker and Admin must be set")
	}
	if cfg.MaxInflightBytes <= 0 {
		cfg.MaxInflightBytes = defaultMaxInflightBytes
	}
	if cfg.MaxRequestBytes <= 0 {
		cfg.MaxRequestBytes = routing.DefaultMaxRequestBytes
	}
	if cfg.MaxTransactionTimeout <= 0 {
		cfg.MaxTransactionTimeout = defaultMaxTransactionTimeout
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	responses, decoded := inflight.NewLimiter(cfg.MaxInflightBytes), inflight.NewSoftLimiter(cfg.MaxInflightBytes)
	registerDecodedGauge(cfg.Registerer, decoded)
	shareSessions := newShareSessions(cfg.Admin.QueueService())
	registerShareSessionGauge(cfg.Registerer, shareSessions)
	return &Server{
		admin: cfg.Admin, locator: cfg.Broker.Locator(), queues: cfg.Admin.QueueService(), shareSessions: shareSessions,
		cfg: cfg, log: cfg.Logger.With("logger", "kafka"), broker: cfg.Broker, auth: cfg.Broker.Auth(), apis: apis(), sessions: newSessionCache(),
		requests: inflight.NewLimiter(cfg.MaxInflightBytes), responses: responses, fetchMetrics: newFetchMetrics(cfg.Registerer, responses),
		oversized: make(chan struct{}, 1), forwardMetrics: newForwardMetrics(cfg.Registerer), lookupConnections: newLookupConnectionCounter(cfg.Registerer),
		leaderless: newLeaderlessCounter(cfg.Registerer), software: lru.New[softwareKey, string](),
		staleConnections: newStaleConnectionCounter(cfg.Registerer), decoded: decoded,
		stallTimeout: stallTimeout, conns: make(map[*conn]struct{}), listeners: make(map[net.Listener]string),
	}, nil
}

// Serve accepts connections on l until the listener fails or Close is called. It returns nil after Close.
//
// name is the listener's name in the cluster metadata. Clients of this listener receive the addresses that the other
// nodes advertise under the same name.
func (s *Server) Serve(ctx context.Context, name string, l net.Listener) error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return l.Close()
	}
	s.listeners[l] = name
	s.mu.Unlock()
	for {
		var nc net.Conn
		err := disk.RetryOpen(func() (err error) { // running out of file descriptors is temporary
			nc, err = l.Accept()
			return err
		})
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return err
		}
		ctx, cancel := context.WithCancel(ctx)
		c := newConn(s, nc, name, cancel)
		if !s.add(c) {
			cancel()
			return nc.Close()
		}
		s.wg.Go(func() {
			defer s.remove(c)
			c.serve(ctx)
		})
	}
}

// Connections returns the number of open connections.
func (s *Server) Connections() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

func (s *Server) add(c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.conns[c] = struct{}{}
	}
	return !s.closed
}

func (s *Server) remove(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
}

// Close stops accepting connections and requests. It waits up to grace for the requests in flight to complete, and then
// closes all connections.
func (s *Server) Close(grace time.Duration) error {
	s.shareSessions.stop()
	s.mu.Lock()
	s.closed = true
	var errs []error
	for l := range s.listeners {
		if err := l.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	for c := range s.conns {
		c.drain()
	}
	s.mu.Unlock()
	graceTimer := time.AfterFunc(grace, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for c := range s.conns {
			c.abort()
		}
	})
	defer graceTimer.Stop()
	s.wg.Wait()
	return errors.Join(errs...)
}
