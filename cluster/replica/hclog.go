package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"slices"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/cluster/transport"
)

// slogger adapts a *slog.Logger to hclog.Logger. It logs errors as warnings, warnings as info, and everything else at
// debug level, because StreamHouse logs elections and similar events itself.
type slogger struct {
	hclog.Logger // a null logger for the methods that are not overridden

	log  *slog.Logger
	args []any
}

var _ hclog.Logger = (*slogger)(nil)

func newHCLog(l *slog.Logger) hclog.Logger {
	return &slogger{Logger: hclog.NewNullLogger(), log: l}
}

func slogLevel(l hclog.Level) slog.Level {
	switch l {
	case hclog.Error:
		return slog.LevelWarn // The library logs an unreachable peer as an error.
	case hclog.Warn:
		return slog.LevelInfo
	default:
		return slog.LevelDebug
	}
}

// Log implements hclog.Logger.
func (s *slogger) Log(l hclog.Level, msg string, args ...any) {
	ctx := context.Background()
	logLevel := slogLevel(l)
	if slices.ContainsFunc(args, isExpected) {
		logLevel = slog.LevelDebug
	}
	if s.log.Enabled(ctx, logLevel) {
		s.log.Log(ctx, logLevel, msg, formatFields(slices.Concat(s.args, args))...)
	}
}

// TextLogFields lists the log fields that are strings in some lines, but in which the Raft library also logs numbers.
var TextLogFields = []string{"command", "from", "refused", "to", "version"}

// formatFields converts the library's values in place, so that each field has one type.
func formatFields(args []any) []any {
	for i := 1; i < len(args); i += 2 {
		switch v := args[i].(type) {
		case raft.Server:
			args[i] = string(v.ID)
		case hclog.Format:
			args[i] = fmt.Sprintf(fmt.Sprint(v[0]), v[1:]...)
		default:
			if key, _ := args[i-1].(string); slices.Contains(TextLogFields, key) {
				args[i] = fmt.Sprint(v)
			}
		}
	}
	return args
}

// isExpected reports whether arg is a harmless error: the other node has not started its replica yet, or this node is
// stopping or has stepped down.
func isExpected(arg any) bool {
	err, ok := arg.(error)
	return ok && (errors.Is(err, transport.ErrNoReplica) || errors.Is(err, net.ErrClosed) || errors.Is(err, raft.ErrTransportShutdown) ||
		errors.Is(err, raft.ErrNotLeader))
}

func (s *slogger) Trace(msg string, args ...any) { s.Log(hclog.Trace, msg, args...) }
func (s *slogger) Debug(msg string, args ...any) { s.Log(hclog.Debug, msg, args...) }
func (s *slogger) Info(msg string, args ...any)  { s.Log(hclog.Info, msg, args...) }
func (s *slogger) Warn(msg string, args ...any)  { s.Log(hclog.Warn, msg, args...) }
func (s *slogger) Error(msg string, args ...any) { s.Log(hclog.Error, msg, args...) }

func (s *slogger) enabled(l hclog.Level) bool {
	return s.log.Enabled(context.Background(), slogLevel(l))
}
func (s *slogger) IsTrace() bool { return s.enabled(hclog.Trace) }
func (s *slogger) IsDebug() bool { return s.enabled(hclog.Debug) }
func (s *slogger) IsInfo() bool  { return s.enabled(hclog.Info) }
func (s *slogger) IsWarn() bool  { return s.enabled(hclog.Warn) }
func (s *slogger) IsError() bool { return s.enabled(hclog.Error) }

// With implements hclog.Logger.
func (s *slogger) With(args ...any) hclog.Logger {
	c := *s
	c.args = slices.Concat(s.args, args)
	return &c
}

// Named implements hclog.Logger. It ignores the name, because the logger's attributes already identify the Raft group.
func (s *slogger) Named(string) hclog.Logger      { return s }
func (s *slogger) ResetNamed(string) hclog.Logger { return s }

// StandardLogger implements hclog.Logger.
func (s *slogger) StandardLogger(*hclog.StandardLoggerOptions) *log.Logger {
	return slog.NewLogLogger(s.log.Handler(), slog.LevelDebug)
}

// StandardWriter implements hclog.Logger.
func (s *slogger) StandardWriter(o *hclog.StandardLoggerOptions) io.Writer {
	return s.StandardLogger(o).Writer()
}
