package node

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// slowConn reads 100 KB per second.
type slowConn struct{ net.Conn }

func (c slowConn) Read(b []byte) (int, error) {
	_ = pause.For(context.Background(), 100*time.Millisecond)
	return c.Conn.Read(b[:min(len(b), 10_000)])
}

// Like nginx, the client grants a window far above what it can read soon, so a ping waits behind the responses.
func TestSlowReaderWithLargeWindowStaysConnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const responses = 100
		serve := func(_ any, stream grpc.ServerStream) (err error) {
			for i := 0; i < responses && err == nil; i++ {
				err = stream.SendMsg(wrapperspb.Bytes(make([]byte, 100_000)))
			}
			return err
		}
		l, server := bufconn.Listen(1<<20), grpc.NewServer(append(clientServerOptions(), grpc.UnknownServiceHandler(serve))...)
		done := make(chan error, 1)
		go func() { done <- server.Serve(l) }()
		conn, err := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithInitialWindowSize(1<<30), grpc.WithInitialConnWindowSize(1<<30),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
				c, err := l.DialContext(ctx)
				return slowConn{c}, err
			}))
		require.NoError(t, err)
		defer func() {
			require.NoError(t, conn.Close())
			server.Stop()
			require.NoError(t, <-done)
			require.NoError(t, pause.For(t.Context(), time.Second)) // The last read must end within the bubble.
		}()

		stream, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, "/test/Read")
		require.NoError(t, err)
		for range responses {
			require.NoError(t, stream.RecvMsg(&wrapperspb.BytesValue{}))
		}
		require.ErrorIs(t, stream.RecvMsg(&wrapperspb.BytesValue{}), io.EOF)
	})
}
