package observability

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"time"

	"go.opentelemetry.io/otel/trace"
)

// defaultName is the logger name of lines that do not set one.
const defaultName = "node"

// Logger is a slog.Logger that samples repeated lines.
type Logger struct {
	*slog.Logger

	// Level is the lowest level that is written. It may be changed at any time.
	Level *slog.LevelVar
	// Output is the logger's buffer. It is nil unless NewBufferedLogger has created the logger.
	Output *Output

	handler      *handler
	halfReserved *handler // writes to the first half of the reserve of Output
	reserved     *handler // writes to the reserve of Output
}

// NewLogger returns a logger that writes lines of the given level and above in the format "text" or "json". Every line
// includes the node id and the logger name, and lines within a traced request include trace_id and span_id. Repeated
// lines are sampled, and secrets from the environment are redacted.
func NewLogger(w io.Writer, format, level, nodeID string) (*Logger, error) {
	minLevel := new(slog.LevelVar)
	if err := minLevel.UnmarshalText([]byte(level)); err != nil {
		return nil, fmt.Errorf("log level %q: must be debug, info, warn or error", level)
	}
	w = &redactor{w: w, secrets: secretsOf(os.Environ())}
	opts := &slog.HandlerOptions{Level: minLevel}
	var h slog.Handler
	switch format {
	case "text":
		h = slog.NewTextHandler(w, opts)
	case "json":
		opts.ReplaceAttr = formatField
		h = slog.NewJSONHandler(w, opts)
	default:
		return nil, fmt.Errorf("log format %q: must be text or json", format)
	}
	sampling := newHandler(h, minLevel, nodeID)
	return &Logger{Logger: slog.New(sampling), Level: minLevel, handler: sampling, halfReserved: sampling, reserved: sampling}, nil
}

// NewBufferedLogger is like NewLogger, but writes through an Output, so that w cannot block the logger's callers.
func NewBufferedLogger(w io.Writer, format, level, nodeID string) (*Logger, error) {
	out := NewOutput(w)
	l, err := NewLogger(out, format, level, nodeID)
	if err != nil {
		return nil, err
	}
	reserve, err := NewLogger(out.Reserve(), format, level, nodeID)
	if err != nil {
		return nil, err
	}
	half, err := NewLogger(reserveWriter{out, outputReserveBytes / 2}, format, level, nodeID)
	if err != nil {
		return nil, err
	}
	notices := reserve.Unsampled() // This copy does not wait for its lines, because the goroutine that writes them calls it.
	out.onResume = func(dropped uint64) {
		notices.Warn("dropped log lines because the output was blocked", "count", dropped)
	}
	reserve.handler.pacer = out
	l.Output, l.halfReserved, l.reserved = out, half.handler, reserve.handler
	return l, nil
}

// AwaitLines makes the callers of a buffered logger wait briefly for their lines, so that the lines survive a crash of
// the process. Call it before the logger is used.
func (l *Logger) AwaitLines() {
	l.handler.output, l.halfReserved.output, l.reserved.output = l.Output, l.Output, l.Output
}

// Unsampled returns a logger that writes every line, of any level. Its lines may use half of the reserve of the Output.
func (l *Logger) Unsampled() *slog.Logger { return l.halfReserved.unsampled() }

// Reserved is like Unsampled, but its lines may use the whole reserve of the Output, and its callers wait for a slow
// output while the buffer is full.
func (l *Logger) Reserved() *slog.Logger { return l.reserved.unsampled() }

func (h *handler) unsampled() *slog.Logger {
	c := h.root()
	c.sampler = nil
	return slog.New(c)
}

// Run logs the number of suppressed lines and flushes the Output, at the end of each sampling period and when ctx is
// done. It always returns nil.
//
// Without Run, the period never ends, so a repeated line is written only sampleBurst times.
func (l *Logger) Run(ctx context.Context) error {
	tick := time.NewTicker(samplePeriod)
	defer tick.Stop()
	for done := false; !done; {
		select {
		case <-ctx.Done():
			done = true
		case <-tick.C:
		}
		for _, dropped := range l.handler.sampler.endPeriod() {
			_ = dropped.write(ctx) // there is nowhere to report a logging failure
		}
		if l.Output != nil {
			l.Output.Flush()
		}
	}
	return nil
}

// reservedKeys lists the keys that this package sets on a line. Other attributes with these keys are renamed.
var reservedKeys = map[string]bool{
	slog.TimeKey: true, slog.LevelKey: true, slog.MessageKey: true, slog.SourceKey: true,
	"logger": true, "node_id": true, "trace_id": true, "span_id": true, "repeats": true,
}

func renameReserved(a slog.Attr) slog.Attr {
	if reservedKeys[a.Key] {
		a.Key = "its_" + a.Key
	}
	return a
}

// withoutReserved returns the record with its reserved keys renamed.
func withoutReserved(r slog.Record) slog.Record {
	clash := false
	r.Attrs(func(a slog.Attr) bool {
		clash = reservedKeys[a.Key]
		return !clash
	})
	if !clash {
		return r
	}
	out := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	r.Attrs(func(a slog.Attr) bool {
		out.AddAttrs(renameReserved(a))
		return true
	})
	return out
}

// handler adds the logger name, the node id and the trace context to every line, and samples repeated lines.
type handler struct {
	// level is the level of plain. Every request checks it, and asking plain would cost three more cache misses.
	level *slog.LevelVar

	plain   slog.Handler // without the bound fields
	full    slog.Handler // with the bound fields
	nodeID  string
	name    string
	bound   []slog.Attr // attributes other than the logger name and node id
	hash    uint64      // hash of name and bound
	sampler *sampler    // nil disables sampling
	output  *Output     // nil unless callers wait for their lines
	pacer   *Output     // nil unless callers wait for capacity
}

var _ slog.Handler = (*handler)(nil)

func newHandler(plain slog.Handler, level *slog.LevelVar, nodeID string) *handler {
	h := &handler{level: level, plain: plain, nodeID: nodeID, name: defaultName, sampler: newSampler()}
	h.bind()
	return h
}

// bind recomputes full and hash after name or bound has changed.
func (h *handler) bind() {
	h.full = h.plain.WithAttrs(append([]slog.Attr{slog.String("logger", h.name), slog.String("node_id", h.nodeID)}, h.bound...))
	h.hash = hashAttrs(hashString(0, h.name), h.bound)
}

// Enabled implements slog.Handler.
func (h *handler) Enabled(_ context.Context, level slog.Level) bool {
	return h.sampler == nil || level >= h.level.Level()
}

// Handle implements slog.Handler.
func (h *handler) Handle(ctx context.Context, r slog.Record) error {
	if h.sampler != nil && !h.sampler.allow(h, &r) {
		return nil
	}
	r = withoutReserved(r)
	if sc := trace.SpanContextFromContext(ctx); sc.IsValid() {
		r = r.Clone()
		r.AddAttrs(slog.String("trace_id", sc.TraceID().String()), slog.String("span_id", sc.SpanID().String()))
	}
	if h.pacer != nil {
		h.pacer.awaitCapacity()
	}
	if h.output != nil {
		defer h.output.awaitBriefly() // not in Write, during which slog holds a lock
	}
	return h.full.Handle(ctx, r)
}

// root returns a copy of the handler with the default name and no bound attributes.
func (h *handler) root() *handler {
	c := *h
	c.name, c.bound = defaultName, nil
	c.bind()
	return &c
}

// WithAttrs implements slog.Handler. A "logger" attribute replaces the previous logger name.
func (h *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	c := *h
	c.bound = slices.Clone(h.bound)
	for _, a := range attrs {
		if a.Key == "logger" {
			c.name = a.Value.String()
			continue
		}
		c.bound = append(c.bound, renameReserved(a))
	}
	c.bind()
	return &c
}

// WithGroup implements slog.Handler. It ignores groups, so that fields such as trace_id are always at the top level.
func (h *handler) WithGroup(string) slog.Handler { return h }
