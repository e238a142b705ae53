package broker

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

func (f *fixture) initProducer(t *testing.T) int64 {
	t.Helper()
	id, _, err := f.InitProducer(t.Context(), 0, 0)
	require.NoError(t, err)
	return id
}

func TestOnlyProducersWithAnUnknownPastMayStartLate(t *testing.T) {
	f := newFixture(t)
	mayStartLate := func(topic string, id int64) bool {
		batch := brokertest.RawBatch(t, record.BuilderConfig{ProducerID: id, BaseSequence: 8}, "v")
		writes := []PartitionWrite{{Write: Write{Topic: topic, Batches: batch, Rules: shard.TrackedRules}}}
		f.planWrites(t.Context(), writes)
		require.NoError(t, writes[0].Err)
		return writes[0].planned.batches[0].batch.Rules == shard.KafkaRules
	}
	beforeUpgrade := f.initProducer(t)
	f.Meta.FinishUpgrade(t)
	afterUpgrade := f.initProducer(t)
	require.True(t, mayStartLate("pad", beforeUpgrade))
	require.False(t, mayStartLate("pad", afterUpgrade))

	f.Meta.CreateTopic(t, "t", 1, nil)
	require.False(t, mayStartLate("t", beforeUpgrade), "the producer is older than the topic, but the topic is the first of its name")

	f.Meta.DeleteTopic(t, "t")
	afterDeletion := f.initProducer(t)
	f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
		Name: "t", Uuid: []byte("the second topic"), Partitions: 1,
	}}})
	require.True(t, mayStartLate("t", afterUpgrade))
	require.False(t, mayStartLate("t", afterDeletion))
	require.False(t, mayStartLate("pad", afterUpgrade))

	f.Meta.Lag = true
	allocated, err := f.cfg.Commands.Propose(t.Context(), fsm.AllocateProducerIDsCommand(1))
	require.NoError(t, err)
	ofOtherNode := allocated.GetFirstProducerId()
	require.False(t, mayStartLate("t", ofOtherNode), "this node had not applied the allocation")
	require.True(t, mayStartLate("t", ofOtherNode+1), "the id is from another cluster")

	f.Meta.SimulateRecovery(t)
	require.True(t, mayStartLate("t", afterDeletion))
}

func TestStaleProducerIDsAreUsedOnlyWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		first := f.initProducer(t)
		<-time.After(maxBlockAge + time.Second)
		f.Meta.Down = context.DeadlineExceeded
		require.Equal(t, first+1, f.initProducer(t))
		f.Meta.Down = nil
		<-time.After(renewBackoff + time.Second)
		require.Equal(t, first+producerIDBlockSize, f.initProducer(t))
		require.Equal(t, first+producerIDBlockSize+1, f.initProducer(t))
	})
}
