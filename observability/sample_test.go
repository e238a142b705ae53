package observability

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// lockedBuffer is a buffer that is safe for concurrent use.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer // guarded by mu
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func TestSampling(t *testing.T) {
	var b bytes.Buffer
	level := new(slog.LevelVar)
	level.Set(slog.LevelDebug)
	h := newHandler(slog.NewTextHandler(&b, nil), level, "n1")
	l := slog.New(h)
	lines := func() int { n := strings.Count(b.String(), "\n"); b.Reset(); return n }
	for range 100 {
		l.Warn("failed", "error", errors.New("x"), "topic", "t")
	}
	require.Equal(t, sampleBurst, lines())
	l.Warn("failed", "shard", 1)
	l.Warn("failed", "shard", 2)
	l.With("logger", "raft").Warn("failed")
	l.Error("failed")
	l.Warn("another")
	require.Equal(t, 5, lines(), "a different shard, logger, level or message is sampled separately")
	for range 50 {
		l.Debug("failed")
	}
	require.Equal(t, 50, lines(), "debug lines are not sampled")
	for range 50 {
		l.Warn("failed", suppressedField, 0)
	}
	require.Equal(t, 50, lines(), "lines that their source has limited are not sampled again")
}

// The count of dropped lines is written at the end of a period, and when the node stops.
func TestDroppedLinesAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b lockedBuffer
		l, err := NewLogger(&b, "json", "info", "n1")
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { require.NoError(t, l.Run(ctx)) })
		logFailures := func() {
			for range sampleBurst + 2 {
				l.With("logger", "a", "shard", 1).Warn("failed", "error", "x")
			}
		}
		summaryLines := func() int {
			synctest.Wait()
			return strings.Count(b.String(), `"msg":"suppressed repeated log lines","logger":"a","node_id":"n1","shard":1,"line":"failed","repeats":2}`)
		}
		synctest.Wait()
		logFailures()
		require.Zero(t, summaryLines())
		require.NoError(t, pause.For(t.Context(), 2*samplePeriod))
		require.Equal(t, 1, summaryLines())
		logFailures()
		require.Equal(t, 2*sampleBurst+1, strings.Count(b.String(), "\n"), "the line must be written again in a new period")
		cancel()
		wg.Wait()
		require.Equal(t, 2, summaryLines())
	})
}

// Distinct messages use bounded memory and log volume, and every line is either written or counted.
func TestSamplingIsBounded(t *testing.T) {
	var b bytes.Buffer
	h := newHandler(slog.NewJSONHandler(&b, nil), new(slog.LevelVar), "n1")
	l := slog.New(h)
	const lines = 20 * maxKinds
	for i := range lines {
		l.Warn(fmt.Sprint("message ", i))
	}
	require.LessOrEqual(t, len(h.sampler.seen), maxKinds+1)
	written := strings.Count(b.String(), "\n")
	require.LessOrEqual(t, written, maxKinds+sampleBurst)
	b.Reset()
	for _, dropped := range h.sampler.endPeriod() {
		require.NoError(t, dropped.write(t.Context()))
	}
	var count struct{ Repeats int }
	require.NoError(t, json.Unmarshal(b.Bytes(), &count))
	require.Equal(t, lines, written+count.Repeats)
	require.Empty(t, h.sampler.seen)
}
