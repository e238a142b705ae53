package clienttest_test

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

type (
	request  = streamhousev1.ConsumePartitionsRequest
	response = streamhousev1.ConsumePartitionsResponse
)

// exchange sends a request, and returns the responses of the next second, or the error that has ended the stream.
type exchange func(*request) ([]*response, error)

// testStream runs a test on a virtual clock. Partition 0 of topic t has ten records, which the node returns in pairs,
// and partition 1 has none.
func testStream(t *testing.T, test func(*testing.T, exchange)) {
	t.Helper()
	node := clienttest.New().Start(t)
	c, err := client.New(client.Config{Addrs: []string{node.Addr()}})
	require.NoError(t, err)
	_, err = client.NewAdmin(c).CreateTopic(t.Context(), "t", 2, nil)
	require.NoError(t, err)
	p, err := client.NewProducer(c, client.ProducerConfig{Partitioner: client.Manual})
	require.NoError(t, err)
	for range 10 {
		require.NoError(t, p.Produce(t.Context(), &client.Record{Topic: "t"}, nil))
	}
	require.NoError(t, p.Close(t.Context()))
	require.NoError(t, c.Close())

	synctest.Test(t, func(t *testing.T) {
		l, server := bufconn.Listen(1<<20), grpc.NewServer(grpc.WaitForHandlers(true))
		streamhousev1.RegisterStreamHouseServiceServer(server, node)
		go func() { _ = server.Serve(l) }()
		defer server.Stop()
		conn, err := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
		require.NoError(t, err)
		defer func() { require.NoError(t, conn.Close()) }()
		stream, err := streamhousev1.NewStreamHouseServiceClient(conn).ConsumePartitions(t.Context())
		require.NoError(t, err)
		responses, ended := make(chan *response, 100), make(chan error, 1)
		go func() {
			res, err := stream.Recv()
			for ; err == nil; res, err = stream.Recv() {
				responses <- res
			}
			ended <- err
		}()
		test(t, func(req *request) (got []*response, _ error) {
			require.NoError(t, stream.Send(req))
			for timeout := time.After(time.Second); ; {
				select {
				case res := <-responses:
					got = append(got, res)
				case err := <-ended:
					return got, err
				case <-timeout:
					return got, nil
				}
			}
		})
	})
}

// requireOffsets checks the next offsets of the responses to a request.
func (e exchange) requireOffsets(t *testing.T, req *request, want ...int64) []*response {
	t.Helper()
	responses, err := e(req)
	require.NoError(t, err)
	var got []int64
	for _, res := range responses {
		got = append(got, res.GetNextOffset())
	}
	require.Equal(t, want, got)
	return responses
}

func TestStreamNeedsCreditOfTheStreamAndTheCursor(t *testing.T) {
	testStream(t, func(t *testing.T, e exchange) {
		t.Helper()
		first := e.requireOffsets(t, &request{
			Options: &streamhousev1.ConsumePartitionsOptions{WindowBytes: 1}, Open: []*streamhousev1.Cursor{{Id: 1, Topic: "t", WindowBytes: 1}},
		}, 2)
		require.Len(t, first[0].GetRecords(), 2)
		e.requireOffsets(t, &request{CursorCredits: []*streamhousev1.CursorCredit{{Id: 1, Bytes: first[0].GetUsedBytes()}}})
		e.requireOffsets(t, &request{CreditBytes: 1 << 20}, 4)
		e.requireOffsets(t, &request{CursorCredits: []*streamhousev1.CursorCredit{{Id: 1, Bytes: 1 << 20}}}, 6, 8, 10)
	})
}

func TestStreamPausesReplacesAndClosesCursors(t *testing.T) {
	testStream(t, func(t *testing.T, e exchange) {
		t.Helper()
		e.requireOffsets(t, &request{Open: []*streamhousev1.Cursor{{Id: 1, Topic: "t", Offset: 6}}, Pause: []uint64{1}})
		e.requireOffsets(t, &request{Resume: []uint64{1, 99}}, 8, 10)
		e.requireOffsets(t, &request{Open: []*streamhousev1.Cursor{{Id: 2, Topic: "t"}}, Pause: []uint64{2}})
		e.requireOffsets(t, &request{Open: []*streamhousev1.Cursor{{Id: 3, Topic: "t", Offset: 8}}, Resume: []uint64{2}}, 10)
		e.requireOffsets(t, &request{Close: []uint64{3}, Open: []*streamhousev1.Cursor{{Id: 3, Topic: "t", Partition: 1}}}, 0)
		_, err := e(&request{Open: []*streamhousev1.Cursor{{Id: 3, Topic: "t"}}})
		require.Equal(t, codes.InvalidArgument, status.Code(err))
	})
}

func TestStreamContinuesAfterTheErrorOfACursor(t *testing.T) {
	testStream(t, func(t *testing.T, e exchange) {
		t.Helper()
		got := e.requireOffsets(t, &request{
			Options: &streamhousev1.ConsumePartitionsOptions{HeartbeatInterval: durationpb.New(700 * time.Millisecond)},
			Open:    []*streamhousev1.Cursor{{Id: 1, Topic: "t", Partition: 1, Offset: 5}, {Id: 2, Topic: "t", Offset: 8}},
		}, 0, 0, 10, 0)
		require.Equal(t, []uint32{0, 1}, got[0].GetHeartbeat().GetLedShards())
		require.Equal(t, streamhousev1.ErrorReason_ERROR_REASON_OFFSET_OUT_OF_RANGE, got[1].GetError().GetReason())
		require.Equal(t, "0", got[1].GetError().GetMetadata()["high_watermark"])
		require.NotNil(t, got[3].GetHeartbeat())
	})
}
