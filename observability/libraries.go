package observability

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"strings"

	"github.com/go-logr/logr"
	"go.opentelemetry.io/otel"
	"google.golang.org/grpc/grpclog"
)

// CaptureLibraries redirects the process-wide loggers of gRPC, OpenTelemetry and the standard log package to l. Call it
// once, before any of them is used.
func CaptureLibraries(l *slog.Logger) {
	slog.SetDefault(l.With("logger", "go"))
	log.SetFlags(0)
	grpclog.SetLoggerV2(&grpcLogger{l.With("logger", "grpc")})
	otelLog := l.With("logger", "otel")
	otel.SetLogger(logr.FromSlogHandler(&otelHandler{otelLog.Handler()}))
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) {
		otelLog.Warn("failed to export traces", "error", err)
	}))
}

// otelHandler lowers the level of OpenTelemetry's log messages, because its informational messages only announce span
// processors.
type otelHandler struct{ slog.Handler }

// Enabled implements slog.Handler.
func (h *otelHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.Handler.Enabled(ctx, otelLevel(level))
}

// Handle implements slog.Handler.
func (h *otelHandler) Handle(ctx context.Context, r slog.Record) error {
	line := slog.NewRecord(r.Time, otelLevel(r.Level), r.Message, r.PC)
	var fields []string
	for a := range r.Attrs {
		if a.Key == "err" {
			line.AddAttrs(a)
		} else {
			fields = append(fields, a.String())
		}
	}
	if len(fields) > 0 { // As separate fields, their types could conflict with those of the node's fields.
		line.AddAttrs(slog.String("detail", strings.Join(fields, " ")))
	}
	return h.Handler.Handle(ctx, line)
}

// WithAttrs implements slog.Handler.
func (h *otelHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &otelHandler{h.Handler.WithAttrs(attrs)}
}

// WithGroup implements slog.Handler.
func (h *otelHandler) WithGroup(name string) slog.Handler {
	return &otelHandler{h.Handler.WithGroup(name)}
}

// otelLevel maps warnings and errors to the warning level, because a lost trace is not a node failure. It maps all
// lower levels to debug.
func otelLevel(l slog.Level) slog.Level {
	if l >= slog.LevelWarn {
		return slog.LevelWarn
	}
	return slog.LevelDebug
}

// grpcLogger adapts grpc-go's log to slog. gRPC's informational messages and warnings, such as a failed connection
// attempt, are logged at debug level because the caller reports the failure. gRPC's errors are logged as warnings.
type grpcLogger struct{ log *slog.Logger }

var _ grpclog.LoggerV2 = (*grpcLogger)(nil)

func (g *grpcLogger) write(level slog.Level, args ...any) {
	if ctx := context.Background(); g.log.Enabled(ctx, level) {
		g.log.Log(ctx, level, strings.TrimSpace(fmt.Sprint(args...)))
	}
}

func (g *grpcLogger) writef(level slog.Level, format string, args ...any) {
	if ctx := context.Background(); g.log.Enabled(ctx, level) {
		g.log.Log(ctx, level, strings.TrimSpace(fmt.Sprintf(format, args...)))
	}
}

func (g *grpcLogger) Info(args ...any)                    { g.write(slog.LevelDebug, args...) }
func (g *grpcLogger) Infoln(args ...any)                  { g.write(slog.LevelDebug, args...) }
func (g *grpcLogger) Infof(format string, args ...any)    { g.writef(slog.LevelDebug, format, args...) }
func (g *grpcLogger) Warning(args ...any)                 { g.write(slog.LevelDebug, args...) }
func (g *grpcLogger) Warningln(args ...any)               { g.write(slog.LevelDebug, args...) }
func (g *grpcLogger) Warningf(format string, args ...any) { g.writef(slog.LevelDebug, format, args...) }
func (g *grpcLogger) Error(args ...any)                   { g.write(slog.LevelWarn, args...) }
func (g *grpcLogger) Errorln(args ...any)                 { g.write(slog.LevelWarn, args...) }
func (g *grpcLogger) Errorf(format string, args ...any)   { g.writef(slog.LevelWarn, format, args...) }

// Fatal, Fatalln and Fatalf only log. gRPC exits the process itself afterwards.
func (g *grpcLogger) Fatal(args ...any)                 { g.write(slog.LevelError, args...) }
func (g *grpcLogger) Fatalln(args ...any)               { g.write(slog.LevelError, args...) }
func (g *grpcLogger) Fatalf(format string, args ...any) { g.writef(slog.LevelError, format, args...) }

// V implements grpclog.LoggerV2. It disables verbose logging.
func (g *grpcLogger) V(level int) bool { return level <= 0 }
