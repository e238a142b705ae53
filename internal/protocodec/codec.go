// Package protocodec provides a gRPC codec that minimizes copying. Nodes and the client both use it.
package protocodec

import (
	"fmt"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/buffers"
)

// ioBytes is the size of gRPC's I/O buffers. With the default size, a 1 MiB batch needs 32 system calls.
const ioBytes = 256 << 10

// These are the field numbers of record_batches in ConsumeRecordBatchesResponse and ConsumePartitionsResponse.
const (
	batchesField       = 1
	streamBatchesField = 5
)

// Pool replaces gRPC's buffer pool, which zeroes a whole MiB for every message above 32 KiB.
type Pool struct{}

var _ mem.BufferPool = Pool{}

// Get implements mem.BufferPool.
func (Pool) Get(n int) *[]byte { return buffers.Get(n) }

// Put implements mem.BufferPool.
func (Pool) Put(b *[]byte) { buffers.Put(b) }

// Codec is a protobuf codec that uses Pool.
type Codec struct{}

var _ encoding.CodecV2 = Codec{}

// DialOptions returns the options for a client connection that carries records.
func DialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(Codec{})), experimental.WithBufferPool(Pool{}),
		grpc.WithReadBufferSize(ioBytes), grpc.WithWriteBufferSize(ioBytes),
	}
}

// ServerOptions returns the options for a server that carries records, except for the codec. The read buffer keeps
// gRPC's default size, because every connection holds one even while idle.
func ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{experimental.BufferPool(Pool{}), grpc.WriteBufferSize(ioBytes)}
}

// Name implements encoding.CodecV2.
func (Codec) Name() string { return "proto" }

// Marshal implements encoding.CodecV2.
func (Codec) Marshal(v any) (mem.BufferSlice, error) {
	m, ok := v.(proto.Message)
	if !ok {
		return nil, fmt.Errorf("encode %T: not a protobuf message", v)
	}
	return Encode(m, proto.Size(m), Pool{})
}

// Encode encodes m into a buffer from pool. size must be the result of proto.Size(m), and m must not have changed
// since.
func Encode(m proto.Message, size int, pool mem.BufferPool) (mem.BufferSlice, error) {
	buf := pool.Get(size)
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend((*buf)[:0], m)
	if err != nil {
		pool.Put(buf)
		return nil, fmt.Errorf("encode %T: %w", m, err)
	}
	*buf = b
	return mem.BufferSlice{mem.NewBuffer(buf, pool)}, nil
}

// Unmarshal implements encoding.CodecV2. The decoded message does not alias data.
func (Codec) Unmarshal(data mem.BufferSlice, v any) error {
	switch m := v.(type) {
	case *streamhousev1.ConsumeRecordBatchesResponse:
		return decodeBatches(data, m, batchesField, &m.RecordBatches)
	case *streamhousev1.ConsumePartitionsResponse:
		return decodeBatches(data, m, streamBatchesField, &m.RecordBatches)
	case proto.Message:
		buf := data.MaterializeToBuffer(Pool{})
		defer buf.Free()
		return proto.Unmarshal(buf.ReadOnlyData(), m)
	default:
		return fmt.Errorf("decode %T: not a protobuf message", v)
	}
}

// decodeBatches decodes a response with record batches, and copies them only once.
func decodeBatches(data mem.BufferSlice, m proto.Message, field protowire.Number, batches *[]byte) error {
	proto.Reset(m)
	return DecodeFields(join(data), m, func(num protowire.Number, val []byte) (bool, error) {
		if num == field {
			*batches = val
		}
		return num == field, nil
	})
}

// join copies data into new memory.
func join(data mem.BufferSlice) []byte {
	parts := make([][]byte, len(data))
	for i, b := range data {
		parts[i] = b.ReadOnlyData()
	}
	return buffers.Join(parts)
}

// DecodeFields decodes b into m, but first offers each length-delimited field to handle. Fields for which handle
// returns true are not decoded by protobuf. The value passed to handle aliases b.
func DecodeFields(b []byte, m proto.Message, handle func(num protowire.Number, val []byte) (bool, error)) error {
	var rest []byte
	for len(b) > 0 {
		num, typ, n := protowire.ConsumeTag(b)
		if n < 0 {
			return protowire.ParseError(n)
		}
		size := protowire.ConsumeFieldValue(num, typ, b[n:])
		if size < 0 {
			return protowire.ParseError(size)
		}
		handled := false
		if typ == protowire.BytesType {
			val, _ := protowire.ConsumeBytes(b[n:])
			var err error
			if handled, err = handle(num, slices.Clip(val)); err != nil {
				return err
			}
		}
		if !handled {
			rest = append(rest, b[:n+size]...)
		}
		b = b[n+size:]
	}
	return proto.UnmarshalOptions{Merge: true}.Unmarshal(rest, m)
}
