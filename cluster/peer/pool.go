package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/internal/protocodec"
	"github.com/streamhouse/streamhouse/internal/tracing"
)

var (
	// ErrUnknownNode means that the resolver has no address for the node.
	ErrUnknownNode = errors.New("node address is unknown")
	// ErrClosed means that the pool is closed.
	ErrClosed = errors.New("peer pool is closed")
)

// maxMessageBytes limits a message between nodes. It fits the largest client request plus overhead.
const maxMessageBytes = 64 << 20

// unusedConnAge is how long after its last use a connection may be closed. It is far longer than any RPC.
const unusedConnAge = time.Hour

// Config configures a Pool.
type Config struct {
	// Transport opens the connections. Required.
	Transport *transport.Transport
	// Resolver looks up node addresses. Required.
	Resolver transport.Resolver
	// TracerProvider, if set, records spans for RPCs that are made on behalf of a traced request.
	TracerProvider trace.TracerProvider
}

// Pool holds one gRPC connection per address. It is safe for concurrent use.
type Pool struct {
	cfg Config

	mu     sync.Mutex
	conns  map[string]*pooledConn // by address
	closed bool
}

type pooledConn struct {
	*grpc.ClientConn

	usedAt time.Time
}

// New returns an empty pool.
func New(cfg Config) *Pool {
	return &Pool{cfg: cfg, conns: make(map[string]*pooledConn)}
}

// Client returns a client for a node. It does not block, because the first RPC opens the connection. The caller
// must get a new client for each operation, because the pool closes the connections that nobody asks for.
func (p *Pool) Client(nodeID string) (nodev1.NodeServiceClient, error) {
	addr, ok := p.cfg.Resolver.RaftAddr(nodeID)
	if !ok {
		return nil, fmt.Errorf("node %s: %w", nodeID, ErrUnknownNode)
	}
	return p.ClientAt(addr)
}

// ClientAt returns a client for the node with the given Raft address.
func (p *Pool) ClientAt(addr string) (nodev1.NodeServiceClient, error) {
	var unused []*pooledConn
	defer func() { // Close waits for gRPC's goroutines, so it runs without the lock.
		for _, c := range unused {
			_ = c.Close()
		}
	}()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, ErrClosed
	}
	conn := p.conns[addr]
	if conn == nil {
		cc, err := p.dial(addr)
		if err != nil {
			return nil, fmt.Errorf("node at %s: %w", addr, err)
		}
		conn, unused = &pooledConn{ClientConn: cc}, p.takeUnusedLocked() // A new address often replaces an old one.
		p.conns[addr] = conn
	}
	conn.usedAt = time.Now()
	return nodev1.NewNodeServiceClient(conn.ClientConn), nil
}

func (p *Pool) takeUnusedLocked() (unused []*pooledConn) {
	for addr, c := range p.conns {
		if time.Since(c.usedAt) > unusedConnAge {
			unused = append(unused, c)
			delete(p.conns, addr)
		}
	}
	return unused
}

func (p *Pool) dial(addr string) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+addr, append(protocodec.DialOptions(),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return p.cfg.Transport.DialRPC(ctx, addr) }),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.5, Jitter: 0.2, MaxDelay: time.Second},
			MinConnectTimeout: 2 * time.Second,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 3 * time.Second, PermitWithoutStream: true}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes), grpc.MaxCallSendMsgSize(maxMessageBytes)),
		grpc.WithInitialWindowSize(8<<20), grpc.WithInitialConnWindowSize(16<<20),
		grpc.WithUnaryInterceptor(tracing.ChildUnaryClient(p.cfg.TracerProvider)),
	)...)
}

// Close closes all connections, which fails the RPCs in flight. It is idempotent.
func (p *Pool) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	var err error
	for _, c := range p.conns {
		err = errors.Join(err, c.Close())
	}
	clear(p.conns)
	return err
}
