package grpc

import (
	"context"
	"math"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

func valueRecord(v string) *streamhousev1.Record { return &streamhousev1.Record{Value: []byte(v)} }

func keyedRecord(k, v string) *streamhousev1.Record {
	return &streamhousev1.Record{Key: []byte(k), Value: []byte(v)}
}

// ProduceBatch calls the handler with the records left encoded, as the server's codec does.
func (f *fixture) ProduceBatch(ctx context.Context, req *streamhousev1.ProduceBatchRequest) (*streamhousev1.ProduceBatchResponse, error) {
	encoded, err := proto.Marshal(req)
	if err != nil {
		return nil, err
	}
	req = proto.CloneOf(req)
	req.Records = nil
	req.ProtoReflect().SetUnknown(encoded)
	return f.service.ProduceBatch(ctx, req)
}

// produce writes values to one partition of topic "t".
func (f *fixture) produce(t *testing.T, partition int32, values ...string) {
	t.Helper()
	req := &streamhousev1.ProduceBatchRequest{Topic: "t", Partition: &partition}
	for i, v := range values {
		r := valueRecord(v)
		r.TimestampMs = new(int64(1000 + i))
		req.Records = append(req.Records, r)
	}
	_, err := f.ProduceBatch(t.Context(), req)
	require.NoError(t, err)
}

func TestProduceThroughLeaderAndFollower(t *testing.T) {
	f, _ := newTopicFixture(t, true, 2) // partition 1 is in shard 1, which n2 leads
	for _, partition := range []int32{0, 1} {
		batch, err := f.ProduceBatch(t.Context(), &streamhousev1.ProduceBatchRequest{Topic: "t", Partition: &partition, Records: []*streamhousev1.Record{valueRecord("v")}})
		require.NoError(t, err)
		require.Equal(t, partition == 1, batch.GetBatches()[0].GetForwarded())
		for want := range int64(3) {
			res, err := f.Produce(t.Context(), &streamhousev1.ProduceRequest{Topic: "t", Partition: &partition, Record: valueRecord("v")})
			require.NoError(t, err)
			require.Equal(t, partition, res.GetPartition())
			require.Equal(t, want+1, res.GetOffset())
		}
	}
	require.Equal(t, 4, f.Peers["n2"].Count("Append"))
}

func TestProducePreservesRecords(t *testing.T) {
	f, topic := newTopicFixture(t, true, 1)
	records := []*streamhousev1.Record{
		{Key: nil, Value: nil},
		{Key: []byte{}, Value: []byte{}, TimestampMs: new(int64(77))},
		{Key: []byte("k"), Value: []byte("v"), Headers: []*streamhousev1.Header{{Key: "h", Value: nil}, {Key: "h", Value: []byte{}}}},
	}
	res, err := f.ProduceBatch(t.Context(), &streamhousev1.ProduceBatchRequest{Topic: "t", Records: records, Acks: streamhousev1.Acks_ACKS_DURABLE})
	require.NoError(t, err)
	require.Len(t, res.GetBatches(), 1)
	require.Equal(t, int32(3), res.GetBatches()[0].GetRecords())
	s := f.Shards[0]
	require.Equal(t, []bool{true}, s.Durable)
	require.Equal(t, int64(4), s.Appends[0][0].PayloadBytes)
	require.Equal(t, "t", s.Appends[0][0].Topic)
	var got []record.Record
	for r, err := range s.Batches(t, topic.PartitionIDs[0])[0].All() {
		require.NoError(t, err)
		got = append(got, r)
	}
	require.Nil(t, got[0].Key)
	require.Nil(t, got[0].Value)
	require.WithinDuration(t, time.Now(), time.UnixMilli(got[0].TimestampMs), time.Minute)
	require.NotNil(t, got[1].Key)
	require.Empty(t, got[1].Key)
	require.NotNil(t, got[1].Value)
	require.Equal(t, int64(77), got[1].TimestampMs)
	require.Equal(t, []record.Header{{Key: "h"}, {Key: "h", Value: []byte{}}}, got[2].Headers)
}

func TestProduceRejections(t *testing.T) {
	big := strings.Repeat("x", 101)
	producer := func(id int64, epoch, seq int32) *streamhousev1.ProducerSequence {
		return &streamhousev1.ProducerSequence{ProducerId: id, ProducerEpoch: epoch, BaseSequence: seq}
	}
	one := []*streamhousev1.Record{valueRecord("v")}
	tests := []struct {
		name  string
		req   *streamhousev1.ProduceBatchRequest
		want  reason.Reason
		field string
	}{
		{"bad name", &streamhousev1.ProduceBatchRequest{Topic: "a b", Records: one}, reason.InvalidField, "topic"},
		{"no topic", &streamhousev1.ProduceBatchRequest{Topic: "nope", Records: one}, reason.TopicNotFound, ""},
		{"no records", &streamhousev1.ProduceBatchRequest{Topic: "t"}, reason.InvalidField, "records"},
		{"negative partition", &streamhousev1.ProduceBatchRequest{Topic: "t", Partition: new(int32(-1)), Records: one}, reason.InvalidField, "partition"},
		{"no partition", &streamhousev1.ProduceBatchRequest{Topic: "t", Partition: new(int32(9)), Records: one}, reason.PartitionNotFound, ""},
		{"record above the topic's limit", &streamhousev1.ProduceBatchRequest{Topic: "t", Records: []*streamhousev1.Record{valueRecord(big)}}, reason.RecordTooLarge, ""},
		{"negative timestamp", &streamhousev1.ProduceBatchRequest{Topic: "t", Records: []*streamhousev1.Record{{TimestampMs: new(int64(-1))}}}, reason.InvalidField, "records.timestamp_ms"},
		{"unknown acks", &streamhousev1.ProduceBatchRequest{Topic: "t", Records: one, Acks: 9}, reason.InvalidField, "acks"},
		{"producer without partition", &streamhousev1.ProduceBatchRequest{Topic: "t", Records: one, Producer: producer(1, 0, 0)}, reason.InvalidField, "partition"},
		{"producer id", &streamhousev1.ProduceBatchRequest{Topic: "t", Partition: new(int32(0)), Records: one, Producer: producer(-1, 0, 0)}, reason.InvalidField, "producer.producer_id"},
		{"producer epoch", &streamhousev1.ProduceBatchRequest{Topic: "t", Partition: new(int32(0)), Records: one, Producer: producer(1, 40000, 0)}, reason.InvalidField, "producer.producer_epoch"},
		{"sequence", &streamhousev1.ProduceBatchRequest{Topic: "t", Partition: new(int32(0)), Records: one, Producer: producer(1, 0, -1)}, reason.InvalidField, "producer.base_sequence"},
	}
	f := newFixture(t, true)
	f.Meta.CreateTopic(t, "t", 1, map[string]string{"max.message.bytes": "100"})
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			_, err := f.ProduceBatch(t.Context(), tt.req)
			e := brokertest.RequireReason(t, tt.want, err)
			if tt.field != "" {
				require.Equal(t, tt.field, e["field"])
			}
		})
	}
	require.Empty(t, f.Shards[0].Appends)
	_, err := f.Produce(t.Context(), &streamhousev1.ProduceRequest{Topic: "t"})
	brokertest.RequireReason(t, reason.InvalidField, err)
}

var noProducer = record.BuilderConfig{ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1}

func TestProduceRecordBatches(t *testing.T) {
	f := newFixture(t, true)
	f.Meta.CreateTopic(t, "t", 1, map[string]string{"max.message.bytes": "100"})
	two := append(brokertest.RawBatch(t, noProducer, "a", "b"), brokertest.RawBatch(t, noProducer, "c")...)
	res, err := f.ProduceRecordBatches(t.Context(), &streamhousev1.ProduceRecordBatchesRequest{Topic: "t", RecordBatches: two})
	require.NoError(t, err)
	require.Len(t, res.GetBatches(), 2)
	require.Equal(t, int64(2), res.GetBatches()[1].GetBaseOffset())
	require.Len(t, f.Shards[0].Appends, 1, "both batches are appended together")

	flipped := brokertest.RawBatch(t, noProducer, "a")
	flipped[len(flipped)-1] ^= 1
	for name, tt := range map[string]struct {
		data []byte
		want reason.Reason
	}{
		"empty":     {nil, reason.InvalidField},
		"corrupt":   {flipped, reason.CorruptBatch},
		"truncated": {two[:len(two)-1], reason.CorruptBatch},
		"too large": {brokertest.RawBatch(t, noProducer, strings.Repeat("x", 200)), reason.RecordTooLarge},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := f.ProduceRecordBatches(t.Context(), &streamhousev1.ProduceRecordBatchesRequest{Topic: "t", RecordBatches: tt.data})
			e := brokertest.RequireReason(t, tt.want, err)
			require.Equal(t, "record_batches", e["field"])
		})
	}
	require.Len(t, f.Shards[0].Appends, 1)
}

func TestProduceReportsPartialWrite(t *testing.T) {
	f, topic := newTopicFixture(t, true, 2)
	f.Shards[1].RejectReasons[topic.PartitionIDs[1]] = reason.PartitionNotFound
	var records []*streamhousev1.Record
	for i := range 50 {
		records = append(records, keyedRecord(strconv.Itoa(i), "v"))
	}
	_, err := f.ProduceBatch(t.Context(), &streamhousev1.ProduceBatchRequest{Topic: "t", Records: records})
	e := brokertest.RequireReason(t, reason.OutcomeUnknown, err)
	require.Equal(t, "0", e["written_partitions"])
	require.Len(t, f.Shards[0].Appends, 1, "the written batch is not resent")
	require.Len(t, f.Shards[1].Appends, 1)
}

func TestProduceSequenceErrors(t *testing.T) {
	f, topic := newTopicFixture(t, true, 1)
	for _, reason := range []reason.Reason{reason.OutOfOrderSequence, reason.ProducerFenced, reason.UnknownProducer, reason.DuplicateSequence} {
		f.Shards[0].RejectReasons[topic.PartitionIDs[0]] = reason
		_, err := f.ProduceBatch(t.Context(), &streamhousev1.ProduceBatchRequest{
			Topic: "t", Partition: new(int32(0)), Records: []*streamhousev1.Record{valueRecord("v")},
			Producer: &streamhousev1.ProducerSequence{ProducerId: 4, ProducerEpoch: 1, BaseSequence: 7},
		})
		brokertest.RequireReason(t, reason, err)
	}
}

func TestProduceAfterTopicWasRecreated(t *testing.T) {
	f, old := newTopicFixture(t, true, 1)
	f.Meta.Lag = true
	f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_DeleteTopic{DeleteTopic: &metav1.DeleteTopic{Name: "t", Uuid: old.UUID[:], TimeMs: 3}}})
	uuid := make([]byte, 16)
	uuid[0] = 9
	f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{Name: "t", Uuid: uuid, Partitions: 1, TimeMs: 4}}})
	for _, s := range f.Shards {
		s.RejectReasons[old.PartitionIDs[0]] = reason.PartitionNotFound
	}
	res, err := f.Produce(t.Context(), &streamhousev1.ProduceRequest{Topic: "t", Record: valueRecord("v")})
	require.NoError(t, err)
	require.Equal(t, int64(0), res.GetOffset())
}

func TestProduceAcrossElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := newTopicFixture(t, true, 1)
		f.Shards[0].LeaderID = ""
		time.AfterFunc(2*time.Second, func() { f.Shards[0].Set(func() { f.Shards[0].LeaderID = "n3/r" }) })
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := f.Produce(ctx, &streamhousev1.ProduceRequest{Topic: "t", Record: valueRecord("v")})
		require.NoError(t, err)
		require.Equal(t, 1, f.Peers["n3"].Count("Append"))
	})
}

// A write with an unknown outcome is reported as such, and is retried only if it carries a producer id.
func TestUnknownOutcomeRetry(t *testing.T) {
	f, _ := newTopicFixture(t, true, 1)
	unknownOutcome := func() error { return shard.ErrUnknownOutcome }
	f.Shards[0].AppendResults = []func() error{unknownOutcome}
	_, err := f.Produce(t.Context(), &streamhousev1.ProduceRequest{Topic: "t", Record: valueRecord("v")})
	brokertest.RequireReason(t, reason.OutcomeUnknown, err)
	require.Empty(t, f.Shards[0].Appends, "the write is not retried")

	f.Shards[0].AppendResults = []func() error{unknownOutcome}
	_, err = f.Produce(t.Context(), &streamhousev1.ProduceRequest{
		Topic: "t", Partition: new(int32(0)), Record: valueRecord("v"), Producer: &streamhousev1.ProducerSequence{ProducerId: 1},
	})
	require.NoError(t, err)
	require.Len(t, f.Shards[0].Appends, 1)
}

func TestInitProducer(t *testing.T) {
	f := newFixture(t, true)
	seen := map[int64]bool{}
	for range 2500 {
		res, err := f.InitProducer(t.Context(), &streamhousev1.InitProducerRequest{})
		require.NoError(t, err)
		require.Positive(t, res.GetProducerId())
		require.Zero(t, res.GetProducerEpoch())
		require.False(t, seen[res.GetProducerId()])
		seen[res.GetProducerId()] = true
	}
	res, err := f.InitProducer(t.Context(), &streamhousev1.InitProducerRequest{ProducerId: 5, ProducerEpoch: 3})
	require.NoError(t, err)
	require.Equal(t, int64(5), res.GetProducerId())
	require.Equal(t, int32(4), res.GetProducerEpoch())
	res, err = f.InitProducer(t.Context(), &streamhousev1.InitProducerRequest{ProducerId: 5, ProducerEpoch: math.MaxInt16})
	require.NoError(t, err)
	require.False(t, seen[res.GetProducerId()], "a producer that has used up its epochs gets a new id")
	_, err = f.InitProducer(t.Context(), &streamhousev1.InitProducerRequest{ProducerId: 1 << 40})
	brokertest.RequireReason(t, reason.InvalidField, err)
	_, err = f.InitProducer(t.Context(), &streamhousev1.InitProducerRequest{ProducerId: -5})
	brokertest.RequireReason(t, reason.InvalidField, err)
	_, err = f.InitProducer(t.Context(), &streamhousev1.InitProducerRequest{ProducerId: 5, ProducerEpoch: math.MaxInt16 + 1})
	brokertest.RequireReason(t, reason.InvalidField, err)
}

// A producer id from before a cluster recovery is replaced with a new one.
func TestInitProducerAfterRecovery(t *testing.T) {
	f := newFixture(t, true)
	f.Meta.SimulateRecovery(t)
	first := f.Meta.View().FirstProducerID()
	res, err := f.InitProducer(t.Context(), &streamhousev1.InitProducerRequest{ProducerId: 5, ProducerEpoch: 3})
	require.NoError(t, err)
	require.GreaterOrEqual(t, res.GetProducerId(), first)
	require.Zero(t, res.GetProducerEpoch())
	again, err := f.InitProducer(t.Context(), &streamhousev1.InitProducerRequest{ProducerId: res.GetProducerId()})
	require.NoError(t, err)
	require.Equal(t, res.GetProducerId(), again.GetProducerId())
	require.Equal(t, int32(1), again.GetProducerEpoch())
}
