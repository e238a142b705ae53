package observability

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// faultyWriter calls fault before each write. If that fails, it writes only the first byte.
type faultyWriter struct {
	fault func() error

	mu   sync.Mutex
	text strings.Builder
}

func (w *faultyWriter) Write(line []byte) (int, error) {
	err := w.fault()
	if err != nil {
		line = line[:1]
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.text.Write(line)
	return len(line), err
}

func (w *faultyWriter) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.text.String()
}

func newFaultyLogger(t *testing.T, fault func() error) (*Logger, *faultyWriter) {
	t.Helper()
	w := &faultyWriter{fault: fault}
	l, err := NewBufferedLogger(w, "text", "debug", "n1")
	require.NoError(t, err)
	l.AwaitLines()
	return l, w
}

func TestHealthyOutputHasTheLineWhenTheCallReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, w := newFaultyLogger(t, func() error { <-time.After(time.Millisecond); return nil })
		l.Info("last words")
		require.Contains(t, w.String(), "last words")
	})
}

func TestBlockedOutputDropsLinesAndReportsThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resume := make(chan struct{})
		l, w := newFaultyLogger(t, func() error { <-resume; return nil })
		start, large := time.Now(), strings.Repeat("x", outputBufferBytes/10)
		for range 12 {
			l.Debug("ordinary", "text", large)
		}
		l.Reserved().Info("essential", "text", large)
		require.Equal(t, callerWaitBudget, time.Since(start))
		require.EqualValues(t, 3, l.Output.Dropped())
		require.NoError(t, l.Output.Err())

		l.Output.Flush()
		l.Info("later")
		require.Equal(t, callerWaitBudget+outputFlushTimeout, time.Since(start))
		require.EqualError(t, l.Output.Err(), "a line has waited 2s to be written")
		require.EqualError(t, l.Output.Stalled(), "a write has been in flight for 2s")

		close(resume)
		l.Output.Flush()
		require.NoError(t, l.Output.Err())
		require.Regexp(t, `^(.*ordinary.*\n){9}.*essential.*\n.*dropped log lines.* count=4\n$`, strings.ReplaceAll(w.String(), large, ""))
	})
}

func TestSlowOutputDoesNotPaceCallersAndIsFlushedAtExit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, w := newFaultyLogger(t, func() error { <-time.After(3 * time.Millisecond); return nil })
		start := time.Now()
		for i := range 100 {
			l.Debug("line", "count", i)
		}
		require.Equal(t, callerWaitBudget, time.Since(start))
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		require.NoError(t, l.Run(ctx))
		lines := strings.Split(w.String(), "\n")
		require.Len(t, lines, 101)
		for i := range 100 {
			require.True(t, strings.HasSuffix(lines[i], fmt.Sprint("count=", i)), lines[i])
		}
	})
}

func TestFailedWriteIsCompletedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		l, w := newFaultyLogger(t, func() error {
			if time.Since(start) < time.Second {
				return syscall.ENOSPC
			}
			return nil
		})
		go func() { _ = l.Run(t.Context()) }() // joined by synctest
		l.Info("first")
		l.Info("second")
		require.ErrorIs(t, l.Output.Err(), syscall.ENOSPC)
		require.NoError(t, l.Output.Stalled())
		<-time.After(samplePeriod + time.Second)
		require.NoError(t, l.Output.Err())
		require.Regexp(t, `^time=\S+ level=INFO msg=first .*\ntime=\S+ level=INFO msg=second .*\n$`, w.String())
	})
}

func TestOnlyReservedLinesWaitForSlowOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := newFaultyLogger(t, func() error { <-time.After(time.Second); return nil })
		large := strings.Repeat("x", outputBufferBytes/4)
		for range 10 {
			start := time.Now()
			l.Unsampled().Info("access", "text", large)
			require.LessOrEqual(t, time.Since(start), callerWaitBudget)
			l.Reserved().Info("change", "text", large)
			require.NoError(t, l.Output.Stalled())
		}
		<-time.After(time.Minute) // lets the buffer drain
		require.Zero(t, l.Output.Dropped())
	})
}
