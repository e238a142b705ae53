package fetch

import (
	"context"
	"strconv"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/streamhouse/streamhouse/internal/tracing"
)

// maxStreamSpans limits how many reads of a stream are traced. A stream can last indefinitely, and its trace must not
// grow without limit.
const maxStreamSpans = 100

// streamTrace is the span of a consume stream, a child of the caller's span. It counts all reads, but only the first
// maxStreamSpans get their own spans. It is not safe for concurrent use.
type streamTrace struct {
	span    trace.Span
	reads   int   // reads started
	records int64 // records sent
}

// traceStream starts the span of a stream and returns a context that carries it.
func (rd *Reader) traceStream(ctx context.Context, name string) (context.Context, *streamTrace) {
	ctx, span := rd.tracer.Request(ctx, name, trace.SpanKindServer)
	return ctx, &streamTrace{span: span}
}

// setPartition adds the partition and start offset to the span. It is called only after the partition was found, so
// that spans never retain arbitrary names from a client.
func (t *streamTrace) setPartition(c *cursor) {
	if t.span.IsRecording() {
		t.span.SetAttributes(attribute.String("messaging.destination.name", c.ref.Topic.Name),
			attribute.String("messaging.destination.partition.id", strconv.Itoa(int(c.ref.Partition.Number))), attribute.Int64("streamhouse.offset", c.offset))
	}
}

// next returns the context for the next read. After maxStreamSpans reads, that context is no longer sampled.
func (t *streamTrace) next(ctx context.Context) context.Context {
	t.reads++
	if t.reads <= maxStreamSpans || !t.span.IsRecording() {
		return ctx
	}
	sc := t.span.SpanContext()
	return trace.ContextWithSpanContext(ctx, sc.WithTraceFlags(sc.TraceFlags()&^trace.FlagsSampled))
}

// end ends the span. A client that disconnects does not count as an error.
func (t *streamTrace) end(ctx context.Context, err error) {
	if t.span.IsRecording() {
		t.span.SetAttributes(attribute.Int("streamhouse.reads", t.reads), attribute.Int("streamhouse.reads_without_span", max(0, t.reads-maxStreamSpans)),
			attribute.Int64("streamhouse.records", t.records))
	}
	if ctx.Err() != nil {
		err = nil
	}
	tracing.End(t.span, err)
}
