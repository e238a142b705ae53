package client

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client/internal/secure"
	"github.com/streamhouse/streamhouse/internal/protocodec"
	"github.com/streamhouse/streamhouse/internal/tracing"
)

// maxMessageBytes limits the size of a gRPC message. The limit is high because a fetch always returns at least one
// record, regardless of the record's size.
const maxMessageBytes = 64 << 20

// The flow control windows are large enough for the credit of a partition. With gRPC's default windows, which start
// at 64 KiB, fetches over TLS are slower.
const (
	streamWindowBytes = 2 * largeFetchBytes
	connWindowBytes   = 2 * streamWindowBytes
)

// The client pings a connection that has RPCs in flight and has been idle for keepaliveAfter, and closes it if no reply
// arrives within keepaliveTimeout. Nodes allow one ping every 5 s.
const (
	keepaliveAfter   = 10 * time.Second
	keepaliveTimeout = 5 * time.Second
)

// conn is a connection to one node. It connects lazily.
type conn struct {
	addr string
	grpc *grpc.ClientConn
	// connect is Config.Dial.
	connect      func(ctx context.Context, addr string) (net.Conn, error)
	hasTokenFile bool
	cluster      *expectedCluster
	log          *slog.Logger
	// clientID is Config.ClientID, encoded for its header.
	clientID string
	// unfit is set if the node's last response advised the client to prefer other nodes.
	unfit atomic.Bool
	// responded is set once a request has succeeded.
	responded atomic.Bool
	// receivedBytes counts the bytes that have arrived from the node, for all RPCs.
	receivedBytes atomic.Uint64

	mu      sync.Mutex
	dialErr error    // error of the last dial, or nil; guarded by mu
	socket  net.Conn // result of the last successful dial; guarded by mu
	// handshakeErr is the Err method of the context of the handshake in progress, or nil. handshakeTimedOut describes the
	// last handshake that has ended. Guarded by mu.
	handshakeErr      func() error
	handshakeTimedOut bool
	// See leaveForeignNode. Guarded by mu.
	foreignUntil, lastForeignWarning time.Time
}

func newConn(
	addr string, cfg Config, transport credentials.TransportCredentials, token grpc.DialOption, cluster *expectedCluster,
) (*conn, error) {
	n := &conn{addr: addr, connect: cfg.Dial, hasTokenFile: cfg.TokenFile != "", cluster: cluster, log: cfg.Logger}
	n.clientID = url.PathEscape(cfg.ClientID)
	opts := []grpc.DialOption{
		grpc.WithContextDialer(n.dial), grpc.WithUserAgent(userAgent()),
		grpc.WithTransportCredentials(countingCredentials{transport, &n.receivedBytes}), token,
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: firstBackoff, Multiplier: 1.6, Jitter: 0.2, MaxDelay: maxBackoff},
			MinConnectTimeout: cfg.DialTimeout,
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes), grpc.MaxCallSendMsgSize(maxMessageBytes)),
		grpc.WithInitialWindowSize(streamWindowBytes), grpc.WithInitialConnWindowSize(connWindowBytes),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveAfter, Timeout: keepaliveTimeout}),
		grpc.WithUnaryInterceptor(n.unary),
		grpc.WithStreamInterceptor(n.stream),
	}
	if cfg.TracerProvider != nil {
		opts = append(opts, grpc.WithStatsHandler(
			tracing.ClientHandler(cfg.TracerProvider, cfg.Propagator, streamhousev1.StreamHouseService_ProduceStream_FullMethodName)))
	}
	cc, err := grpc.NewClient("passthrough:///"+addr, slices.Concat(opts, protocodec.DialOptions())...)
	n.grpc = cc
	return n, err
}

// wakeup signals a goroutine that there may be work. A signal sent while the goroutine is busy is kept until the
// goroutine next receives from the channel.
type wakeup chan struct{}

func newWakeup() wakeup { return make(wakeup, 1) }

func (w wakeup) notify() {
	select {
	case w <- struct{}{}:
	default:
	}
}

// api bundles the gRPC services of a node. Its methods return errors of type *Error.
type api struct {
	streamhousev1.StreamHouseServiceClient
	streamhousev1.ClusterServiceClient
	streamhousev1.SecurityServiceClient
	streamhousev1.SchemaServiceClient
	streamhousev1.ScalingServiceClient
	streamhousev1.MirrorServiceClient
	streamhousev1.QueueServiceClient
}

func (n *conn) api() api {
	return api{
		streamhousev1.NewStreamHouseServiceClient(n.grpc), streamhousev1.NewClusterServiceClient(n.grpc), streamhousev1.NewSecurityServiceClient(n.grpc),
		streamhousev1.NewSchemaServiceClient(n.grpc), streamhousev1.NewScalingServiceClient(n.grpc), streamhousev1.NewMirrorServiceClient(n.grpc),
		streamhousev1.NewQueueServiceClient(n.grpc),
	}
}

func (n *conn) dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := n.connect(ctx, addr)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.noteHandshakeLocked()
	if n.dialErr = err; err == nil {
		n.socket, n.handshakeErr = c, ctx.Err // gRPC also uses ctx for the handshake, and cancels it afterward.
	} else {
		n.handshakeTimedOut = false
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		n.dialErr = op.Err // drop the address, which the final message already contains
	}
	return c, err
}

// errHandshakeTimeout means that a host accepted the connection and then sent nothing, as it does for a paused process.
// gRPC reports that in the same way as a server of another protocol.
var errHandshakeTimeout = errors.New("the handshake timed out")

// lastDialErr returns why the last attempt to connect failed, if it did so in the dial or with errHandshakeTimeout.
func (n *conn) lastDialErr() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.noteHandshakeLocked(); n.handshakeTimedOut {
		return errHandshakeTimeout
	}
	return n.dialErr
}

// neverReached reports whether the address has never led to a node of the cluster, and still does not. gRPC keeps
// trying to connect in the background.
func (n *conn) neverReached() bool {
	return !n.responded.Load() && (n.grpc.GetState() == connectivity.TransientFailure || n.isForeign())
}

func (n *conn) noteHandshakeLocked() {
	if n.handshakeErr != nil && n.handshakeErr() != nil {
		n.handshakeTimedOut, n.handshakeErr = errors.Is(n.handshakeErr(), context.DeadlineExceeded), nil
	}
}

// isUnreachable reports whether a request failed with err because it could not connect. A node that is only slow to
// complete the handshake does not count, because it may resume at any time.
func (n *conn) isUnreachable(err error) bool {
	return notSent(err) && status.Code(err) == codes.Unavailable && !errors.Is(n.lastDialErr(), errHandshakeTimeout)
}

func (n *conn) unary(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	if n.isForeign() {
		return n.foreignError()
	}
	ctx = n.withHeaders(ctx)
	var remote peer.Peer // set only if the request was sent on a connection
	var trailer metadata.MD
	opts = append(opts, grpc.Peer(&remote), grpc.Trailer(&trailer))
	err := invoke(ctx, method, req, reply, cc, opts...)
	n.unfit.Store(len(trailer[streamhousev1.UnfitTrailer]) > 0)
	if n.hasTokenFile && status.Code(err) == codes.Unauthenticated { // the token may have been rotated
		err = invoke(secure.WithTokenReload(ctx), method, req, reply, cc, opts...)
	}
	return n.noteResult(n.checkResponse(trailer, fromStatus(err, n.addr, remote.Addr != nil, n.lastDialErr())))
}

// noteResult records the result of a request, and returns it.
func (n *conn) noteResult(err error) error {
	if err == nil && !n.responded.Load() {
		n.responded.Store(true)
	}
	return err
}

func (n *conn) stream(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	if n.isForeign() {
		return nil, n.foreignError()
	}
	s, err := open(secure.WithTokenReload(n.withHeaders(ctx)), desc, cc, method, opts...)
	if err != nil {
		return nil, fromStatus(err, n.addr, false, n.lastDialErr())
	}
	return &clientStream{s, n}, nil
}

// clientStream converts the errors of a stream to *Error.
type clientStream struct {
	grpc.ClientStream

	conn *conn
}

// SendMsg implements grpc.ClientStream.
func (s *clientStream) SendMsg(m any) error {
	return fromStatus(s.ClientStream.SendMsg(m), s.conn.addr, true, nil)
}

// RecvMsg implements grpc.ClientStream.
func (s *clientStream) RecvMsg(m any) error {
	return s.conn.noteResult(s.conn.checkRejection(fromStatus(s.ClientStream.RecvMsg(m), s.conn.addr, true, nil)))
}
