package inflight

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// The tests in this file check assumptions about grpc-go. See the checklist in the package documentation.

const (
	frameSettings = 0x4
	flagAck       = 0x1
)

// recordingConn records the bytes that a client receives.
type recordingConn struct {
	net.Conn

	mu       sync.Mutex
	received []byte // guarded by mu
}

func (c *recordingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.received = append(c.received, b[:n]...)
	return n, err
}

// count returns how many frames of a kind the server has sent, excluding acknowledgements.
func (c *recordingConn) count(kind byte) (n int) {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	for b := c.received; len(b) > 0; {
		h := (*frameHeader)(b)
		if h.kind() == kind && h.flags()&flagAck == 0 {
			n++
		}
		b = b[frameHeaderBytes+h.length():]
	}
	return n
}

func dialRecording(t *testing.T, l *bufconn.Listener) (*grpc.ClientConn, *recordingConn) {
	t.Helper()
	inner, err := l.DialContext(t.Context())
	require.NoError(t, err)
	recorded := &recordingConn{Conn: inner}
	client, err := grpc.NewClient("passthrough:///mem", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return recorded, nil }))
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return client, recorded
}

func TestServerWindowsAreStatic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, recorded := dialRecording(t, newServer(t, 8*mib).inner)
		require.NoError(t, send(t.Context(), client, 4*mib))
		require.Zero(t, recorded.count(framePing), "the server must not estimate the bandwidth")
		require.Equal(t, 1, recorded.count(frameSettings), "the server must not change its initial window")
	})
}

func TestServerResetsRejectedStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, 8*mib)
		client, recorded := dialRecording(t, s.inner)
		err := client.Invoke(t.Context(), rejectedMethod, &wrapperspb.BytesValue{Value: make([]byte, mib)}, &wrapperspb.BytesValue{})
		require.Equal(t, codes.PermissionDenied, status.Code(err))
		synctest.Wait() // The client can get the status before the server has finished with the stream.
		require.Positive(t, recorded.count(frameRSTStream))
		require.Zero(t, s.Requests.Bytes())
	})
}

func TestOversizedMessageIsRejectedByItsPrefix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, mib)
		require.Equal(t, codes.ResourceExhausted, status.Code(send(t.Context(), s.client(t, 0), s.MaxMessageBytes+1)))
		require.Less(t, s.read.Load(), int64(2*windowBytes))
	})
}

func TestUnreadStreamsDoNotExhaustConnWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const unreadMethod = "/test/Unread"
		l := bufconn.Listen(windowBytes)
		g := grpc.NewServer(grpc.InitialWindowSize(windowBytes), grpc.InitialConnWindowSize(2*windowBytes),
			grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
				if method, _ := grpc.MethodFromServerStream(stream); method == unreadMethod {
					<-stream.Context().Done()
				}
				if err := stream.RecvMsg(&wrapperspb.BytesValue{}); err != nil {
					return err
				}
				return stream.SendMsg(&wrapperspb.BytesValue{})
			}))
		var wg sync.WaitGroup
		defer wg.Wait()
		defer g.Stop()
		wg.Go(func() { _ = g.Serve(l) })

		client, _ := dialRecording(t, l)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for range 8 {
			wg.Go(func() {
				_ = client.Invoke(ctx, unreadMethod, &wrapperspb.BytesValue{Value: make([]byte, mib)}, &wrapperspb.BytesValue{})
			})
		}
		synctest.Wait()
		require.NoError(t, send(ctx, client, 1000))
	})
}
