package grpc

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"google.golang.org/grpc/metadata"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// The node's own sampler samples nothing here, so every span exists because a caller requested it.
func TestTracingRequiresAuthentication(t *testing.T) {
	const sampled = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	for name, tc := range map[string]struct {
		mode          access.Mode
		token, traced bool
	}{
		"any caller is traced if ACLs are off":    {mode: access.Off, traced: true},
		"an authenticated user is traced":         {mode: access.Enforce, token: true, traced: true},
		"an unauthenticated caller is not traced": {mode: access.Enforce},
	} {
		t.Run(name, func(t *testing.T) {
			spans := tracetest.NewSpanRecorder()
			c := newCluster(t, Config{TracerProvider: sdktrace.NewTracerProvider(
				sdktrace.WithSpanProcessor(spans), sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.NeverSample())))})
			c.meta.FinishUpgrade(t)
			admin, root := c.broker.Auth().Admin(), auth.WithCall(t.Context(), auth.SocketCaller(), "")
			require.NoError(t, admin.CreateUser(root, "root", true))
			_, err := admin.ChangeACLs(root, nil, []access.ACL{{User: access.Anonymous, Type: access.Topics, Name: "t", Operation: access.Write}})
			require.NoError(t, err)
			require.NoError(t, admin.SetMode(root, tc.mode))
			ctx := t.Context()
			if tc.token {
				token, _, err := admin.CreateToken(root, "root", "", 0)
				require.NoError(t, err)
				ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
			}

			_, err = c.client.ProduceBatch(metadata.AppendToOutgoingContext(ctx, "traceparent", sampled), batchOf("1"))
			require.NoError(t, err)
			unarySpans := len(spans.Started())
			require.Equal(t, tc.traced, unarySpans > 0, "unary request")

			s, err := c.client.ProduceStream(ctx)
			require.NoError(t, err)
			require.NoError(t, s.Send(&streamhousev1.ProduceStreamRequest{Traceparent: sampled, Write: &streamhousev1.ProduceStreamRequest_Batch{Batch: batchOf("2")}}))
			require.NoError(t, s.CloseSend())
			res, err := s.Recv()
			require.NoError(t, err)
			require.Nil(t, res.GetError())
			_, err = s.Recv()
			require.Equal(t, io.EOF, err)
			require.Equal(t, tc.traced, len(spans.Started()) > unarySpans, "stream request")
		})
	}
}
