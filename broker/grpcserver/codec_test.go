package grpcserver

import (
	"cmp"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/storage/record"
)

func writeRequests() []proto.Message {
	batch := &streamhousev1.ProduceBatchRequest{
		Topic: "t", Partition: new(int32(4)), Acks: streamhousev1.Acks_ACKS_DURABLE,
		Producer: &streamhousev1.ProducerSequence{ProducerId: 1, ProducerEpoch: 2, BaseSequence: 3},
		Records: []*streamhousev1.Record{
			{}, {Key: []byte{}, Value: []byte("v")}, {Key: []byte("k"), TimestampMs: new(int64(99)), Headers: []*streamhousev1.Header{{Key: "h", Value: []byte("x")}, {Key: "h"}}},
		},
	}
	conditional := &streamhousev1.ProduceConditionalRequest{Topic: "t", ExpectedOffset: 5, Records: batch.GetRecords()}
	raw := &streamhousev1.ProduceRecordBatchesRequest{Topic: "t", Partition: 2, RecordBatches: []byte("bytes")}
	return []proto.Message{
		batch, raw, &streamhousev1.ProduceBatchRequest{}, &streamhousev1.ProduceRecordBatchesRequest{},
		&streamhousev1.ProduceStreamRequest{Id: 7, Write: &streamhousev1.ProduceStreamRequest_Batch{Batch: batch}},
		&streamhousev1.ProduceStreamRequest{Id: 7, Write: &streamhousev1.ProduceStreamRequest_RecordBatches{RecordBatches: raw}},
		&streamhousev1.ProduceStreamRequest{Write: &streamhousev1.ProduceStreamRequest_Conditional{Conditional: conditional}},
		conditional, &streamhousev1.CommitTransactionRequest{
			MemberId: "m", Writes: []*streamhousev1.TransactionWrite{{Topic: "t", Partition: 1, Records: batch.GetRecords()}, {}},
		},
		&nodev1.AppendRequest{Shard: 3, Durable: true, Batches: []*nodev1.PartitionBatch{
			{PartitionId: 1, RecordBatch: []byte("one"), PayloadBytes: 5, Topic: "t"}, {},
		}},
	}
}

// requireSameRequest compares the results of proto.Unmarshal and of the codec, including the records. It changes both.
func requireSameRequest(t *testing.T, want, got proto.Message) {
	t.Helper()
	const nowMs = 42
	takeRecords := func(m proto.Message, recordsOf func(RecordList) []record.Record) (all [][]record.Record) {
		require.NoError(t, protorange.Options{Stable: true}.Range(m.ProtoReflect(), func(p protopath.Values) error {
			if inner, ok := p.Index(-1).Value.Interface().(protoreflect.Message); ok {
				if list, ok := inner.Interface().(RecordList); ok {
					all = append(all, recordsOf(list))
					inner.Clear(inner.Descriptor().Fields().ByName("records"))
					inner.SetUnknown(nil)
				}
			}
			return nil
		}, nil))
		return all
	}
	require.Equal(t, takeRecords(want, func(list RecordList) []record.Record {
		records := []record.Record{}
		for _, r := range list.GetRecords() {
			out := record.Record{Key: r.GetKey(), Value: r.GetValue(), TimestampMs: *cmp.Or(r.TimestampMs, new(int64(nowMs)))}
			for _, h := range r.GetHeaders() {
				out.Headers = append(out.Headers, record.Header{Key: h.GetKey(), Value: h.GetValue()})
			}
			records = append(records, out)
		}
		return records
	}), takeRecords(got, func(list RecordList) []record.Record {
		records, err := Records(list, nowMs)
		require.NoError(t, err)
		return records
	}))
	require.True(t, proto.Equal(want, got), "%s\n%s", want, got)
}

func TestCodecDecodesLikeProtobuf(t *testing.T) {
	c := newCodec()
	for _, want := range writeRequests() {
		data, err := proto.Marshal(want)
		require.NoError(t, err)
		got := want.ProtoReflect().New().Interface()
		require.NoError(t, c.Unmarshal(mem.BufferSlice{mem.SliceBuffer(data)}, got))
		requireSameRequest(t, proto.Clone(want), got)
		c.release(got)
		c.release(got)
		require.Error(t, c.Unmarshal(mem.BufferSlice{mem.SliceBuffer("\xff")}, want.ProtoReflect().New().Interface()))
	}
	c.requestBuffers.Range(func(any, any) bool {
		require.Fail(t, "a buffer was not released")
		return false
	})
}

// The decoded bytes alias the receive buffer.
func TestCodecDoesNotCopy(t *testing.T) {
	data, err := proto.Marshal(&streamhousev1.ProduceRecordBatchesRequest{Topic: "t", RecordBatches: make([]byte, 1<<20)})
	require.NoError(t, err)
	allocated := testing.Benchmark(func(b *testing.B) {
		b.Helper()
		for b.Loop() {
			var m streamhousev1.ProduceRecordBatchesRequest
			require.NoError(b, decodeRecordBatches(data, &m))
		}
	}).AllocedBytesPerOp()
	require.Less(t, allocated, int64(4096))
}

// FuzzCodec checks that the decoders agree with proto.Unmarshal on any input that it accepts, and survive all others.
func FuzzCodec(f *testing.F) {
	for i, m := range writeRequests() {
		data, err := proto.Marshal(m)
		require.NoError(f, err)
		f.Add(i, data)
	}
	f.Fuzz(func(t *testing.T, kind int, data []byte) {
		kinds := writeRequests()
		m := kinds[max(kind, -kind, 0)%len(kinds)]
		want, got := m.ProtoReflect().New().Interface(), m.ProtoReflect().New().Interface()
		_, err := measure(data, got)
		if err == nil {
			_, err = decode(data, got)
		}
		if proto.Unmarshal(data, want) == nil && !errors.Is(err, errSeveralWrites) {
			require.NoError(t, err)
			requireSameRequest(t, want, got)
		}
	})
}

// A response is counted until gRPC returns its buffer to the pool, which gRPC does not do for small buffers.
func TestCountedResponsesArePooled(t *testing.T) {
	require.False(t, mem.IsBelowBufferPoolingThreshold(minCountedResponseBytes))
}
