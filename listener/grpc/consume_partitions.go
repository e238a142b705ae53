package grpc

import (
	"errors"
	"fmt"
	"io"
	"slices"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// ConsumePartitions implements streamhousev1.StreamHouseServiceServer.
func (s *service) ConsumePartitions(stream streamhousev1.StreamHouseService_ConsumePartitionsServer) error {
	r := &readStream{service: s, stream: stream}
	err := r.serve()
	if err != nil && stream.Context().Err() == nil {
		s.broker.CountConsumeError("", r.options.GetGroup(), err)
	}
	return err
}

// readStream adapts a ConsumePartitions RPC to fetch.StreamClient.
type readStream struct {
	*service

	stream  streamhousev1.StreamHouseService_ConsumePartitionsServer
	options *streamhousev1.ConsumePartitionsOptions
}

var _ fetch.StreamClient = (*readStream)(nil)

func (r *readStream) serve() error {
	first, err := r.stream.Recv()
	if errors.Is(err, io.EOF) {
		return nil
	}
	if err != nil {
		return err
	}
	r.options = first.GetOptions()
	opts := fetch.StreamOptions{Group: r.options.GetGroup(), WindowBytes: r.options.GetWindowBytes(), Responses: r.guard.Responses}
	if opts.Isolation, err = isolationFromProto(r.options.GetIsolation()); err != nil {
		return err
	}
	if interval := r.options.GetHeartbeatInterval(); interval != nil {
		if err := interval.CheckValid(); err != nil {
			return reason.Invalid("heartbeat_interval", "%s", err)
		}
		opts.HeartbeatInterval = interval.AsDuration()
	}
	if timeout := r.options.GetReadTimeout(); timeout != nil {
		if err := timeout.CheckValid(); err != nil {
			return reason.Invalid("read_timeout", "%s", err)
		}
		opts.ReadTimeout = timeout.AsDuration()
	}
	return r.broker.Reader().ServeStream(r.stream.Context(), opts, updateFromProto(first), r)
}

// Recv implements fetch.StreamClient.
func (r *readStream) Recv() (fetch.StreamUpdate, error) {
	req, err := r.stream.Recv()
	if req.GetOptions() != nil {
		err = reason.Invalid("options", "only the first request of a stream may have them")
	}
	return updateFromProto(req), err
}

func updateFromProto(req *streamhousev1.ConsumePartitionsRequest) fetch.StreamUpdate {
	u := fetch.StreamUpdate{Close: req.GetClose(), Pause: req.GetPause(), Resume: req.GetResume(), CreditBytes: req.GetCreditBytes()}
	u.Open, u.CursorCredits = slices.Grow(u.Open, len(req.GetOpen())), slices.Grow(u.CursorCredits, len(req.GetCursorCredits()))
	for _, c := range req.GetOpen() {
		u.Open = append(u.Open, fetch.Cursor{
			ID: c.GetId(), Topic: c.GetTopic(), Partition: c.GetPartition(), PartitionID: c.GetPartitionId(), Offset: c.GetOffset(),
			MaxBytes: c.GetMaxBytes(), WindowBytes: c.GetWindowBytes(),
		})
	}
	for _, c := range req.GetCursorCredits() {
		u.CursorCredits = append(u.CursorCredits, fetch.CursorCredit{ID: c.GetId(), Bytes: c.GetBytes()})
	}
	return u
}

// SendRecords implements fetch.StreamClient.
func (r *readStream) SendRecords(
	c *fetch.Cursor, f *fetch.ReadResult, response *inflight.Response,
) (next int64, records, used int, err error) {
	res := &streamhousev1.ConsumePartitionsResponse{
		CursorId: c.ID, Topic: c.Topic, Partition: c.Partition,
		HighWatermark: f.HighWatermark, LogStartOffset: f.LogStart, LastStableOffset: f.Ends.LastStable, LogEndOffset: f.Ends.HighWatermark,
	}
	var payload int
	if r.options.GetRecordBatches() {
		if res.RecordBatches, next, records, err = batchesOf(f, true); err != nil {
			return next, 0, 0, fmt.Errorf("%w: %w", fetch.ErrUndecodable, err)
		}
		payload, used = len(res.GetRecordBatches()), len(res.GetRecordBatches())
	} else {
		if res.Records, next, err = recordsOf(f, 0); err != nil {
			return next, 0, 0, err
		}
		records, payload = len(res.GetRecords()), routing.PayloadBytes(res.GetRecords())
		used = payload + records*recordOverheadBytes
	}
	res.NextOffset, res.UsedBytes = next, int64(used)
	if err := r.guard.CountResponse(response, res); err != nil {
		return next, 0, 0, err
	}
	client := auth.ClientRow(r.stream.Context())
	client.CountRead(c.Topic, payload, records)
	client.UseGroup(r.options.GetGroup())
	return next, records, used, r.stream.Send(res)
}

// SendError implements fetch.StreamClient.
func (r *readStream) SendError(c *fetch.Cursor, err error) error {
	ctx := r.stream.Context()
	if ctx.Err() != nil { // The cursor has failed because the client is gone.
		return ctx.Err()
	}
	r.broker.CountConsumeError(c.Topic, r.options.GetGroup(), err)
	r.guard.ReportFailure(ctx, c.Topic, err)
	return r.stream.Send(&streamhousev1.ConsumePartitionsResponse{
		CursorId: c.ID, Topic: c.Topic, Partition: c.Partition, Error: grpcserver.StreamError(r.broker.Auth().Redact(ctx, err)),
	})
}

// SendHeartbeat implements fetch.StreamClient.
func (r *readStream) SendHeartbeat(ledShards []uint32) error {
	return r.stream.Send(&streamhousev1.ConsumePartitionsResponse{
		Heartbeat: &streamhousev1.StreamHeartbeat{LedShards: ledShards, Unfit: r.broker.Locator().SelfAvoided()},
	})
}
