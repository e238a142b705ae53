package grpc

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// recordOverheadBytes estimates the encoded size of a record apart from its key, value and headers.
	// headerOverheadBytes estimates the encoded size of a header apart from its key and value.
	recordOverheadBytes = 24
	headerOverheadBytes = 10
	// slabRecords is how many records of a response are allocated together.
	slabRecords = 128
)

// Consume implements streamhousev1.StreamHouseServiceServer.
func (s *service) Consume(ctx context.Context, req *streamhousev1.ConsumeRequest) (*streamhousev1.ConsumeResponse, error) {
	if req.GetMaxRecords() < 0 {
		return nil, reason.Invalid("max_records", "got %d; must not be negative", req.GetMaxRecords())
	}
	r, err := readFromProto(req, req.GetMaxWait())
	if err != nil {
		return nil, err
	}
	res := &streamhousev1.ConsumeResponse{}
	err = s.broker.Reader().Read(ctx, r, func(f *fetch.ReadResult) (int64, int, error) {
		records, next, err := recordsOf(f, int64(req.GetMaxRecords()))
		res.Records, res.NextOffset, res.LogStartOffset, res.HighWatermark = records, next, f.LogStart, f.HighWatermark
		res.LastStableOffset, res.LogEndOffset = f.Ends.LastStable, f.Ends.HighWatermark
		return next, len(records), err
	})
	if err != nil {
		return nil, err
	}
	auth.ClientRow(ctx).CountRead(r.Topic, routing.PayloadBytes(res.GetRecords()), len(res.GetRecords()))
	return res, nil
}

// ConsumeRecordBatches implements streamhousev1.StreamHouseServiceServer.
func (s *service) ConsumeRecordBatches(ctx context.Context, req *streamhousev1.ConsumeRecordBatchesRequest) (*streamhousev1.ConsumeRecordBatchesResponse, error) {
	r, err := readFromProto(req, req.GetMaxWait())
	if err != nil {
		return nil, err
	}
	r.PartitionID = req.GetPartitionId()
	res := &streamhousev1.ConsumeRecordBatchesResponse{}
	err = s.broker.Reader().Read(ctx, r, func(f *fetch.ReadResult) (int64, int, error) {
		data, next, records, err := batchesOf(f, req.GetAcceptSparse())
		if err != nil {
			return f.Offset, 0, fmt.Errorf("%w: %w", fetch.ErrUndecodable, err)
		}
		res.RecordBatches, res.NextOffset, res.LogStartOffset, res.HighWatermark = data, next, f.LogStart, f.HighWatermark
		res.LastStableOffset, res.LogEndOffset = f.Ends.LastStable, f.Ends.HighWatermark
		auth.ClientRow(ctx).CountRead(r.Topic, len(data), records)
		return next, records, nil
	})
	if err != nil {
		return nil, err
	}
	return res, nil
}

// ConsumeStream implements streamhousev1.StreamHouseServiceServer.
func (s *service) ConsumeStream(req *streamhousev1.ConsumeStreamRequest, stream streamhousev1.StreamHouseService_ConsumeStreamServer) error {
	ctx, response := s.guard.Responses.WithResponse(stream.Context())
	defer response.End()
	client := auth.ClientRow(ctx)
	err := s.consumeStream(ctx, req, func(res *streamhousev1.ConsumeStreamResponse) error {
		if err := s.guard.CountResponse(response, res); err != nil {
			return err
		}
		client.CountRead(req.GetTopic(), routing.PayloadBytes(res.GetRecords()), len(res.GetRecords()))
		client.UseGroup(req.GetGroup())
		return stream.Send(res)
	})
	if err != nil && stream.Context().Err() == nil || reason.IsOutage(err) {
		s.broker.CountConsumeError(req.GetTopic(), req.GetGroup(), err)
	}
	return err
}

// consumeStream calls send with each response of a stream, from a single goroutine.
func (s *service) consumeStream(ctx context.Context, req *streamhousev1.ConsumeStreamRequest, send func(*streamhousev1.ConsumeStreamResponse) error) error {
	remaining := req.GetMaxRecords()
	if remaining < 0 {
		return reason.Invalid("max_records", "got %d; must not be negative", remaining)
	}
	r, err := readFromProto(req, nil)
	if err != nil {
		return err
	}
	sentNext := int64(-1)
	return s.broker.Reader().ReadStream(ctx, r, req.GetFollow(), func(f *fetch.ReadResult) (int64, int, error) {
		records, next, err := recordsOf(f, remaining)
		if err != nil || next == sentNext { // a response without records reports progress over markers and aborted records
			return next, 0, err
		}
		sentNext = next
		err = send(&streamhousev1.ConsumeStreamResponse{
			Records: records, HighWatermark: f.HighWatermark, LogStartOffset: f.LogStart, NextOffset: next,
			LastStableOffset: f.Ends.LastStable, LogEndOffset: f.Ends.HighWatermark,
		})
		if req.GetMaxRecords() > 0 && err == nil {
			if remaining -= int64(len(records)); remaining <= 0 {
				err = fetch.ErrDone
			}
		}
		return next, len(records), err
	})
}

// readRequest has the fields that all read requests share.
type readRequest interface {
	GetTopic() string
	GetPartition() int32
	GetOffset() int64
	GetMaxBytes() int32
	GetGroup() string
	GetIsolation() streamhousev1.Isolation
}

func readFromProto(req readRequest, wait *durationpb.Duration) (fetch.Read, error) {
	r := fetch.Read{
		Topic: req.GetTopic(), Partition: req.GetPartition(), Offset: req.GetOffset(), MaxBytes: req.GetMaxBytes(), Group: req.GetGroup(),
	}
	if wait != nil {
		if err := wait.CheckValid(); err != nil {
			return r, reason.Invalid("max_wait", "%s", err)
		}
		r.Wait = wait.AsDuration()
	}
	var err error
	r.Isolation, err = isolationFromProto(req.GetIsolation())
	return r, err
}

func isolationFromProto(isolation streamhousev1.Isolation) (fetch.Isolation, error) {
	switch isolation {
	case streamhousev1.Isolation_ISOLATION_UNSPECIFIED, streamhousev1.Isolation_ISOLATION_READ_COMMITTED:
		return fetch.ReadCommitted, nil
	case streamhousev1.Isolation_ISOLATION_READ_UNCOMMITTED:
		return fetch.ReadUncommitted, nil
	default:
		return 0, reason.Invalid("isolation", "got %d; must be ISOLATION_READ_COMMITTED or ISOLATION_READ_UNCOMMITTED", isolation)
	}
}

// batchesOf returns the batches to send for a read, the offset after them, and the number of their records from the
// requested offset on. Unless the client accepts sparse batches, they are split into dense ones. Clients have always
// accepted gaps between batches.
func batchesOf(f *fetch.ReadResult, acceptSparse bool) (data []byte, next int64, records int, err error) {
	batches, err := record.SplitVerified(f.Batches) // storage has verified the bytes, and the client verifies each batch
	if err != nil || len(batches) == 0 {
		return nil, f.Offset, 0, err
	}
	data, next = f.Batches, batches[len(batches)-1].NextOffset()
	if !acceptSparse && slices.ContainsFunc(batches, record.Batch.Sparse) {
		if data, next, err = denseBatches(batches, f.Offset, f.MaxBytes); err != nil {
			return nil, 0, 0, err
		}
	}
	first := record.Batch(data)
	skipped, err := recordsBelow(first[:first.SizeBytes()], f.Offset)
	return data, next, record.CountRecords(data) - skipped, err
}

// denseBatches concatenates batches and splits the sparse ones, as far as the result fits in maxBytes. It returns at
// least one batch, and the offset after the last one.
func denseBatches(batches []record.Batch, offset int64, maxBytes int) (data []byte, next int64, err error) {
	next = offset
	for _, b := range batches {
		if b.Sparse() {
			data, next, err = b.AppendDense(data, next, maxBytes)
		} else if len(data) == 0 || len(data)+len(b) <= maxBytes {
			data, next = append(data, b...), b.NextOffset()
		}
		if err != nil || next < b.NextOffset() {
			break
		}
	}
	return data, next, err
}

// recordsBelow counts the records of b whose offset is below the given one.
func recordsBelow(b record.Batch, offset int64) (n int, err error) {
	if !b.Sparse() || offset <= b.BaseOffset() {
		return int(max(offset-b.BaseOffset(), 0)), nil
	}
	for r, err := range b.All() {
		if err != nil || r.Offset >= offset {
			return n, err
		}
		n++
	}
	return n, nil
}

// recordsOf decodes the requested records from whole batches. It stops at the limits, but always returns the first
// record. A maxRecords of 0 means no limit. The records alias the batches.
func recordsOf(f *fetch.ReadResult, maxRecords int64) (out []*streamhousev1.ConsumedRecord, next int64, err error) {
	next = f.Offset
	batches, err := record.SplitStored(f.Batches)
	if err != nil {
		return nil, next, fmt.Errorf("%w: %w", fetch.ErrUndecodable, err)
	}
	bytes := 0
	for _, batch := range batches {
		if batch.NextOffset() <= f.Offset {
			continue
		}
		var slab []streamhousev1.ConsumedRecord
		for r, err := range batch.All() {
			if err != nil {
				return nil, next, fmt.Errorf("%w: %w", fetch.ErrUndecodable, err)
			}
			if r.Offset < next {
				continue
			}
			if r.Offset >= f.End {
				return out, max(next, f.End), nil // the end may be in a gap
			}
			bytes += encodedBytes(&r)
			if len(out) > 0 && (bytes > f.MaxBytes || maxRecords > 0 && int64(len(out)) >= maxRecords) {
				return out, next, nil
			}
			if len(slab) == 0 {
				slab = make([]streamhousev1.ConsumedRecord, min(batch.NextOffset()-r.Offset, int64(batch.NumRecords()), slabRecords))
			}
			recordToProto(&slab[0], &r)
			out = append(out, &slab[0])
			slab = slab[1:]
			next = r.Offset + 1
		}
		next = max(next, batch.NextOffset())
	}
	return out, next, nil
}

func encodedBytes(r *record.Record) int {
	n := len(r.Key) + len(r.Value) + recordOverheadBytes
	for i := range r.Headers {
		n += len(r.Headers[i].Key) + len(r.Headers[i].Value) + headerOverheadBytes
	}
	return n
}

func recordToProto(out *streamhousev1.ConsumedRecord, r *record.Record) {
	out.Offset, out.TimestampMs, out.Key, out.Value = r.Offset, r.TimestampMs, r.Key, r.Value
	if len(r.Headers) == 0 {
		return
	}
	out.Headers = make([]*streamhousev1.Header, len(r.Headers))
	for i, h := range r.Headers {
		out.Headers[i] = &streamhousev1.Header{Key: strings.ToValidUTF8(h.Key, "\uFFFD"), Value: h.Value}
	}
}
