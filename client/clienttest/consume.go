package clienttest

import (
	"context"
	"math"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/storage/record"
)

// readInterval is how long a read waits at the end of a partition.
const readInterval = 20 * time.Millisecond

// Consume returns records starting at an offset. If there are none, it waits briefly and returns an empty response.
func (n *Node) Consume(ctx context.Context, r *streamhousev1.ConsumeRequest) (*streamhousev1.ConsumeResponse, error) {
	resp, err := n.read(r)
	if err != nil || len(resp.GetRecords()) > 0 {
		return resp, err
	}
	wait := time.NewTimer(min(r.GetMaxWait().AsDuration(), readInterval))
	defer wait.Stop()
	select {
	case <-wait.C:
	case <-ctx.Done():
	}
	return resp, nil
}

// ConsumeRecordBatches returns the same records as Consume, encoded as a record batch.
func (n *Node) ConsumeRecordBatches(ctx context.Context, r *streamhousev1.ConsumeRecordBatchesRequest) (*streamhousev1.ConsumeRecordBatchesResponse, error) {
	n.c.mu.Lock()
	err := n.c.checkIDLocked(r.GetTopic(), r.GetPartition(), r.GetPartitionId())
	n.c.mu.Unlock()
	if err != nil {
		return nil, err
	}
	resp, err := n.Consume(ctx, &streamhousev1.ConsumeRequest{
		Topic: r.GetTopic(), Partition: r.GetPartition(), Offset: r.GetOffset(), MaxWait: r.GetMaxWait(), MaxBytes: r.GetMaxBytes(),
	})
	if err != nil {
		return nil, err
	}
	out := &streamhousev1.ConsumeRecordBatchesResponse{HighWatermark: resp.GetHighWatermark(), LogStartOffset: resp.GetLogStartOffset(), NextOffset: resp.GetNextOffset()}
	if len(resp.GetRecords()) == 0 {
		return out, nil
	}
	batch, err := encodeBatch(resp.GetRecords())
	out.RecordBatches = batch
	if err == nil && batch.Sparse() && !r.GetAcceptSparse() {
		out.RecordBatches, _, err = batch.AppendDense(nil, batch.BaseOffset(), math.MaxInt)
	}
	if err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	return out, nil
}

// encodeBatch returns the records as one batch, which is sparse if their offsets have gaps.
func encodeBatch(records []*streamhousev1.ConsumedRecord) (record.Batch, error) {
	b := record.NewBuilder(record.BuilderConfig{ProducerID: -1, Compression: record.Snappy})
	base, present := records[0].GetOffset(), make(map[int64]bool)
	for _, rec := range records {
		for base+int64(b.Len()) < rec.GetOffset() { // a builder creates only dense batches
			b.Append(record.Record{})
		}
		in := record.Record{TimestampMs: rec.GetTimestampMs(), Key: rec.Key, Value: rec.Value}
		for _, h := range rec.GetHeaders() {
			in.Headers = append(in.Headers, record.Header{Key: h.GetKey(), Value: h.Value})
		}
		b.Append(in)
		present[rec.GetOffset()] = true
	}
	batch, err := b.Build()
	if err != nil {
		return nil, err
	}
	batch.SetBaseOffset(base)
	return batch.Filter(func(r record.Record) bool { return present[r.Offset] })
}

func (n *Node) read(r *streamhousev1.ConsumeRequest) (*streamhousev1.ConsumeResponse, error) {
	if err := n.beginRequestAndLock("Consume"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	t, err := n.c.topicLocked(r.GetTopic())
	if err != nil {
		return nil, err
	}
	if r.GetPartition() < 0 || int(r.GetPartition()) >= len(t.partitions) {
		return nil, Error(codes.NotFound, streamhousev1.ErrorReason_ERROR_REASON_PARTITION_NOT_FOUND, "the partition does not exist", nil)
	}
	p := t.partitions[r.GetPartition()]
	end := p.start + int64(len(p.records))
	if r.GetOffset() < p.start || r.GetOffset() > end {
		return nil, Error(codes.OutOfRange, streamhousev1.ErrorReason_ERROR_REASON_OFFSET_OUT_OF_RANGE, "offset "+strconv.FormatInt(r.GetOffset(), 10)+" is out of range",
			map[string]string{"log_start_offset": strconv.FormatInt(p.start, 10), "high_watermark": strconv.FormatInt(end, 10)})
	}
	limit := max(2, len(p.records)/50) // keep responses small, so that clients need many fetches
	if r.GetMaxRecords() > 0 {
		limit = min(limit, int(r.GetMaxRecords()))
	}
	resp := &streamhousev1.ConsumeResponse{HighWatermark: end, LogStartOffset: p.start, NextOffset: r.GetOffset()}
	for bytes := 0; resp.NextOffset < end && len(resp.Records) < limit; resp.NextOffset++ {
		rec := p.records[resp.NextOffset-p.start]
		if rec == nil {
			continue
		}
		if bytes += proto.Size(rec); r.GetMaxBytes() > 0 && bytes > int(r.GetMaxBytes()) && len(resp.Records) > 0 {
			break
		}
		resp.Records = append(resp.Records, rec)
	}
	return resp, nil
}

// ListOffsets returns the log start offset or the high watermark. A timestamp resolves to the high watermark if it is
// later than the topic's fixed creation time, and to the log start offset otherwise. If the request asks for the latest
// offset, the Before hook receives the method name "ListEnds".
func (n *Node) ListOffsets(_ context.Context, r *streamhousev1.ListOffsetsRequest) (*streamhousev1.ListOffsetsResponse, error) {
	method := "ListOffsets"
	if r.GetLatest() {
		method = "ListEnds"
	}
	if err := n.beginRequestAndLock(method); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	t, err := n.c.topicLocked(r.GetTopic())
	if err != nil {
		return nil, err
	}
	resp := &streamhousev1.ListOffsetsResponse{}
	for i, p := range t.partitions {
		if len(r.GetPartitions()) > 0 && !slices.Contains(r.GetPartitions(), int32(i)) {
			continue
		}
		offset := p.start
		if r.GetLatest() || r.GetTimestampMs() > createdMs {
			offset += int64(len(p.records))
		}
		resp.Offsets = append(resp.Offsets, &streamhousev1.ListedOffset{Partition: int32(i), Offset: offset, TimestampMs: -1})
	}
	return resp, nil
}
