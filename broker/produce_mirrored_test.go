package broker

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm/mirrortest"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

func TestEveryKindOfWriteWaitsForThePromotion(t *testing.T) {
	f := newFixture(t)
	// The topics are in different shards, so one is forwarded, and one shares its shard with the transaction's coordinator.
	f.CreateMirroredTopic(t, "a")
	f.CreateMirroredTopic(t, "b")
	for _, topic := range []string{"a", "b"} {
		commit := func() error {
			producer, err := f.InitTransactions(t.Context(), "id")
			require.NoError(t, err)
			_, err = f.CommitTransaction(t.Context(), &NativeTransaction{Producer: producer, Writes: []TransactionWrite{{Topic: topic, Records: records("v")}}})
			return err
		}
		requireRejected := func(why, cause reason.Reason) {
			for _, condition := range []*Condition{nil, {}} {
				_, err := f.Write(t.Context(), &Write{Topic: topic, Records: records("v"), Condition: condition})
				brokertest.RequireReason(t, why, err)
			}
			require.Equal(t, cause.String(), brokertest.RequireReason(t, reason.TransactionAborted, commit())["cause"])
		}
		requireRejected(reason.TopicMirrored, reason.TopicMirrored)
		f.Meta.MustApply(t, mirrortest.BeginPromotion(topic))
		requireRejected(reason.TopicPromoting, reason.NoLeader)
		f.Meta.MustApply(t, mirrortest.Promote(topic))
		require.NoError(t, commit())
	}
}

func TestOnlyBatchesForMirroredPartitionsAreMarked(t *testing.T) {
	f := newFixture(t)
	f.CreateMirroredTopic(t, "copy")
	f.Meta.CreateTopic(t, "plain", 1, nil)
	locateTopic := func(name string) (ref locate.PartitionRef) {
		ref.Topic, _ = f.Meta.View().Topic(name)
		ref.Partition, _ = f.Meta.View().Partition(ref.Topic.PartitionIDs[0])
		return ref
	}
	marked := func(name string) bool {
		var w plannedWrite
		w.addBatch(locateTopic(name), make(record.Batch, 100), record.Stats{})
		return w.batches[0].batch.Mirrored
	}
	require.False(t, marked("plain"))
	require.True(t, marked("copy"))
	f.Meta.MustApply(t, mirrortest.Commit("object", locateTopic("copy").Partition, 10, 10))
	f.Meta.MustApply(t, mirrortest.Promote("copy"))
	require.True(t, marked("copy"), "a leader that lacks the partition would store the batch at offset 0")
}
