package grpcserver

import (
	"fmt"
	"sync"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/internal/protocodec"
)

// codec is a protobuf codec that decodes write requests without copying: keys, values and record batches alias the
// receive buffer. Otherwise a leader would copy every accepted byte into newly allocated memory. The codec retains the
// request and its buffer until release is called, so every decoded request must be released. It is safe for concurrent
// use.
type codec struct {
	protocodec.Codec // handles all other messages

	requestBuffers sync.Map // request → mem.Buffer
	responses      sync.Map // counted response → *inflight.Transfer
}

func newCodec() *codec { return &codec{} }

// release frees the buffer that a request aliases. The request's bytes must not be used afterward.
func (c *codec) release(req any) {
	if buf, ok := c.requestBuffers.LoadAndDelete(req); ok {
		buf.(mem.Buffer).Free()
	}
}

// Marshal implements encoding.CodecV2.
func (c *codec) Marshal(v any) (mem.BufferSlice, error) {
	t, ok := c.responses.LoadAndDelete(v)
	if !ok {
		return c.Codec.Marshal(v)
	}
	transfer := t.(*inflight.Transfer)
	return protocodec.Encode(v.(proto.Message), transfer.Bytes(), transfer)
}

// Unmarshal implements encoding.CodecV2.
func (c *codec) Unmarshal(data mem.BufferSlice, v any) error {
	decode := decoderOf(v)
	if decode == nil {
		return c.Codec.Unmarshal(data, v)
	}
	buf := data.MaterializeToBuffer(protocodec.Pool{})
	if err := decode(buf.ReadOnlyData()); err != nil {
		buf.Free()
		return fmt.Errorf("decode %T: %w", v, err)
	}
	c.requestBuffers.Store(v, buf)
	return nil
}

// decoderOf returns the zero-copy decoder for a message that carries records, or nil for any other message.
func decoderOf(v any) func([]byte) error {
	switch m := v.(type) {
	case *nodev1.AppendRequest:
		return func(b []byte) error { return decodeAppend(b, m) }
	case *streamhousev1.ProduceRecordBatchesRequest:
		return func(b []byte) error { return decodeRecordBatches(b, m) }
	case *streamhousev1.ProduceBatchRequest:
		return func(b []byte) error { return decodeBatch(b, m) }
	case *streamhousev1.ProduceStreamRequest:
		return func(b []byte) error { return decodeStream(b, m) }
	default:
		return nil
	}
}

func decodeAppend(b []byte, m *nodev1.AppendRequest) error {
	return protocodec.DecodeFields(b, m, func(num protowire.Number, val []byte) (bool, error) {
		if num != 2 { // batches
			return false, nil
		}
		batch := &nodev1.PartitionBatch{}
		m.Batches = append(m.Batches, batch)
		return true, protocodec.DecodeFields(val, batch, func(num protowire.Number, val []byte) (bool, error) {
			if num != 2 { // record_batch
				return false, nil
			}
			batch.RecordBatch = val
			return true, nil
		})
	})
}

func decodeRecordBatches(b []byte, m *streamhousev1.ProduceRecordBatchesRequest) error {
	return protocodec.DecodeFields(b, m, func(num protowire.Number, val []byte) (bool, error) {
		if num != 3 { // record_batches
			return false, nil
		}
		m.RecordBatches = val
		return true, nil
	})
}

func decodeBatch(b []byte, m *streamhousev1.ProduceBatchRequest) error {
	return protocodec.DecodeFields(b, m, func(num protowire.Number, val []byte) (bool, error) {
		if num != 3 { // records
			return false, nil
		}
		r := &streamhousev1.Record{}
		m.Records = append(m.Records, r)
		return true, protocodec.DecodeFields(val, r, func(num protowire.Number, val []byte) (bool, error) {
			switch num {
			case 1:
				r.Key = val
			case 2:
				r.Value = val
			default:
				return false, nil
			}
			return true, nil
		})
	})
}

// decodeStream decodes a stream request, which normally has a single write field. If the field is repeated,
// decodeStream falls back to proto.Unmarshal to follow protobuf's merge rules.
func decodeStream(b []byte, m *streamhousev1.ProduceStreamRequest) error {
	writes := 0
	err := protocodec.DecodeFields(b, m, func(num protowire.Number, val []byte) (bool, error) {
		switch num {
		case 2:
			req := &streamhousev1.ProduceBatchRequest{}
			m.Write = &streamhousev1.ProduceStreamRequest_Batch{Batch: req}
			writes++
			return true, decodeBatch(val, req)
		case 3:
			req := &streamhousev1.ProduceRecordBatchesRequest{}
			m.Write = &streamhousev1.ProduceStreamRequest_RecordBatches{RecordBatches: req}
			writes++
			return true, decodeRecordBatches(val, req)
		case 6: // conditional, which is copied
			writes++
			return false, nil
		default:
			return false, nil
		}
	})
	if err == nil && writes > 1 {
		proto.Reset(m)
		return proto.Unmarshal(b, m)
	}
	return err
}
