package transport

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/internal/certs"
	"github.com/streamhouse/streamhouse/internal/connlimit"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// Group names a Raft group.
type Group struct{ number int64 }

// Metadata is the metadata group.
var Metadata = Group{-1}

// Shard returns the group of a shard.
func Shard(n uint32) Group { return Group{int64(n)} }

// Shard returns the number of the group's shard; ok is false for the metadata group.
func (g Group) Shard() (number uint32, ok bool) { return uint32(g.number), g != Metadata } //nolint:gosec // The number was converted from a uint32.

// String returns "metadata" or "shard-N".
func (g Group) String() string {
	if g == Metadata {
		return "metadata"
	}
	return "shard-" + strconv.FormatInt(g.number, 10)
}

// Resolver looks up the current address of a node. It must be safe for concurrent use.
type Resolver interface {
	// RaftAddr returns the node's Raft address as host:port, or false if it is unknown.
	RaftAddr(nodeID string) (addr string, ok bool)
}

const (
	// prefaceTimeout limits the preface exchange on an accepted connection.
	prefaceTimeout = 5 * time.Second
	// dialTimeout limits connecting to another node.
	dialTimeout = 5 * time.Second
	// acceptPause is the delay after a failed accept, which usually means that the node is out of file descriptors.
	acceptPause = 50 * time.Millisecond
	// maxHandshakes limits the number of connections that have not completed the TLS handshake and preface, because
	// even an unauthenticated client can open them. A single host may use a quarter of the limit.
	maxHandshakes = 1024
)

// Config configures a Transport.
type Config struct {
	// Addr is the host:port to listen on.
	Addr string
	// Resolver finds other nodes. Required.
	Resolver Resolver
	// Listen and Dial create the TCP connections. They default to the operating system's network.
	Listen func(ctx context.Context, addr string) (net.Listener, error)
	Dial   func(ctx context.Context, addr string) (net.Conn, error)
	// TLS secures the connections. If it is nil, they are plaintext.
	TLS *certs.Port
	// CommitDelay returns how long the shards of this node now hold back their entries. It may be nil.
	CommitDelay func() time.Duration
	// Registerer may be nil.
	Registerer prometheus.Registerer
	// Logger may be nil.
	Logger *slog.Logger
}

func (c *Config) setDefaults() {
	if c.Listen == nil {
		c.Listen = ListenTCP
	}
	if c.Dial == nil {
		c.Dial = DialTCP
	}
}

// Transport accepts and dials the connections between nodes. It is safe for concurrent use.
type Transport struct {
	cfg    Config
	log    *slog.Logger
	lis    net.Listener
	rpc    *connListener
	echoes *connListener

	corruptRequests prometheus.Counter

	mu          sync.Mutex
	clusterID   string
	streams     map[Group]*stream
	handshaking map[net.Conn]struct{} // connections that are exchanging their preface
	closed      bool
	wg          sync.WaitGroup
}

// Listen opens the listener. Call Run to accept connections.
func Listen(ctx context.Context, cfg Config) (*Transport, error) {
	if cfg.Resolver == nil {
		return nil, errors.New("transport: Resolver is required")
	}
	log := cfg.Logger
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	cfg.setDefaults()
	lis, err := cfg.Listen(ctx, cfg.Addr)
	if err != nil {
		return nil, fmt.Errorf("listen for other nodes: %w", err)
	}
	return &Transport{
		cfg: cfg, log: log.With("logger", "transport"), lis: cfg.TLS.Listener(lis), rpc: newConnListener(lis.Addr(), nil), echoes: newConnListener(lis.Addr(), nil),
		streams: make(map[Group]*stream), handshaking: make(map[net.Conn]struct{}), corruptRequests: newCorruptRequests(cfg.Registerer),
	}, nil
}

// Addr returns the address of the listener.
func (t *Transport) Addr() net.Addr { return t.lis.Addr() }

// SetClusterID sets the cluster that this node belongs to. Until then, the node accepts gRPC connections from any
// cluster, but no Raft connections from members of a cluster.
func (t *Transport) SetClusterID(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.clusterID = id
}

// RPCListener returns the listener for node-to-node gRPC connections.
func (t *Transport) RPCListener() net.Listener { return t.rpc }

// Run accepts connections until ctx is done or Close is called.
func (t *Transport) Run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() { _ = t.Close() })
	defer stop()
	defer t.wg.Wait()
	t.wg.Go(t.serveEchoes)
	defer func() { _ = t.echoes.Close() }()
	handshakes := connlimit.Limiter{Total: maxHandshakes, PerHost: maxHandshakes / 4}
	for {
		conn, err := t.lis.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			t.log.Warn("failed to accept a connection; retrying", "error", err)
			_ = pause.For(ctx, acceptPause)
			continue
		}
		release, err := handshakes.Admit(conn.RemoteAddr())
		if err != nil {
			t.log.Warn("too many concurrent handshakes on the Raft port; closing the new connection", "from", conn.RemoteAddr().String(), "error", err)
		}
		if err != nil || !t.track(conn) {
			_ = conn.Close()
			continue
		}
		t.wg.Go(func() {
			defer release()
			t.handleConn(conn)
		})
	}
}

// Close closes the listener and every connection. It is idempotent.
func (t *Transport) Close() error {
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		return nil
	}
	t.closed = true
	streams := t.streams
	t.streams = map[Group]*stream{}
	for c := range t.handshaking {
		_ = c.Close()
	}
	t.mu.Unlock()
	err := t.lis.Close()
	for _, s := range streams {
		_ = s.Close()
	}
	_ = t.rpc.Close()
	return err
}

func (t *Transport) track(c net.Conn) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.handshaking[c] = struct{}{}
	return true
}

func (t *Transport) untrack(c net.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.handshaking, c)
}

// handleConn reads the preface of a connection and either routes or rejects it.
func (t *Transport) handleConn(conn net.Conn) {
	defer t.untrack(conn)
	_ = conn.SetDeadline(time.Now().Add(prefaceTimeout))
	p, err := readPreface(conn)
	response := rejectedVersion
	var to *connListener
	if err == nil {
		to, response = t.route(p)
	} else if !errors.Is(err, ErrVersion) {
		_ = conn.Close()
		return
	}
	_, err = conn.Write([]byte{byte(response)})
	_ = conn.SetDeadline(time.Time{})
	if err != nil || to == nil || !to.deliver(conn) {
		_ = conn.Close()
	}
}

// route returns the listener for a connection's preface, or nil and the reason for the rejection.
func (t *Transport) route(p preface) (*connListener, prefaceStatus) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p.clusterID != t.clusterID && (p.kind != kindRPC || (p.clusterID != "" && t.clusterID != "")) {
		return nil, rejectedCluster
	}
	if p.kind == kindRPC {
		return t.rpc, accepted
	}
	if p.kind == kindEcho {
		return t.echoes, accepted
	}
	s := t.streams[p.group]
	if s == nil {
		return nil, rejectedGroup
	}
	if s.replicaID != p.replicaID {
		return nil, rejectedReplica
	}
	return s.conns, accepted
}

// DialRPC opens a connection for node-to-node calls.
func (t *Transport) DialRPC(ctx context.Context, addr string) (net.Conn, error) {
	return t.dial(ctx, addr, preface{kind: kindRPC, group: Metadata})
}

// dial connects and exchanges the preface. A host name is resolved on every call.
func (t *Transport) dial(ctx context.Context, addr string, p preface) (net.Conn, error) {
	return t.dialTuned(ctx, addr, p, nil)
}

// dialTuned passes the socket to tune before it is used, unless tune is nil.
func (t *Transport) dialTuned(ctx context.Context, addr string, p preface, tune func(net.Conn)) (net.Conn, error) {
	t.mu.Lock()
	p.clusterID = t.clusterID
	t.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := t.cfg.Dial(ctx, addr)
	if err == nil {
		if tune != nil {
			tune(conn)
		}
		conn, err = t.cfg.TLS.Connect(ctx, conn)
	}
	if err != nil {
		return nil, err
	}
	if err := exchangePreface(ctx, conn, p); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("connect to %s at %s: %w", p.group, addr, err)
	}
	return conn, nil
}

func exchangePreface(ctx context.Context, conn net.Conn, p preface) error {
	b, err := p.encode()
	if err != nil {
		return err
	}
	deadline, _ := ctx.Deadline()
	if err := conn.SetDeadline(deadline); err != nil {
		return err
	}
	if _, err := conn.Write(b); err != nil {
		return err
	}
	var response [1]byte
	if _, err := conn.Read(response[:]); err != nil {
		return err
	}
	if err := prefaceStatus(response[0]).err(); err != nil {
		return err
	}
	return conn.SetDeadline(time.Time{})
}
