package grpc

import (
	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// ProduceStream implements streamhousev1.StreamHouseServiceServer.
func (s *service) ProduceStream(stream streamhousev1.StreamHouseService_ProduceStreamServer) error {
	return s.broker.WriteStream(stream.Context(), &writeStream{service: s, stream: stream})
}

// writeStream adapts a ProduceStream RPC to broker.WriteStream. Each request is admitted individually.
type writeStream struct {
	*service

	stream streamhousev1.StreamHouseService_ProduceStreamServer
	// received is set after the first request, which has counted as the RPC itself.
	received bool
}

var _ broker.WriteStream = (*writeStream)(nil)

// Recv implements broker.WriteStream.
func (s *writeStream) Recv() (*broker.StreamRequest, error) {
	req, err := s.stream.Recv()
	if err != nil {
		return nil, err
	}
	if s.received {
		auth.Methods[streamhousev1.StreamHouseService_ProduceStream_FullMethodName].Count(auth.ClientRow(s.stream.Context()))
	}
	s.received = true
	out := &broker.StreamRequest{}
	out.Release, out.Err = s.guard.Admit(s.stream.Context(), req) // A costly request is not decoded before this.
	out.ID, out.Traceparent, out.Tracestate = req.GetId(), req.GetTraceparent(), req.GetTracestate()
	switch kind := req.GetWrite().(type) {
	case *streamhousev1.ProduceStreamRequest_Batch:
		out.Topic, err = kind.Batch.GetTopic(), nil
		if out.Err == nil {
			err = recordsFromProto(&out.Write, kind.Batch, kind.Batch.Partition)
		}
	case *streamhousev1.ProduceStreamRequest_RecordBatches:
		out.Topic, err = kind.RecordBatches.GetTopic(), nil
		if out.Err == nil {
			err = batchesFromProto(&out.Write, kind.RecordBatches)
		}
	case *streamhousev1.ProduceStreamRequest_Conditional:
		out.Topic, err = kind.Conditional.GetTopic(), nil
		if out.Err == nil {
			err = conditionalFromProto(&out.Write, kind.Conditional)
		}
	default:
		err = reason.Invalid("write", "must be set")
	}
	if out.Err == nil {
		out.Err = err
	}
	return out, nil
}

// Send implements broker.WriteStream.
func (s *writeStream) Send(r broker.StreamResult) error {
	res := &streamhousev1.ProduceStreamResponse{Id: r.ID, Batches: writtenToProto(r.Batches)}
	if r.ThrottleTime > 0 {
		res.QuotaTime = durationpb.New(r.ThrottleTime)
	}
	if r.Err != nil {
		s.broker.CountProduceError(r.Topic, r.Err)
		s.guard.ReportFailure(s.stream.Context(), r.Topic, r.Err)
		res.Error = grpcserver.StreamError(s.broker.Auth().Redact(s.stream.Context(), r.Err))
	}
	return s.stream.Send(res)
}
