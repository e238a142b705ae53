package httpapi

import (
	"cmp"
	"context"
	"log/slog"
	"strconv"
	"time"

	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/streamhouse/streamhouse/auth"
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

// observe ends the span of a completed request, and adds the request to the metrics and the log.
func (x *exchange) observe(ctx context.Context, span trace.Span, took time.Duration, err error) {
	if span.IsRecording() {
		span.SetAttributes(semconv.HTTPRequestMethodKey.String(x.r.Method), semconv.HTTPRoute(x.route.fullPath()), semconv.HTTPResponseStatusCode(x.status))
	}
	tracing.End(span, err)
	x.s.metrics.requests.WithLabelValues(x.route.operation(), strconv.Itoa(x.status)).Inc()
	if !x.route.streams {
		tracing.Observe(x.s.metrics.duration.WithLabelValues(x.route.operation()), took.Seconds(), span.SpanContext())
	}
	x.report(ctx, took, err)
}

// report adds the outcome of a request to its client's row and to the log. The log omits the query, which can contain
// the data that a user searches for.
func (x *exchange) report(ctx context.Context, took time.Duration, err error) {
	topic, group := x.r.PathValue("topic"), cmp.Or(x.r.PathValue("group"), x.r.PathValue("queue"))
	details := func() []slog.Attr {
		attrs := []slog.Attr{slog.Int("status", x.status), slog.Duration("took", took)}
		if subject := x.r.PathValue("subject"); subject != "" {
			attrs = append(attrs, slog.String("subject", grpcserver.TruncateName(subject)))
		}
		return attrs
	}
	if err == nil {
		auth.NameTopic(ctx, topic)
		if group != "" && auth.Methods[x.route.method()].OnDataPath() {
			auth.ClientRow(ctx).UseGroup(group)
		}
		if x.s.log.Enabled(ctx, slog.LevelDebug) {
			x.s.log.LogAttrs(ctx, slog.LevelDebug, "request", append(x.s.auth.RequestAttrs(ctx, topic, group), details()...)...)
		}
		return
	}
	why := reason.Of(err).Reason
	level := grpcserver.LevelOf(grpcserver.CodeOf(why))
	if x.route.streams && why == reason.ShuttingDown { // a shutdown is a normal end of a stream
		level = slog.LevelDebug
	}
	x.s.auth.ReportError(ctx, x.s.log, level, err, topic, group, details)
}
