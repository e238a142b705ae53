package recovery

import (
	"bytes"
	"io"
	"testing"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// The backup predates both the object and the feature level, so the plan has only the footer and the index.
func TestPlanListsUnfinishedTransactions(t *testing.T) {
	b, m := withOrders(t)
	m.upload(b, 0, 5)
	m.checkpoint(b)
	topic, p := m.orders()
	builder := record.NewBuilder(record.BuilderConfig{ProducerID: 7, Transactional: true})
	builder.Append(record.Record{Value: []byte("v")})
	batch, err := builder.Build()
	require.NoError(t, err)
	open := []record.OpenPart{{ProducerID: 7, First: 5}}
	w := segment.NewWriter(segment.Source{ClusterID: "C", NodeID: "n1", Shard: p.Shard})
	w.Begin(segment.Partition{
		ID: p.ID, Topic: "orders", TopicUUID: topic.UUID, Transactions: &segment.Transactions{Lists: segment.Lists{Open: open}, DataEnd: 5},
	})
	w.Append(batch, 5)
	o, err := w.Finish()
	require.NoError(t, err)
	name := segment.Name("C", 0, p.Shard, ulid.Make())
	require.NoError(t, b.Put(t.Context(), name, o.Body(), o.SizeBytes))

	plan := mustPlan(t, b)
	require.Equal(t, map[uint64][]record.OpenPart{p.ID: open}, plan.Unfinished)
	require.EqualValues(t, fsm.FeatureLevelTransactions, plan.View.FeatureLevel(), "an older node would show the aborted records")
	recovered, _ := plan.View.Partition(p.ID)
	require.Equal(t, []int64{6, 5, 5}, []int64{recovered.UploadedEnd, recovered.StableEnd(), recovered.DataEnd()})

	data, err := io.ReadAll(o.Body())
	require.NoError(t, err)
	data[o.Segments[0].GetIndexPosition()+9]++
	require.NoError(t, b.Delete(t.Context(), name))
	require.NoError(t, b.Put(t.Context(), name, bytes.NewReader(data), o.SizeBytes))
	plan = mustPlan(t, b)
	require.Empty(t, plan.Unfinished)
	require.ErrorIs(t, plan.CheckComplete(), ErrIncomplete)
	recovered, _ = plan.View.Partition(p.ID)
	require.True(t, recovered.Segments[1].Transactions.Abandoned, "the shard cannot write markers without the index")
}
