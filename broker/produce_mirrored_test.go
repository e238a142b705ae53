package broker

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm/mirrortest"
	"github.com/streamhouse/streamhouse/internal/reason"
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
