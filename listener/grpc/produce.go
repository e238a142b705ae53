package grpc

import (
	"context"
	"slices"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

// InitProducer implements streamhousev1.StreamHouseServiceServer.
func (s *service) InitProducer(ctx context.Context, req *streamhousev1.InitProducerRequest) (*streamhousev1.InitProducerResponse, error) {
	id, epoch, err := s.broker.InitProducer(ctx, req.GetProducerId(), req.GetProducerEpoch())
	if err != nil {
		return nil, err
	}
	return &streamhousev1.InitProducerResponse{ProducerId: id, ProducerEpoch: epoch}, nil
}

// Produce implements streamhousev1.StreamHouseServiceServer.
func (s *service) Produce(ctx context.Context, req *streamhousev1.ProduceRequest) (*streamhousev1.ProduceResponse, error) {
	if req.GetRecord() == nil {
		return nil, reason.Invalid("record", "must be set")
	}
	w := broker.Write{Records: []record.Record{recordFromProto(req.GetRecord())}}
	if err := targetFromProto(&w, req, req.Partition); err != nil {
		return nil, err
	}
	written, err := s.broker.Write(ctx, &w)
	if err != nil {
		return nil, err
	}
	return &streamhousev1.ProduceResponse{Partition: written[0].Partition, Offset: written[0].BaseOffset}, nil
}

// ProduceBatch implements streamhousev1.StreamHouseServiceServer.
func (s *service) ProduceBatch(ctx context.Context, req *streamhousev1.ProduceBatchRequest) (*streamhousev1.ProduceBatchResponse, error) {
	var w broker.Write
	if err := recordsFromProto(&w, req, req.Partition); err != nil {
		return nil, err
	}
	written, err := s.broker.Write(ctx, &w)
	if err != nil {
		return nil, err
	}
	return &streamhousev1.ProduceBatchResponse{Batches: writtenToProto(written)}, nil
}

// ProduceRecordBatches implements streamhousev1.StreamHouseServiceServer.
func (s *service) ProduceRecordBatches(ctx context.Context, req *streamhousev1.ProduceRecordBatchesRequest) (*streamhousev1.ProduceRecordBatchesResponse, error) {
	var w broker.Write
	if err := batchesFromProto(&w, req); err != nil {
		return nil, err
	}
	written, err := s.broker.Write(ctx, &w)
	if err != nil {
		return nil, err
	}
	return &streamhousev1.ProduceRecordBatchesResponse{Batches: writtenToProto(written)}, nil
}

func batchesFromProto(w *broker.Write, req *streamhousev1.ProduceRecordBatchesRequest) (err error) {
	w.Topic, w.Partition, w.Batches = req.GetTopic(), req.GetPartition(), req.GetRecordBatches()
	if len(w.Batches) == 0 {
		return reason.Invalid("record_batches", "must not be empty")
	}
	w.Durable, err = isDurable(req.GetAcks())
	return err
}

// writeRequest has the fields that all requests with individual records share.
type writeRequest interface {
	GetTopic() string
	GetAcks() streamhousev1.Acks
	GetProducer() *streamhousev1.ProducerSequence
}

// targetFromProto sets everything but the records. If partition is nil, the broker chooses the partitions.
func targetFromProto(w *broker.Write, req writeRequest, partition *int32) (err error) {
	w.Topic, w.Partition = req.GetTopic(), broker.AnyPartition
	if w.Durable, err = isDurable(req.GetAcks()); err != nil {
		return err
	}
	if partition != nil {
		if w.Partition = *partition; w.Partition < 0 {
			return reason.Invalid("partition", "got %d; must not be negative", w.Partition)
		}
	}
	if p := req.GetProducer(); p != nil {
		w.Producer = &broker.Producer{ID: p.GetProducerId(), Epoch: p.GetProducerEpoch(), BaseSequence: p.GetBaseSequence()}
	}
	return nil
}

type batchRequest interface {
	writeRequest
	grpcserver.RecordList
}

func recordsFromProto(w *broker.Write, req batchRequest, partition *int32) (err error) {
	if err := targetFromProto(w, req, partition); err != nil {
		return err
	}
	if w.Records, err = grpcserver.Records(req, clustertime.Now().UnixMilli()); err == nil && len(w.Records) == 0 {
		return reason.Invalid("records", "must not be empty")
	}
	return err
}

func recordFromProto(r *streamhousev1.Record) record.Record {
	out := record.Record{TimestampMs: r.GetTimestampMs(), Key: r.GetKey(), Value: r.GetValue()}
	if r.TimestampMs == nil {
		out.TimestampMs = clustertime.Now().UnixMilli()
	}
	out.Headers = slices.Grow(out.Headers, len(r.GetHeaders()))
	for _, h := range r.GetHeaders() {
		out.Headers = append(out.Headers, record.Header{Key: h.GetKey(), Value: h.GetValue()})
	}
	return out
}

func isDurable(acks streamhousev1.Acks) (bool, error) {
	switch acks {
	case streamhousev1.Acks_ACKS_UNSPECIFIED, streamhousev1.Acks_ACKS_QUORUM:
		return false, nil
	case streamhousev1.Acks_ACKS_DURABLE:
		return true, nil
	default:
		return false, reason.Invalid("acks", "got %d; must be ACKS_QUORUM or ACKS_DURABLE", acks)
	}
}

func writtenToProto(written []broker.StoredBatch) []*streamhousev1.WrittenBatch {
	out := make([]*streamhousev1.WrittenBatch, len(written))
	for i, w := range written {
		out[i] = &streamhousev1.WrittenBatch{
			Partition: w.Partition, BaseOffset: w.BaseOffset, Records: w.Records, Duplicate: w.Duplicate, Forwarded: w.Forwarded,
		}
	}
	return out
}
