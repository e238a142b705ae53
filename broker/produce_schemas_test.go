package broker

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// newValidationFixture returns a fixture with the topic v, and a value that is valid for its subject. This node leads
// only partition 0.
func newValidationFixture(t *testing.T) (f *fixture, valid string) {
	t.Helper()
	f = newFixture(t)
	f.Meta.FinishUpgrade(t)
	f.Meta.CreateTopic(t, "v", 2, nil)
	f.cfg.Registry = registry.New(registry.Config{Metadata: f.Meta, Auth: f.auth})
	v, err := f.Registry().Register(t.Context(), registry.Subject{Context: ".", Name: "v-value"}, registry.Input{Text: `"int"`})
	require.NoError(t, err)
	return f, string(schema.Frame(v.ID, []byte{2}))
}

func (f *fixture) setValidation(t *testing.T, mode string) {
	t.Helper()
	f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterTopic{Name: "v", SetConfig: map[string]string{fsm.ConfigSchemaValidation: mode}}))
}

func (f *fixture) writeAsKafka(t *testing.T, writes ...PartitionWrite) []PartitionWrite {
	t.Helper()
	for i := range writes {
		writes[i].Topic, writes[i].Rules = "v", shard.KafkaRules
	}
	f.BeginWrites(t.Context(), writes)(t.Context())
	return writes
}

func TestInvalidRecordIsNamedByItsIndexInTheRequest(t *testing.T) {
	f, valid := newValidationFixture(t)
	f.setValidation(t, "id")
	_, err := f.WriteRecords(t.Context(), Write{Topic: "v", Records: records(valid, valid, valid, "text"), Partitions: []int32{0, 1, 0, 1}})
	require.Equal(t, "3", brokertest.RequireReason(t, reason.InvalidRecord, err)["index"])
	require.Empty(t, f.Shards[0].Appends)
	require.Empty(t, f.Shards[1].Appends)
}

func TestWritesOfOneRequestShareABarrier(t *testing.T) {
	f, valid := newValidationFixture(t)
	f.setValidation(t, "id")
	write := func(value string) PartitionWrite {
		return PartitionWrite{Write: Write{Batches: brokertest.RawBatch(t, record.BuilderConfig{ProducerID: -1}, value)}}
	}
	before := f.Meta.Barriers
	writes := f.writeAsKafka(t, write(string(schema.Frame(7, nil))), write(valid), write(string(schema.Frame(8, nil))))
	brokertest.RequireReason(t, reason.InvalidRecord, writes[0].Err)
	require.NoError(t, writes[1].Err)
	brokertest.RequireReason(t, reason.InvalidRecord, writes[2].Err)
	require.Equal(t, before+1, f.Meta.Barriers)
}

// Only the leader knows for certain that no earlier attempt was stored.
func TestOnlyTheLeaderRejectsAnIdempotentKafkaBatch(t *testing.T) {
	f, _ := newValidationFixture(t)
	f.setValidation(t, "id")
	for partition, want := range []reason.Reason{reason.InvalidRecord, reason.NotLeader} {
		w := Write{Partition: int32(partition), Batches: brokertest.RawBatch(t, record.BuilderConfig{ProducerID: 1}, "text")}
		brokertest.RequireReason(t, want, f.writeAsKafka(t, PartitionWrite{Write: w})[0].Err)
	}
}

// A successor may have committed an earlier attempt that the former leader has not applied.
func TestLeaderWithoutLeaseDoesNotRejectAnIdempotentKafkaBatch(t *testing.T) {
	f, _ := newValidationFixture(t)
	f.setValidation(t, "id")
	f.Shards[0].Set(func() { f.Shards[0].LeaseExpired = true })
	w := Write{Batches: brokertest.RawBatch(t, record.BuilderConfig{ProducerID: 1}, "text")}
	brokertest.RequireReason(t, reason.NotLeader, f.writeAsKafka(t, PartitionWrite{Write: w})[0].Err)
}

func TestRetryOfAStoredBatchPassesValidation(t *testing.T) {
	f, _ := newValidationFixture(t)
	write := func(sequence int32) error {
		batch := brokertest.RawBatch(t, record.BuilderConfig{ProducerID: 1, BaseSequence: sequence}, "text")
		_, err := f.Write(t.Context(), &Write{Topic: "v", Batches: batch})
		return err
	}
	require.NoError(t, write(0))
	f.setValidation(t, "id")
	require.NoError(t, write(0))
	brokertest.RequireReason(t, reason.InvalidRecord, write(1))
}

func TestValidationSeriesFollowTheTopic(t *testing.T) {
	f, valid := newValidationFixture(t)
	vec := f.metrics.validations.vec
	requireTopics := func(n int) {
		t.Helper()
		f.syncTopics()
		require.Equal(t, (1+n)*int(registry.NumResults), testutil.CollectAndCount(vec))
	}
	requireTopics(0)
	f.Meta.CreateTopic(t, "new", 1, map[string]string{fsm.ConfigSchemaValidation: "id"})
	requireTopics(1)
	f.setValidation(t, "observe")
	_, err := f.Write(t.Context(), &Write{Topic: "v", Records: records("text", "text")})
	require.NoError(t, err)
	f.setValidation(t, "id")
	_, err = f.Write(t.Context(), &Write{Topic: "v", Records: records(valid)})
	require.NoError(t, err)
	require.InDelta(t, 2, testutil.ToFloat64(vec.WithLabelValues("v", "no_schema_id")), 0)
	require.InDelta(t, 1, testutil.ToFloat64(vec.WithLabelValues("v", "valid")), 0)
	requireTopics(2)
	f.Meta.DeleteTopic(t, "v")
	requireTopics(1)
}
