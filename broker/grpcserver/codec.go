package grpcserver

import (
	"errors"
	"fmt"
	"sync"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/internal/decodecost"
	"github.com/streamhouse/streamhouse/internal/protocodec"
)

// codec is a protobuf codec that decodes write requests without copying: keys, values and record batches alias the
// receive buffer. Otherwise a leader would copy every accepted byte into newly allocated memory. The codec retains the
// request and its buffer until release is called, so every decoded request must be released. It is safe for concurrent
// use.
//
// A codec can neither wait for memory nor choose the status of an RPC. It therefore leaves a request that is expensive
// to decode empty, and the guard decodes it once it is admitted.
type codec struct {
	protocodec.Codec // encodes the responses

	requestBuffers sync.Map // request → receivedRequest
	responses      sync.Map // counted response → *inflight.Transfer
}

// receivedRequest describes the encoded form of a request.
type receivedRequest struct {
	buf      mem.Buffer
	size     int
	cost     cost
	deferred bool // the request is not decoded yet
}

func newCodec() *codec { return &codec{} }

// received describes a request that Unmarshal was called with. A cheap request that keeps no buffer has only a size.
func (c *codec) received(req proto.Message) receivedRequest {
	if r, ok := c.requestBuffers.Load(req); ok {
		return r.(receivedRequest)
	}
	return receivedRequest{size: proto.Size(req)}
}

// release frees the buffer that a request aliases. The request's bytes must not be used afterward.
func (c *codec) release(req any) {
	if r, ok := c.requestBuffers.LoadAndDelete(req); ok {
		r.(receivedRequest).buf.Free()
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
func (c *codec) Unmarshal(data mem.BufferSlice, v any) (err error) {
	m, ok := v.(proto.Message)
	if !ok {
		return fmt.Errorf("decode %T: not a protobuf message", v)
	}
	r := receivedRequest{buf: data.MaterializeToBuffer(protocodec.Pool{}), size: data.Len()}
	r.cost, err = measure(r.buf.ReadOnlyData(), m)
	r.deferred = r.cost.message >= decodecost.MinCountedBytes
	keep := r.deferred
	if err == nil && !r.deferred {
		keep, err = decode(r.buf.ReadOnlyData(), m)
	}
	if err != nil {
		r.buf.Free()
		return fmt.Errorf("decode %T: %w", v, err)
	}
	if keep {
		c.requestBuffers.Store(v, r)
	} else {
		r.buf.Free()
	}
	return nil
}

// decodeDeferred decodes a request that Unmarshal has left empty.
func (c *codec) decodeDeferred(r receivedRequest, m proto.Message) error {
	aliases, err := decode(r.buf.ReadOnlyData(), m)
	if !aliases {
		c.release(m)
	}
	return err
}

// decode decodes b into m, and reports whether m aliases b.
func decode(b []byte, m proto.Message) (aliases bool, err error) {
	if zeroCopy := decoderOf(m); zeroCopy != nil {
		return true, zeroCopy(b)
	}
	return false, proto.Unmarshal(b, m)
}

// decoderOf returns the zero-copy decoder for a message that carries records, or nil for any other message.
func decoderOf(v any) func([]byte) error {
	switch m := v.(type) {
	case *nodev1.AppendRequest:
		return func(b []byte) error { return decodeAppend(b, m) }
	case *streamhousev1.ProduceRecordBatchesRequest:
		return func(b []byte) error { return decodeRecordBatches(b, m) }
	case RecordList:
		return func(b []byte) error { return decodeExceptRecords(b, m) }
	case *streamhousev1.CommitTransactionRequest:
		return func(b []byte) error { return decodeTransaction(b, m) }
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

func decodeTransaction(b []byte, m *streamhousev1.CommitTransactionRequest) error {
	return protocodec.DecodeFields(b, m, func(num protowire.Number, val []byte) (bool, error) {
		if num != 2 { // writes
			return false, nil
		}
		w := &streamhousev1.TransactionWrite{}
		m.Writes = append(m.Writes, w)
		return true, decodeExceptRecords(val, w)
	})
}

// errSeveralWrites rejects what no encoder sends. Protobuf would merge the writes, or drop all but the last.
var errSeveralWrites = errors.New("the request has more than one write")

func decodeStream(b []byte, m *streamhousev1.ProduceStreamRequest) error {
	return protocodec.DecodeFields(b, m, func(num protowire.Number, val []byte) (handled bool, err error) {
		previous := m.GetWrite()
		switch num {
		case 2:
			req := &streamhousev1.ProduceBatchRequest{}
			m.Write, err = &streamhousev1.ProduceStreamRequest_Batch{Batch: req}, decodeExceptRecords(val, req)
		case 3:
			req := &streamhousev1.ProduceRecordBatchesRequest{}
			m.Write, err = &streamhousev1.ProduceStreamRequest_RecordBatches{RecordBatches: req}, decodeRecordBatches(val, req)
		case 6:
			req := &streamhousev1.ProduceConditionalRequest{}
			m.Write, err = &streamhousev1.ProduceStreamRequest_Conditional{Conditional: req}, decodeExceptRecords(val, req)
		default:
			return false, nil
		}
		if previous != nil {
			return true, errSeveralWrites
		}
		return true, err
	})
}
