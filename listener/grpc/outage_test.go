package grpc

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/record"
)

func TestAbandonedReadsAreUnavailableOnlyInAnOutage(t *testing.T) {
	for leader, want := range map[string]struct{ unavailable, canceled float64 }{"n2/r": {0, 1}, "": {2, 0}} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, Config{})
			c.shard.Set(func() { c.shard.LeaderID = leader })
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(3*time.Second, cancel)
			_, err := c.client.ConsumeStream(ctx, &streamhousev1.ConsumeStreamRequest{Topic: "t", Follow: true})
			require.NoError(t, err)
			_, err = c.client.Consume(ctx, &streamhousev1.ConsumeRequest{Topic: "t", MaxWait: durationpb.New(time.Minute)})
			require.Error(t, err)
			synctest.Wait()
			require.InDelta(t, want.unavailable, c.counterValue(t, "streamhouse_consumer_errors_total", "", "unavailable", "t"), 0)
			require.InDelta(t, want.canceled, c.counterValue(t, "streamhouse_consumer_errors_total", "", "canceled", "t"), 0)
		})
	}
}

func TestAbandonedWritesAreUnavailableInAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		c.shard.Set(func() { c.shard.LeaderID = "" })
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(10*time.Second, cancel)
		req := &streamhousev1.ProduceRecordBatchesRequest{Topic: "t", RecordBatches: brokertest.RawBatch(t, record.BuilderConfig{ProducerID: -1}, "x")}
		stream, err := c.client.ProduceStream(ctx)
		require.NoError(t, err)
		for range 3 { // The later requests queue up behind the first.
			require.NoError(t, stream.Send(&streamhousev1.ProduceStreamRequest{Write: &streamhousev1.ProduceStreamRequest_RecordBatches{RecordBatches: req}}))
			require.NoError(t, pause.For(ctx, time.Second))
		}
		_, err = c.client.ProduceRecordBatches(ctx, req)
		require.Error(t, err)
		synctest.Wait()
		require.InDelta(t, 4, c.counterValue(t, producerErrors, "unavailable", "t"), 0)
	})
}
