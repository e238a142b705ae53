package main

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// slowStepAfter is how long a step may take before the user is told what the command is waiting for.
const slowStepAfter = 5 * time.Second

// noteIfSlow prints a notice unless stop is called within slowStepAfter. It is for steps that need a quorum: a node
// that lacks one keeps a request until its deadline, so there is no error that the client could report earlier.
func (a *app) noteIfSlow(ctx context.Context, step string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		if pause.For(ctx, slowStepAfter) == nil {
			a.logf(`still waiting to %s; the cluster may lack a quorum, which "streamhouse cluster status" would show`, step)
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// noticeHandler is a slog.Handler that prints each warning, such as a client retry, as one plain line.
type noticeHandler struct {
	logf func(format string, args ...any)
}

// Enabled accepts warnings and errors.
func (noticeHandler) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn
}

// Handle prints the message, followed by the attributes that identify its cause.
func (n noticeHandler) Handle(_ context.Context, r slog.Record) error {
	line := r.Message
	r.Attrs(func(a slog.Attr) bool {
		switch a.Key {
		case "err", "reason", "host", "listen_addr", "directory", "endpoint":
			line += ": " + a.Value.String()
		}
		return true
	})
	n.logf("%s", line)
	return nil
}

// WithAttrs returns the handler unchanged.
func (n noticeHandler) WithAttrs([]slog.Attr) slog.Handler { return n }

// WithGroup returns the handler unchanged.
func (n noticeHandler) WithGroup(string) slog.Handler { return n }
