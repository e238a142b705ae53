package grpc

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/storage/record"
)

func TestQueueIsServedByANodeWithoutShards(t *testing.T) {
	c, ctx := newCluster(t, Config{}), t.Context()
	c.meta.CreateQueue(t, "q", nil, "t")
	_, err := c.client.ProduceRecordBatches(ctx, &streamhousev1.ProduceRecordBatchesRequest{
		Topic: "t", RecordBatches: brokertest.RawBatch(t, record.BuilderConfig{ProducerID: -1}, "first", "second"),
	})
	require.NoError(t, err)

	queues := streamhousev1.NewQueueServiceClient(c.conn)
	got, err := queues.Receive(ctx, &streamhousev1.ReceiveRequest{Queue: "q", MaxWaitMs: 20_000})
	require.NoError(t, err)
	require.Len(t, got.GetDeliveries(), 1)
	require.Equal(t, "first", string(got.GetDeliveries()[0].GetRecord().GetValue()))

	accept := &streamhousev1.Settlement{Receipt: got.GetDeliveries()[0].GetReceipt(), Action: streamhousev1.SettleAction_SETTLE_ACTION_ACCEPT}
	settled, err := queues.Settle(ctx, &streamhousev1.SettleRequest{Queue: "q", Settlements: []*streamhousev1.Settlement{accept, accept}})
	require.NoError(t, err)
	require.Nil(t, settled.GetResults()[0].GetError())
	require.Equal(t, streamhousev1.ErrorReason_ERROR_REASON_ALREADY_SETTLED, settled.GetResults()[1].GetError().GetReason())

	client := brokertest.ListClients(c.broker.Auth().Clients())["grpc-go "+grpc.Version+"@ANONYMOUS"]
	require.Equal(t, []string{"q"}, client.GetGroups())
	require.EqualValues(t, len("first"), client.GetTotals().GetReadBytes())
	require.EqualValues(t, len("firstsecond"), client.GetTotals().GetWrittenBytes(), "a forwarded write counts on this node")
}

func TestFailedQueueRequestsAreCounted(t *testing.T) {
	c := newCluster(t, Config{})
	queues := streamhousev1.NewQueueServiceClient(c.conn)
	_, err := queues.Receive(t.Context(), &streamhousev1.ReceiveRequest{})
	require.Equal(t, codes.InvalidArgument, status.Code(err))
	_, err = queues.Settle(t.Context(), &streamhousev1.SettleRequest{})
	require.Equal(t, codes.InvalidArgument, status.Code(err))
	c.awaitCounter(t, 2, "streamhouse_consumer_errors_total", "", "invalid", "")
}
