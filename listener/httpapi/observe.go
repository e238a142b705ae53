package httpapi

import (
	"context"
	"log/slog"
	"strconv"
	"time"

	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/tracing"
)

// startSpan starts the request's span. A stream gets none, because its trace would grow for as long as it is open.
func (x *exchange) startSpan(ctx context.Context) (context.Context, trace.Span) {
	if x.route.streams {
		return ctx, trace.SpanFromContext(ctx)
	}
	if parent := x.r.Header.Get("Traceparent"); parent != "" && x.s.auth.TrustsTraceContext(ctx) {
		ctx = tracing.WithRemote(ctx, parent, x.r.Header.Get("Tracestate"))
	}
	return x.s.tracer.Request(ctx, x.r.Pattern, trace.SpanKindServer)
}

// observe ends the span of a completed request, and adds the request to the metrics and the log. The log omits the
// query, which can contain the data that a user searches for.
func (x *exchange) observe(ctx context.Context, span trace.Span, took time.Duration, err error) {
	if span.IsRecording() {
		span.SetAttributes(semconv.HTTPRequestMethodKey.String(x.r.Method), semconv.HTTPRoute(x.route.fullPath()), semconv.HTTPResponseStatusCode(x.status))
	}
	tracing.End(span, err)
	x.s.metrics.requests.WithLabelValues(x.route.operation(), strconv.Itoa(x.status)).Inc()
	if !x.route.streams {
		tracing.Observe(x.s.metrics.duration.WithLabelValues(x.route.operation()), took.Seconds(), span.SpanContext())
	}

	e, level := reason.Of(err), slog.LevelDebug
	if e != nil && (!x.route.streams || e.Reason != reason.ShuttingDown) { // a shutdown is a normal end of a stream
		level = grpcserver.LevelOf(grpcserver.CodeOf(e.Reason))
	}
	if !x.s.log.Enabled(ctx, level) {
		return
	}
	attrs := []slog.Attr{slog.String("method", x.route.method()), slog.Int("status", x.status), slog.Duration("took", took)}
	for _, name := range []string{"topic", "group", "subject"} {
		if value := x.r.PathValue(name); value != "" {
			attrs = append(attrs, slog.String(name, grpcserver.TruncateName(value)))
		}
	}
	if e == nil {
		x.s.log.LogAttrs(ctx, level, "request", attrs...)
		return
	}
	attrs = append(attrs, slog.String("reason", grpcserver.ReasonName(e.Reason)), slog.String("error", grpcserver.TruncateMessage(e.Message)))
	if e.Cause != nil {
		attrs = append(attrs, slog.String("cause", e.Cause.Error()))
	}
	x.s.log.LogAttrs(ctx, level, "request failed", attrs...)
}
