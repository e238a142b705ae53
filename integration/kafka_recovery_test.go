package integration_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/storage/record"
)

// A log start offset in the middle of a batch survives a crash and a recovery from the bucket, and gRPC consumers honor
// it. A Kafka producer can continue with its next sequence number after the crash and after the recovery.
func TestKafkaWritesSurviveRecovery(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Flags: fastUploadFlags(map[string]string{"upload-interval": "10m"})})
	addr := c.ListenKafka()[0]
	c.Start()
	c.WaitInSync(syncTimeout)
	c.CreateTopic("trimmed", 1, nil)
	send := func(req kmsg.Request) kmsg.Response { return sendKafka(t, addr, harness.ClientTLS(), req) }
	id := send(&kmsg.InitProducerIDRequest{ProducerID: -1, ProducerEpoch: -1}).(*kmsg.InitProducerIDResponse).ProducerID

	write := func(sequence int32) (offset int64) {
		b := record.NewBuilder(record.BuilderConfig{ProducerID: id, BaseSequence: sequence})
		for i := range int32(20) {
			b.Append(record.Record{TimestampMs: 5000, Value: fmt.Append(nil, sequence+i)})
		}
		batch, err := b.Build()
		require.NoError(t, err)
		req := &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 20_000, Topics: []kmsg.ProduceRequestTopic{
			{Topic: "trimmed", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}},
		}}
		harness.Eventually(t, syncTimeout, "the batch is stored", func(context.Context) error {
			p := send(req).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
			offset = p.BaseOffset
			return kerr.ErrorForCode(p.ErrorCode)
		})
		return offset
	}
	requireStart := func() {
		consumer, err := client.NewConsumer(c.Client(client.Config{}), client.ConsumerConfig{Topics: []string{"trimmed"}})
		require.NoError(t, err)
		records, err := consumer.Poll(callContext(t))
		require.NoError(t, err)
		require.EqualValues(t, 13, records[0].Offset)
		require.Equal(t, "13", string(records[0].Value))
		require.NoError(t, consumer.Close(callContext(t)))
	}

	require.Zero(t, write(0))
	deleted := send(&kmsg.DeleteRecordsRequest{TimeoutMillis: 20_000, Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: "trimmed", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 13}}},
	}}).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0]
	require.Zero(t, deleted.ErrorCode)
	require.EqualValues(t, 13, deleted.LowWatermark)
	requireStart()
	waitMetadataBackup(t, c)

	c.KillAll()
	c.Start()
	c.WaitInSync(syncTimeout)
	requireStart()
	require.EqualValues(t, 20, write(20))

	wipeAll(c)
	_, _, err := runRecover(t, c, "--execute")
	require.NoError(t, err)
	c.Start()
	c.WaitInSync(syncTimeout)
	requireStart()
	next := write(40) // It follows the offset gap after 20 or 40, because the second batch is lost unless it was uploaded
	require.Equal(t, next+20, write(60))
}
