package broker

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/tracing"
)

// testStream is an in-memory client stream.
type testStream struct {
	requests chan *StreamRequest
	results  chan StreamResult
	err      error
	released chan struct{}
}

// newTestStream returns a stream that buffers n requests. Closing its requests channel ends the stream.
func newTestStream(n int) *testStream {
	return &testStream{requests: make(chan *StreamRequest, n), results: make(chan StreamResult, n), err: io.EOF, released: make(chan struct{}, n)}
}

func (s *testStream) Recv() (*StreamRequest, error) {
	req, ok := <-s.requests
	if !ok {
		return nil, s.err
	}
	req.Release = func() { s.released <- struct{}{} }
	return req, nil
}

func (s *testStream) Send(r StreamResult) error {
	s.results <- r
	return nil
}

func TestProduceStreamKeepsOrder(t *testing.T) {
	f := newFixture(t)
	topic := f.Meta.CreateTopic(t, "t", 2, nil)
	const n = 500
	s := newTestStream(n + 1)
	for i := range n {
		partition := int32(i % 2)
		name := "t"
		if i == 100 {
			name = "nope"
		}
		s.requests <- &StreamRequest{ID: uint64(i), Write: Write{Topic: name, Partition: partition, Records: records(fmt.Sprint(i))}}
	}
	s.requests <- &StreamRequest{ID: n, Err: reason.Invalid("write", "must be set")}
	close(s.requests)
	require.NoError(t, f.WriteStream(t.Context(), s))
	require.Len(t, s.released, n+1)
	for i := range n + 1 {
		r := <-s.results
		require.Equal(t, uint64(i), r.ID)
		switch i {
		case 100:
			brokertest.RequireReason(t, reason.TopicNotFound, r.Err)
		case n:
			brokertest.RequireReason(t, reason.InvalidField, r.Err)
		default:
			require.NoError(t, r.Err)
			require.Len(t, r.Batches, 1)
		}
	}
	for p, id := range topic.PartitionIDs {
		last := -1
		for _, b := range f.Shards[p].Batches(t, id) {
			for rec, err := range b.All() {
				require.NoError(t, err)
				i, err := strconv.Atoi(string(rec.Value))
				require.NoError(t, err)
				require.Greater(t, i, last)
				last = i
			}
		}
	}
	require.Less(t, len(f.Shards[1].Appends), n/2, "queued requests are merged")
}

// A span stays in memory until it is exported, so it must not retain an invalid topic name.
func TestSpansOmitRejectedTopicNames(t *testing.T) {
	f := newFixture(t)
	f.Meta.CreateTopic(t, "t", 1, nil)
	spans := tracetest.NewSpanRecorder()
	f.tracer = tracing.New(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)))
	s := newTestStream(2)
	for _, name := range []string{"t", strings.Repeat("x", 1<<20)} {
		s.requests <- &StreamRequest{Write: Write{Topic: name, Partition: AnyPartition, Records: records("v")}}
	}
	close(s.requests)
	require.NoError(t, f.WriteStream(t.Context(), s))
	var names []string
	for _, span := range spans.Ended() {
		require.Less(t, len(span.Status().Description), 1<<10)
		for _, a := range span.Attributes() {
			if a.Key == "messaging.destination.name" {
				names = append(names, a.Value.AsString())
			}
		}
	}
	require.Equal(t, []string{"t"}, names)
}

func TestProduceStreamReturnsRecvError(t *testing.T) {
	f := newFixture(t)
	f.Meta.CreateTopic(t, "t", 1, nil)
	s := &testStream{requests: make(chan *StreamRequest), err: brokertest.ErrUnreachable}
	close(s.requests)
	require.ErrorIs(t, f.WriteStream(t.Context(), s), brokertest.ErrUnreachable)
}
