package fetch

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/streamhouse/streamhouse/internal/tracing"
	"github.com/streamhouse/streamhouse/storage/record"
)

// A stream has one span, which is a child of the caller's span. Only the first maxStreamSpans reads get child spans.
func TestStreamSpansAreLimited(t *testing.T) {
	const reads = maxStreamSpans + 7
	r := tracetest.NewSpanRecorder()
	p := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(r))
	t.Cleanup(func() { require.NoError(t, p.Shutdown(context.Background())) })
	f := newFixture(t)
	f.tracer = tracing.New(p)
	topic := f.Meta.CreateTopic(t, "t", 1, nil)
	for range reads {
		f.write(t, "t", "x")
	}
	f.Upload(t, topic.PartitionIDs[0], 1)
	caller := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}, TraceFlags: trace.FlagsSampled})
	ctx := trace.ContextWithRemoteSpanContext(t.Context(), caller)
	consumeOneBatch := func(f *ReadResult) (int64, int, error) {
		batches, err := record.Split(f.Batches)
		if err != nil || len(batches) == 0 {
			return f.Offset, 0, err
		}
		return batches[0].NextOffset(), 1, nil
	}
	require.NoError(t, f.ReadStream(ctx, Read{Topic: "t", MaxBytes: 1}, false, consumeOneBatch))

	ended := r.Ended()
	stream := ended[len(ended)-1]
	require.Equal(t, "ConsumeStream", stream.Name())
	require.Equal(t, caller.SpanID(), stream.Parent().SpanID())
	attributes := make(map[string]any)
	for _, a := range stream.Attributes() {
		attributes[string(a.Key)] = a.Value.AsInterface()
	}
	require.Equal(t, map[string]any{
		"messaging.destination.name": "t", "messaging.destination.partition.id": "0", "streamhouse.offset": int64(0),
		"streamhouse.reads": int64(reads), "streamhouse.reads_without_span": int64(reads - maxStreamSpans), "streamhouse.records": int64(reads),
	}, attributes)
	childSpans := make(map[string]int)
	for _, s := range ended[:len(ended)-1] {
		require.Equal(t, caller.TraceID(), s.SpanContext().TraceID())
		childSpans[s.Name()]++
		if s.Name() == "read" {
			require.Equal(t, stream.SpanContext().SpanID(), s.Parent().SpanID())
		}
	}
	require.Equal(t, map[string]int{"read": maxStreamSpans, "read history": 1}, childSpans)

	r.Reset()
	err := f.ReadStream(ctx, Read{Topic: "no-such-topic"}, false, consumeOneBatch)
	require.Error(t, err)
	require.Len(t, r.Ended(), 1)
	require.Equal(t, codes.Error, r.Ended()[0].Status().Code)
	for _, a := range r.Ended()[0].Attributes() {
		require.NotEqual(t, "no-such-topic", a.Value.AsString(), "a span must not retain an unvalidated topic name")
	}

	r.Reset()
	cancelable, cancel := context.WithCancel(ctx)
	err = f.ReadStream(cancelable, Read{Topic: "t"}, true, func(f *ReadResult) (int64, int, error) {
		cancel()
		return consumeOneBatch(f)
	})
	require.ErrorIs(t, err, context.Canceled)
	stream = r.Ended()[len(r.Ended())-1]
	require.Equal(t, "ConsumeStream", stream.Name())
	require.Equal(t, codes.Unset, stream.Status().Code, "a client that disconnects is not an error")
}
