package object

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/events"
)

// throttlingBucket throttles a number of HEAD requests, and then recovers.
type throttlingBucket struct {
	Bucket
	left int
}

func (b *throttlingBucket) Head(context.Context, string) (Attributes, error) {
	if b.left--; b.left >= 0 {
		return Attributes{}, ErrThrottled
	}
	return Attributes{}, nil
}

func TestThrottlingIsVisibleThroughRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMonitor(slog.New(slog.DiscardHandler), nil)
		store := &throttlingBucket{left: 1}
		b := WithRetry(WithMonitor(store, m), RetryConfig{Tries: 2})
		require.False(t, m.ThrottledWithin(time.Minute))

		_, err := b.Head(t.Context(), "o")
		require.NoError(t, err)
		require.True(t, m.ThrottledWithin(time.Minute), "the monitor sees an attempt that the caller does not")
		<-time.After(time.Minute)
		require.False(t, m.ThrottledWithin(time.Minute))

		store.left = 2
		_, err = b.Head(t.Context(), "o")
		require.ErrorIs(t, err, ErrThrottled)
		require.True(t, MayRetry(err))
	})
}

func TestOutageIsRecordedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log events.Log
		b := WithMonitor(&throttlingBucket{left: 20}, NewMonitor(slog.New(slog.DiscardHandler), &log))
		for range 25 {
			_, _ = b.Head(t.Context(), "o") // the first 20 fail
			<-time.After(time.Second)
		}
		got := events.Timeline(map[string][]events.Event{"n1": log.Events()})
		require.Len(t, got, 2)
		require.Equal(t, "The object store is available to node n1 again after 20s.", got[0].Message)
		require.Contains(t, got[1].Message, "The object store became unavailable to node n1.")
		require.Equal(t, events.Error, got[1].Severity)
	})
}
