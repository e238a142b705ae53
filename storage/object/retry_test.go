package object

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
)

// unavailableBucket is an unavailable object store.
type unavailableBucket struct{ Bucket }

func (unavailableBucket) Head(context.Context, string) (Attributes, error) {
	return Attributes{}, ErrUnavailable
}

// If the deadline expires during the backoff, the request counts as failed and not as retried. If the caller cancels,
// it counts as neither.
func TestContextDoneDuringBackoff(t *testing.T) {
	for name, c := range map[string]struct {
		start         func(context.Context) (context.Context, context.CancelFunc)
		retry, failed int
	}{
		"deadline": {func(ctx context.Context) (context.Context, context.CancelFunc) {
			return context.WithTimeout(ctx, time.Minute)
		}, 0, 1},
		"cancel": {func(ctx context.Context) (context.Context, context.CancelFunc) {
			ctx, cancel := context.WithCancel(ctx)
			time.AfterFunc(time.Minute, cancel)
			return ctx, cancel
		}, 0, 0},
		"none": {context.WithCancel, 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := NewMetrics(nil)
				ctx, cancel := c.start(t.Context())
				defer cancel()
				_, err := WithRetry(unavailableBucket{}, RetryConfig{Tries: 2, MinBackoff: time.Hour, MaxBackoff: time.Hour, Metrics: m}).Head(ctx, "o")
				require.ErrorIs(t, err, ErrUnavailable)
				require.InDelta(t, c.retry, testutil.ToFloat64(m.errors.WithLabelValues(opHead, errorRetry)), 0)
				require.InDelta(t, c.failed, testutil.ToFloat64(m.errors.WithLabelValues(opHead, errorFailed)), 0)
			})
		})
	}
}

// hangingBucket is an object store that never responds.
type hangingBucket struct{ Bucket }

func (hangingBucket) Head(ctx context.Context, _ string) (Attributes, error) {
	<-ctx.Done()
	return Attributes{}, ctx.Err()
}

// A canceled attempt is counted and timed like any other, but is not an error.
func TestCanceledAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMetrics(nil)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		_, err := WithRetry(WithMetrics(hangingBucket{}, m), RetryConfig{Metrics: m}).Head(ctx, "o")
		require.ErrorIs(t, err, context.Canceled)
		require.InDelta(t, 1, testutil.ToFloat64(m.requests.WithLabelValues(opHead)), 0)
		require.InDelta(t, 1, m.latency.With(opHead).Sum(), 0.001)
		for _, kind := range []string{errorRetry, errorFailed} {
			require.Zero(t, testutil.ToFloat64(m.errors.WithLabelValues(opHead, kind)), kind)
		}
	})
}
