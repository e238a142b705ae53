package routing

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

func TestForwardedBatchKeepsItsFields(t *testing.T) {
	builder := record.NewBuilder(record.BuilderConfig{ProducerID: -1})
	builder.Append(record.Record{Value: []byte("v")})
	data, err := builder.Build()
	require.NoError(t, err)
	sent := []shard.AppendBatch{{PartitionID: 7, Topic: "t", Data: data, PayloadBytes: 1, Mirrored: true, ExpectedOffset: new(int64(0))}}
	received, err := batchesFromProto(batchesToProto(sent))
	require.NoError(t, err)
	require.Equal(t, sent, received)
}
