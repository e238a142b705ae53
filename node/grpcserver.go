package node

import (
	"context"
	"errors"
	"math"
	"net"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/internal/buffers"
	"github.com/streamhouse/streamhouse/internal/protocodec"
)

const (
	clientGracePeriod = 10 * time.Second
	nodeGracePeriod   = 3 * time.Second
	failedGracePeriod = 200 * time.Millisecond
	// minIdleTime gives clients on slow links time to learn that the node is stopping.
	minIdleTime = time.Second
	idleTick    = 50 * time.Millisecond
)

// clientPingTimeout is how long a client may take to answer a ping. The ping waits behind the records that were sent
// before it. A proxy such as nginx allows more of those than the socket buffers hold, and reads them only as fast as
// its own client does, so a late answer says nothing about the connection. A dead host does not acknowledge the ping,
// so TCP gives up on it sooner, by default after about 15 minutes on Linux. Package inflight disconnects a stalled
// client whose memory others need.
const clientPingTimeout = time.Hour

// clientServerOptions returns the options of the client-facing server, other than interceptors and limits.
func clientServerOptions() []grpc.ServerOption {
	return append(protocodec.ServerOptions(),
		grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 30 * time.Second, Timeout: clientPingTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
		grpc.ConnectionTimeout(10*time.Second),
	)
}

// Limits per client connection. An older consumer opens one stream for each of its partitions.
const (
	maxStreams     = 16 << 10
	maxHeaderBytes = 32 << 10
)

// connectionLimits returns the per-connection limits. They apply only with TLS, so that an upgrade does not limit
// existing plaintext clusters.
func (n *Node) connectionLimits() []grpc.ServerOption {
	if n.ports.grpc == nil {
		return nil
	}
	return []grpc.ServerOption{grpc.MaxConcurrentStreams(maxStreams), grpc.MaxHeaderListSize(maxHeaderBytes), grpc.Creds(handshakeFirst{insecure.NewCredentials()})}
}

// maxWaitingBytes returns the memory limit for queued requests. Like connectionLimits, it applies only with TLS. It is
// far above the in-flight limit, because a few dozen busy producers are enough to reach the in-flight limit.
func (n *Node) maxWaitingBytes() int64 {
	if n.ports.grpc == nil {
		return 0
	}
	return 256 << 20
}

// handshakeFirst completes the listener's TLS handshake before gRPC allocates buffers for a connection. Otherwise an
// idle, unauthenticated client would hold 290 KiB.
type handshakeFirst struct {
	credentials.TransportCredentials
}

// ServerHandshake implements credentials.TransportCredentials.
func (h handshakeFirst) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if _, err := c.Read(nil); err != nil {
		return nil, nil, err
	}
	return h.TransportCredentials.ServerHandshake(c)
}

// nodeServerOptions returns the options of the node-to-node server, other than interceptors and limits.
func nodeServerOptions() []grpc.ServerOption {
	return append(protocodec.ServerOptions(),
		grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}),
	)
}

// gracefulStop tells clients to disconnect, waits up to grace for requests in flight, and then closes all connections.
// It stops waiting early once idle has returned true for minIdleTime, so that idle streams do not delay the shutdown.
func gracefulStop(s *grpc.Server, grace time.Duration, idle func() bool) {
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	var wg sync.WaitGroup
	wg.Go(func() {
		awaitIdle(ctx, idle)
		s.Stop()
	})
	s.GracefulStop()
	cancel()
	wg.Wait()
}

// awaitIdle returns once idle has been true for minIdleTime, or when ctx is done.
func awaitIdle(ctx context.Context, idle func() bool) {
	tick := time.NewTicker(idleTick)
	defer tick.Stop()
	for lastBusy := time.Now(); time.Since(lastBusy) < minIdleTime; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if !idle() {
			lastBusy = time.Now()
		}
	}
}

// clientListener attaches the caller's identity to each connection and counts the open connections. A stats.Handler
// could count them too, but gRPC would then allocate for every request.
type clientListener struct {
	net.Listener

	open     prometheus.Gauge
	callerOf func(net.Conn) auth.Caller
}

// Accept implements net.Listener.
func (l *clientListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.open.Inc()
	return &clientConn{countedConn{Conn: c, onClose: sync.OnceFunc(l.open.Dec)}, sync.OnceValue(func() auth.Caller { return l.callerOf(c) })}, nil
}

type clientConn struct {
	countedConn

	caller func() auth.Caller
}

// Caller implements auth.Conn.
func (c *clientConn) Caller() auth.Caller { return c.caller() }

// countedConn is a connection that calls onClose when it is closed.
type countedConn struct {
	net.Conn

	onClose func()
}

// WriteBuffers implements buffers.Writer.
func (c *countedConn) WriteBuffers(b *net.Buffers) (int64, error) { return buffers.Write(c.Conn, b) }

// CloseWrite shuts down the sending side of a TCP connection.
func (c *countedConn) CloseWrite() error {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		return tcp.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Close implements net.Conn.
func (c *countedConn) Close() error {
	c.onClose()
	return c.Conn.Close()
}

// gracePeriod returns how long requests in flight may take to finish: d normally, and much less after a fatal error.
func (n *Node) gracePeriod(d time.Duration) time.Duration {
	if n.failed.Load() {
		return failedGracePeriod
	}
	return d
}
