package grpc

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
)

const (
	producerErrors = "streamhouse_producer_errors_total"
	consumerErrors = "streamhouse_consumer_errors_total"
)

func reasonOf(err error) string {
	info, _ := streamhousev1.FindErrorInfo(status.Convert(err))
	return info.GetReason()
}

func requireFailure(t *testing.T, err error, code codes.Code, reason string) {
	t.Helper()
	require.Equal(t, code.String(), status.Code(err).String(), "%v", err)
	require.Equal(t, reason, reasonOf(err))
}

func batchOf(values ...string) *streamhousev1.ProduceBatchRequest {
	req := &streamhousev1.ProduceBatchRequest{Topic: "t"}
	for _, v := range values {
		req.Records = append(req.Records, &streamhousev1.Record{Value: []byte(v)})
	}
	return req
}

// TestGRPCEndToEnd produces and consumes through a node that has no replicas.
func TestGRPCEndToEnd(t *testing.T) {
	c := newCluster(t, Config{})
	ctx := t.Context()
	created, err := c.client.CreateTopic(ctx, &streamhousev1.CreateTopicRequest{Name: "u", Partitions: 1})
	require.NoError(t, err)
	require.Equal(t, "u", created.GetTopic().GetName())
	_, err = c.client.CreateTopic(ctx, &streamhousev1.CreateTopicRequest{Name: "u", Partitions: 1})
	requireFailure(t, err, codes.AlreadyExists, "TOPIC_EXISTS")
	_, err = c.client.GetTopic(ctx, &streamhousev1.GetTopicRequest{Name: "nope"})
	requireFailure(t, err, codes.NotFound, "TOPIC_NOT_FOUND")
	list, err := c.client.ListTopics(ctx, &streamhousev1.ListTopicsRequest{})
	require.NoError(t, err)
	require.Len(t, list.GetTopics(), 3)
	_, err = c.client.AlterTopic(ctx, &streamhousev1.AlterTopicRequest{Name: "u", Partitions: 2})
	require.NoError(t, err)
	_, err = c.client.DeleteTopic(ctx, &streamhousev1.DeleteTopicRequest{Name: "u"})
	require.NoError(t, err)

	one, err := c.client.Produce(ctx, &streamhousev1.ProduceRequest{Topic: "t", Record: &streamhousev1.Record{Key: []byte{}}})
	require.NoError(t, err)
	require.Zero(t, one.GetOffset())
	many, err := c.client.ProduceBatch(ctx, batchOf("1", "2"))
	require.NoError(t, err)
	require.Equal(t, int64(1), many.GetBatches()[0].GetBaseOffset())
	got, err := c.client.Consume(ctx, &streamhousev1.ConsumeRequest{Topic: "t"})
	require.NoError(t, err)
	require.Len(t, got.GetRecords(), 3)
	require.NotNil(t, got.GetRecords()[0].Key, "an empty key is not a null key")
	require.Nil(t, got.GetRecords()[0].Value)
	require.InDelta(t, 3, c.counterValue(t, "streamhouse_consumer_records_total", "", "t"), 0)

	raw, err := c.client.ConsumeRecordBatches(ctx, &streamhousev1.ConsumeRecordBatchesRequest{Topic: "t", Offset: 1})
	require.NoError(t, err)
	again, err := c.client.ProduceRecordBatches(ctx, &streamhousev1.ProduceRecordBatchesRequest{Topic: "t", RecordBatches: raw.GetRecordBatches()})
	require.NoError(t, err)
	require.Equal(t, int64(3), again.GetBatches()[0].GetBaseOffset())

	_, err = c.client.Consume(ctx, &streamhousev1.ConsumeRequest{Topic: "t", Offset: 99})
	requireFailure(t, err, codes.OutOfRange, "OFFSET_OUT_OF_RANGE")
	require.InDelta(t, 1, c.counterValue(t, consumerErrors, "", "out_of_range", "t"), 0)
	offsets, err := c.client.ListOffsets(ctx, &streamhousev1.ListOffsetsRequest{Topic: "t", Position: &streamhousev1.ListOffsetsRequest_Latest{Latest: true}})
	require.NoError(t, err)
	require.Equal(t, int64(5), offsets.GetOffsets()[0].GetOffset())
	_, err = c.client.CommitOffset(ctx, &streamhousev1.CommitOffsetRequest{Group: "g", Topic: "t", Offsets: []*streamhousev1.CommittedOffset{{Offset: 5}}})
	require.NoError(t, err)
	committed, err := c.client.GetOffset(ctx, &streamhousev1.GetOffsetRequest{Group: "g", Topic: "t"})
	require.NoError(t, err)
	require.Equal(t, int64(5), committed.GetOffsets()[0].GetOffset())
	producer, err := c.client.InitProducer(ctx, &streamhousev1.InitProducerRequest{})
	require.NoError(t, err)
	require.Positive(t, producer.GetProducerId())
	require.Eventually(t, func() bool { // a slow node counts as unresponsive
		st, err := c.admin.GetClusterStatus(ctx, &streamhousev1.GetClusterStatusRequest{})
		return err == nil && st.GetShards()[0].GetLeader() == "n2"
	}, time.Minute, time.Millisecond)
	_, err = c.admin.TransferLeader(ctx, &streamhousev1.TransferLeaderRequest{NodeId: "n2"})
	require.NoError(t, err)
	_, err = c.admin.DrainNode(ctx, &streamhousev1.DrainNodeRequest{NodeId: "n1"})
	require.NoError(t, err)
	_, err = c.admin.UndrainNode(ctx, &streamhousev1.UndrainNodeRequest{NodeId: "n1"})
	require.NoError(t, err)
	_, err = c.admin.DecommissionNode(ctx, &streamhousev1.DecommissionNodeRequest{NodeId: "nope"})
	requireFailure(t, err, codes.NotFound, "NODE_NOT_FOUND")
}

func TestLongPollEndToEnd(t *testing.T) {
	c := newCluster(t, Config{})
	var wg sync.WaitGroup
	defer wg.Wait()
	stream, err := c.client.ConsumeStream(t.Context(), &streamhousev1.ConsumeStreamRequest{Topic: "t", Follow: true, MaxRecords: 2})
	require.NoError(t, err)
	wg.Go(func() {
		for range 2 {
			_, err := c.client.ProduceBatch(t.Context(), batchOf("x"))
			require.NoError(t, err)
		}
	})
	res, err := c.client.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t", MaxWait: durationpb.New(10 * time.Second)})
	require.NoError(t, err)
	require.NotEmpty(t, res.GetRecords())
	n := 0
	for {
		m, err := stream.Recv()
		if err == io.EOF { //nolint:errorlint // gRPC returns it unwrapped
			break
		}
		require.NoError(t, err)
		n += len(m.GetRecords())
	}
	require.Equal(t, 2, n)
}

func TestProduceStreamEndToEnd(t *testing.T) {
	c := newCluster(t, Config{MaxRequestBytes: 1 << 10})
	s, err := c.client.ProduceStream(t.Context())
	require.NoError(t, err)
	requests := []*streamhousev1.ProduceBatchRequest{batchOf("1"), batchOf(strings.Repeat("x", 1<<10)), {Topic: "nope", Records: batchOf("x").GetRecords()}, batchOf("2", "3")}
	for i, r := range requests {
		require.NoError(t, s.Send(&streamhousev1.ProduceStreamRequest{Id: uint64(i), Write: &streamhousev1.ProduceStreamRequest_Batch{Batch: r}}))
	}
	require.NoError(t, s.CloseSend())
	want := []reason.Reason{
		reason.None, reason.RequestTooLarge,
		reason.TopicNotFound, reason.None,
	}
	for i := range requests {
		res, err := s.Recv()
		require.NoError(t, err)
		require.Equal(t, uint64(i), res.GetId())
		require.Equal(t, want[i], reason.Reason(res.GetError().GetReason()), "%d: %s", i, res.GetError().GetMessage())
		if res.GetError() != nil {
			require.NotZero(t, res.GetError().GetCode())
		}
	}
	_, err = s.Recv()
	require.Equal(t, io.EOF, err)
	require.InDelta(t, 1, c.counterValue(t, producerErrors, "too_large", "t"), 0)
	require.InDelta(t, 1, c.counterValue(t, producerErrors, "not_found", ""), 0)
}

func TestOversizedRequests(t *testing.T) {
	c := newCluster(t, Config{MaxRequestBytes: 1 << 20})
	_, err := c.client.ProduceBatch(t.Context(), batchOf(strings.Repeat("x", 1<<20)))
	requireFailure(t, err, codes.InvalidArgument, "REQUEST_TOO_LARGE")
	require.ErrorContains(t, err, "1048576")
	require.InDelta(t, 1, c.counterValue(t, producerErrors, "too_large", "t"), 0)

	_, err = c.client.ProduceBatch(t.Context(), batchOf(strings.Repeat("x", 3<<20)))
	require.Equal(t, codes.ResourceExhausted, status.Code(err), "gRPC rejects the request without reading it")
	c.awaitCounter(t, 1, producerErrors, "too_large", "")
}

// gRPC rejects an undecodable request before any interceptor runs. The failure is still counted, and a failure that the
// interceptor has counted is not counted twice.
func TestUndecodableRequestsAreCounted(t *testing.T) {
	c := newCluster(t, Config{})
	before := c.counterValue(t, consumerErrors, "", "invalid", "")
	raw := encoding.GetCodecV2("proto")
	for i, method := range []string{
		streamhousev1.StreamHouseService_Produce_FullMethodName, streamhousev1.StreamHouseService_ProduceBatch_FullMethodName,
	} {
		err := c.conn.Invoke(t.Context(), method, t, &streamhousev1.ProduceResponse{}, grpc.ForceCodecV2(undecodableCodec{raw}))
		require.Equal(t, codes.Internal, status.Code(err), "%v", err)
		c.awaitCounter(t, float64(i+1), producerErrors, "invalid", "")
	}
	err := c.conn.Invoke(t.Context(), streamhousev1.StreamHouseService_Consume_FullMethodName, t, &streamhousev1.ConsumeResponse{}, grpc.ForceCodecV2(undecodableCodec{raw}))
	require.Equal(t, codes.Internal, status.Code(err), "%v", err)
	c.awaitCounter(t, before+1, consumerErrors, "", "invalid", "")

	_, err = c.client.Produce(t.Context(), &streamhousev1.ProduceRequest{Topic: "nope", Record: &streamhousev1.Record{}})
	require.Equal(t, codes.NotFound, status.Code(err), "%v", err)
	require.InDelta(t, 1, c.counterValue(t, producerErrors, "not_found", ""), 0)
}

// undecodableCodec sends bytes that are not a valid protobuf message.
type undecodableCodec struct{ encoding.CodecV2 }

func (undecodableCodec) Marshal(any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer("\xff")}, nil
}

// Clients get the node's error message without any gRPC prefix.
func TestErrorMessagesHaveNoPrefix(t *testing.T) {
	c := newCluster(t, Config{})
	_, err := c.admin.UndrainNode(t.Context(), &streamhousev1.UndrainNodeRequest{NodeId: "n9"})
	requireFailure(t, err, codes.NotFound, "NODE_NOT_FOUND")
	require.Equal(t, `node "n9" is not a member of the cluster`, status.Convert(err).Message())
	_, err = c.client.GetTopic(t.Context(), &streamhousev1.GetTopicRequest{Name: "größe"})
	require.NotContains(t, status.Convert(err).Message(), "rpc error")
	_, err = c.client.CreateTopic(t.Context(), &streamhousev1.CreateTopicRequest{Name: "größe", Partitions: 1})
	require.ErrorContains(t, err, "größe")
}

func TestInflightBytesAreLimited(t *testing.T) {
	c := newCluster(t, Config{MaxInflightBytes: 1000})
	started, end := make(chan struct{}), make(chan struct{})
	c.shard.BeforeAppend = func(context.Context) error {
		close(started)
		<-end
		return nil
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		_, err := c.client.ProduceBatch(t.Context(), batchOf(strings.Repeat("x", 900)))
		require.NoError(t, err)
	})
	<-started
	_, err := c.client.ProduceBatch(t.Context(), batchOf(strings.Repeat("x", 200)))
	requireFailure(t, err, codes.ResourceExhausted, "TOO_MANY_INFLIGHT_BYTES")
	require.InDelta(t, 1, c.counterValue(t, producerErrors, "throttled", "t"), 0)
	c.shard.BeforeAppend = nil
	close(end)
	wg.Wait()
	_, err = c.client.ProduceBatch(t.Context(), batchOf(strings.Repeat("x", 5000)))
	require.NoError(t, err, "a request above the limit is admitted when nothing else is in flight")
}

// A response is counted until the client reads it or disconnects. Other reads are rejected in the meantime.
func TestUnreadResponsesAreLimited(t *testing.T) {
	const bytes = 300 << 10
	c := newCluster(t, Config{MaxInflightBytes: 3 * bytes, MaxRequestBytes: 4 * bytes})
	for range 4 {
		_, err := c.client.ProduceBatch(t.Context(), batchOf(strings.Repeat("x", bytes)))
		require.NoError(t, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	unread, err := c.client.ConsumeStream(ctx, &streamhousev1.ConsumeStreamRequest{Topic: "t", MaxBytes: bytes})
	require.NoError(t, err)
	responses := c.server.guard.Responses
	require.Eventually(t, func() bool { return responses.Bytes() > 2*bytes }, time.Minute, time.Millisecond, "one response is being written and one is queued")

	_, err = c.client.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t", MaxBytes: bytes})
	requireFailure(t, err, codes.ResourceExhausted, "TOO_MANY_INFLIGHT_BYTES")
	require.InDelta(t, 1, c.counterValue(t, consumerErrors, "", "throttled", "t"), 0)
	_, err = c.client.ProduceBatch(t.Context(), batchOf("x"))
	require.NoError(t, err, "requests have a separate limit")

	res, err := unread.Recv()
	require.NoError(t, err)
	require.Len(t, res.GetRecords()[0].GetValue(), bytes)
	cancel()
	require.Eventually(t, func() bool { return responses.Bytes() == 0 }, time.Minute, time.Millisecond)
	res2, err := c.client.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t", MaxBytes: bytes})
	require.NoError(t, err)
	require.Len(t, res2.GetRecords()[0].GetValue(), bytes)
	require.Eventually(t, func() bool { return responses.Bytes() == 0 }, time.Minute, time.Millisecond)
}

// When the limit is fully used, an RPC is rejected before its request is read.
func TestRequestsAreRejectedUnread(t *testing.T) {
	c := newCluster(t, Config{MaxInflightBytes: 1000})
	require.True(t, c.server.guard.Requests.Admit(t.Context(), 1000))
	defer c.server.guard.Requests.Release(1000)
	_, err := c.client.ProduceBatch(t.Context(), batchOf(strings.Repeat("x", 1<<20)))
	requireFailure(t, err, codes.ResourceExhausted, "TOO_MANY_INFLIGHT_BYTES")
	c.awaitCounter(t, 1, producerErrors, "throttled", "")
	_, err = c.client.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t"})
	requireFailure(t, err, codes.ResourceExhausted, "TOO_MANY_INFLIGHT_BYTES")
}

func TestPanicsBecomeErrors(t *testing.T) {
	logs := &bytes.Buffer{} // an RPC is logged before its response is sent
	c := newCluster(t, Config{Logger: slog.New(slog.NewTextHandler(logs, nil))})
	c.shard.BeforeAppend = func(context.Context) error { panic("boom") }
	_, err := c.client.ProduceBatch(t.Context(), batchOf("x"))
	// The outcome is unknown, because the other node may have written the batch before it panicked.
	requireFailure(t, err, codes.Unavailable, "OUTCOME_UNKNOWN")
	_, err = c.node.Append(t.Context(), &nodev1.AppendRequest{})
	requireFailure(t, err, codes.Internal, "INTERNAL")
	require.NotContains(t, err.Error(), "boom", "the panic value is not sent to clients")
	require.Contains(t, logs.String(), "method=/streamhouse.v1.StreamHouseService/ProduceBatch")
}

// When the leader rejects a write, a client of another node gets the same error.
func TestForwardingPreservesErrors(t *testing.T) {
	c := newCluster(t, Config{})
	for _, tt := range []struct {
		err    error
		code   codes.Code
		reason string
	}{
		{shard.ErrLogFull, codes.ResourceExhausted, "LOG_FULL"},
		{shard.ErrDiskFull, codes.ResourceExhausted, "DISK_FULL"},
		{shard.ErrUnknownOutcome, codes.Unavailable, "OUTCOME_UNKNOWN"},
	} {
		c.shard.BeforeAppend = func(context.Context) error { return tt.err }
		_, err := c.client.ProduceBatch(t.Context(), batchOf("x"))
		requireFailure(t, err, tt.code, tt.reason)
	}
	require.InDelta(t, 2, c.counterValue(t, producerErrors, "throttled", "t"), 0)
	c.shard.BeforeAppend = func(context.Context) error { return &shard.NotLeaderError{} }
	var err error
	for range 5 {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		_, err = c.client.ProduceBatch(ctx, batchOf("x"))
		cancel()
		// Retry on either error, because both are valid if an attempt or its response is in flight at the deadline.
		if status.Code(err) != codes.DeadlineExceeded && reasonOf(err) != "OUTCOME_UNKNOWN" {
			break
		}
	}
	requireFailure(t, err, codes.Unavailable, "NO_LEADER")
}

func TestNewServerValidatesConfig(t *testing.T) {
	_, err := NewServer(Config{})
	require.ErrorContains(t, err, "Broker")
}

func TestNodeService(t *testing.T) {
	c := newCluster(t, Config{})
	ctx := t.Context()
	_, err := c.node.Join(ctx, &nodev1.JoinRequest{})
	requireFailure(t, err, codes.FailedPrecondition, "WRONG_CLUSTER")
	_, err = c.node.ProposeMetadata(ctx, &nodev1.ProposeMetadataRequest{})
	requireFailure(t, err, codes.Unavailable, "NOT_LEADER")
	index, err := c.node.ReadMetadataIndex(ctx, &nodev1.ReadMetadataIndexRequest{})
	require.NoError(t, err)
	require.Equal(t, uint64(7), index.GetIndex())
	_, err = c.node.Append(ctx, &nodev1.AppendRequest{Shard: 5})
	requireFailure(t, err, codes.NotFound, "SHARD_NOT_FOUND")
	_, err = c.node.Append(ctx, &nodev1.AppendRequest{Batches: []*nodev1.PartitionBatch{{PartitionId: 1, RecordBatch: []byte("junk")}}})
	requireFailure(t, err, codes.InvalidArgument, "CORRUPT_BATCH")
	changed, err := c.node.ChangeMembership(ctx, &nodev1.ChangeMembershipRequest{})
	require.NoError(t, err)
	require.Equal(t, uint64(9), changed.GetIndex())
	found, err := c.node.FindOffset(ctx, &nodev1.FindOffsetRequest{PartitionId: 1})
	require.NoError(t, err)
	require.Equal(t, int64(-1), found.GetOffset())
	empty, err := c.node.Fetch(ctx, &nodev1.FetchRequest{PartitionId: 1, MaxWaitMs: 20})
	require.NoError(t, err)
	require.Empty(t, empty.GetRecordBatches())
}
