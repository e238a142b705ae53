package fetch

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/locate"
)

// AllocsPerRun counts the allocations of the whole process, so this test must not start shards.
func TestAccountAllocatesNothing(t *testing.T) {
	meta, ctx := brokertest.NewMetadata(t), auth.WithCall(t.Context(), auth.SocketCaller(), "")
	counted := 0
	rd := New(Config{
		Metadata: meta, Auth: auth.New(auth.Config{Metadata: meta}),
		CountBytes: func(_ uint64, n int) { counted += n }, CountRecords: func(string, string, int) {},
	})
	topic := meta.CreateTopic(t, "t", 1, nil)
	partition, _ := meta.View().Partition(topic.PartitionIDs[0])
	r := &PartitionRead{Topic: "t", ref: locate.PartitionRef{Topic: topic, Partition: partition}}
	r.Records.Bytes = 100
	reads := slices.Repeat([]PartitionRead{*r}, 100)
	var err error
	require.Zero(t, testing.AllocsPerRun(100, func() {
		err = rd.accountPartition(ctx, r.ref, "", r.Bytes())
		rd.accountFetch(ctx, reads)
	}))
	require.NoError(t, err)
	require.Positive(t, counted)
	require.Equal(t, *r, reads[0])
}
