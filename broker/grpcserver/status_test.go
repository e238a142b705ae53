package grpcserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
)

var errTest = errors.New("test error")

// Every reason survives the conversion to a status and back.
func TestEveryReasonRoundTrips(t *testing.T) {
	for n, name := range streamhousev1.ErrorReason_name {
		errReason := reason.Reason(n)
		t.Run(name, func(t *testing.T) {
			want, ok := reasonCodes[errReason]
			require.True(t, ok, "every reason needs a code")
			in := &reason.Error{Reason: errReason, Message: "what happened", Metadata: map[string]string{"k": "v"}}
			st := status.Convert(ToStatus(fmt.Errorf("wrapped: %w", in)))
			require.Equal(t, want, st.Code())
			require.Equal(t, "what happened", st.Message())
			var info *errdetails.ErrorInfo
			retry := false
			for _, d := range st.Details() {
				switch d := d.(type) {
				case *errdetails.ErrorInfo:
					info = d
				case *errdetails.RetryInfo:
					retry = d.GetRetryDelay().AsDuration() > 0
				}
			}
			require.Equal(t, "streamhouse", info.GetDomain())
			require.NotContains(t, info.GetReason(), "ERROR_REASON")
			require.Equal(t, want == codes.ResourceExhausted, retry, "only RESOURCE_EXHAUSTED has RetryInfo")
			if errReason == reason.None {
				return
			}
			back := reason.Of(FromStatus(st.Err(), true))
			require.Equal(t, errReason, back.Reason)
			require.Equal(t, in.Metadata, back.Metadata)
			require.Equal(t, in.Message, back.Message)
			require.Equal(t, st.Code(), status.Code(ToStatus(back)), "forwarding keeps the code")
		})
	}
}

// TestErrorsAreDocumented checks that docs/reference/errors.md matches the code.
func TestErrorsAreDocumented(t *testing.T) {
	text, err := os.ReadFile("../../docs/reference/errors.md")
	require.NoError(t, err)
	for errReason, code := range reasonCodes {
		if errReason == reason.None {
			continue
		}
		row := fmt.Sprintf("| `%s` | `%s` |", ReasonName(errReason), wireCode(code))
		require.Contains(t, string(text), row)
	}
}

// wireCode returns the name of a code as the gRPC specification spells it.
func wireCode(c codes.Code) string {
	if c == codes.Canceled {
		return "CANCELLED"
	}
	var out strings.Builder
	for i, r := range c.String() {
		if i > 0 && r >= 'A' && r <= 'Z' {
			out.WriteByte('_')
		}
		out.WriteRune(r)
	}
	return strings.ToUpper(out.String())
}

func TestToStatusOfOtherErrors(t *testing.T) {
	require.NoError(t, ToStatus(nil))
	require.NoError(t, FromStatus(nil, true))
	require.Equal(t, codes.Unimplemented, status.Code(ToStatus(status.Error(codes.Unimplemented, "x"))), "a status from gRPC is unchanged")
	require.Equal(t, codes.DeadlineExceeded, status.Code(ToStatus(context.DeadlineExceeded)))
	require.Equal(t, codes.Unavailable, status.Code(ToStatus(errors.Join(shard.ErrUnknownOutcome, context.DeadlineExceeded))))
	long := status.Convert(ToStatus(&reason.Error{Message: strings.Repeat("ä", 5000) + "\xff"}))
	require.LessOrEqual(t, len(long.Message()), maxMessageBytes+len("…"))
}

func TestFromStatusWithoutReason(t *testing.T) {
	tests := []struct {
		code codes.Code
		sent bool
		want reason.Reason
	}{
		{codes.Unavailable, false, reason.NoLeader},
		{codes.DeadlineExceeded, false, reason.NoLeader},
		{codes.Unavailable, true, reason.OutcomeUnknown},
		{codes.DeadlineExceeded, true, reason.OutcomeUnknown},
		{codes.Internal, true, reason.OutcomeUnknown},
		{codes.Unimplemented, true, reason.NotLeader},
		{codes.ResourceExhausted, true, reason.RequestTooLarge},
	}
	for _, tt := range tests {
		require.Equal(t, tt.want, reason.Of(FromStatus(status.Error(tt.code, "x"), tt.sent)).Reason, "%s %t", tt.code, tt.sent)
	}
}

// The broker's retries rely on this behavior of gRPC: an RPC that never got a connection has no peer, and an RPC whose
// connection broke has one.
func TestPeerShowsWhetherRPCWasSent(t *testing.T) {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	serveDone := make(chan struct{})
	s := grpc.NewServer()
	started := make(chan struct{})
	nodev1.RegisterNodeServiceServer(s, &blockingNode{started: started})
	go func() {
		defer close(serveDone)
		_ = s.Serve(l)
	}()
	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	client := nodev1.NewNodeServiceClient(conn)
	go func() {
		<-started
		s.Stop()
	}()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	var p peer.Peer
	_, err = client.Append(ctx, &nodev1.AppendRequest{}, grpc.Peer(&p))
	require.Error(t, err)
	require.NotNil(t, p.Addr, "the connection broke during the RPC")
	<-serveDone

	p = peer.Peer{}
	_, err = client.Append(ctx, &nodev1.AppendRequest{}, grpc.Peer(&p))
	require.Equal(t, codes.Unavailable, status.Code(err))
	require.Nil(t, p.Addr, "the server is down")
}

// blockingNode is a node whose Append blocks until it is canceled.
type blockingNode struct {
	nodev1.UnimplementedNodeServiceServer

	started chan struct{}
}

func (n *blockingNode) Append(ctx context.Context, _ *nodev1.AppendRequest) (*nodev1.AppendResponse, error) {
	close(n.started)
	<-ctx.Done()
	return nil, ctx.Err()
}
