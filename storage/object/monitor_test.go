package object

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/pause"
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

// gatewayBucket lets a test intercept uploads and listings. All other requests succeed.
type gatewayBucket struct {
	throttlingBucket
	put     func(ctx context.Context, sizeBytes int64) error
	listErr error
}

func (b *gatewayBucket) Put(ctx context.Context, _ string, _ io.ReadSeeker, sizeBytes int64) error {
	return b.put(ctx, sizeBytes)
}

func (b *gatewayBucket) List(context.Context, string, string) ([]Attributes, string, error) {
	return nil, "", b.listErr
}

func monitorOf(store Bucket) (*Monitor, Bucket, *strings.Builder) {
	log := new(strings.Builder)
	m := NewMonitor(slog.New(slog.NewTextHandler(log, nil)), nil)
	return m, WithRetry(WithMonitor(store, m), RetryConfig{Tries: 1}), log
}

func TestHangingUploadIsOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, b, log := monitorOf(&gatewayBucket{put: func(ctx context.Context, _ int64) error {
			<-ctx.Done()
			return ctx.Err()
		}})
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(10*time.Second, cancel)
		require.Error(t, b.Put(ctx, "a.seg", nil, 1))
		require.Empty(t, log.String(), "the caller canceled")

		require.Error(t, b.Put(t.Context(), "a.seg", nil, 1))
		require.Contains(t, log.String(), "object store is unavailable;")
		require.ErrorIs(t, m.Check(t.Context(), b, "o"), errIdle)
		<-time.After(2 * uploadFailureTTL)
		require.NoError(t, m.Check(t.Context(), b, "o"), "the node has nothing to upload anymore")
	})
}

func TestSmallUploadsDoNotHideFailingLargeOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := int64(5 << 20)
		m, b, log := monitorOf(&gatewayBucket{put: func(_ context.Context, sizeBytes int64) error {
			return unless(sizeBytes <= limit, &foreignError{status: 413, contentType: "text/html", cause: errNoErrorCode})
		}})
		for i := range 10 {
			require.Error(t, b.Put(t.Context(), "large.seg", nil, 7<<20))
			require.NoError(t, b.Put(t.Context(), "small.seg", nil, 100))
			require.Equal(t, i >= 3, m.Check(t.Context(), b, "o") != nil)
			<-time.After(time.Second)
		}
		require.ErrorContains(t, m.Check(t.Context(), b, "o"), `status 413 and content type "text/html"`)
		limit *= 2
		require.NoError(t, b.Put(t.Context(), "large.seg", nil, 7<<20))
		require.NoError(t, m.Check(t.Context(), b, "o"))
		for _, line := range []string{"treating it as an outage", "object store is unavailable;", "available again"} {
			require.Equal(t, 1, strings.Count(log.String(), line), line)
		}
	})
}

func TestCheckRepeatsInterceptedRequest(t *testing.T) {
	store := &gatewayBucket{listErr: &foreignError{status: 200, cause: errNotListing}}
	m, b, _ := monitorOf(store)
	_, _, err := b.List(t.Context(), "a/", "")
	require.Error(t, err)
	require.ErrorIs(t, m.Check(t.Context(), b, "o"), store.listErr)
	store.listErr = nil
	require.NoError(t, m.Check(t.Context(), b, "o"))
}

// partialBucket fails or delays some kinds of request.
type partialBucket struct {
	Bucket
	denied map[string]bool
	delay  time.Duration
}

func (b *partialBucket) admit(ctx context.Context, op string) error {
	if b.denied[op] {
		return errors.New("access denied")
	}
	return pause.For(ctx, b.delay)
}

func (b *partialBucket) Put(ctx context.Context, _ string, _ io.ReadSeeker, _ int64) error {
	return b.admit(ctx, opPut)
}

func (b *partialBucket) Get(ctx context.Context, name string, _, _ int64) (io.ReadCloser, error) {
	return io.NopCloser(strings.NewReader("x")), b.admit(ctx, getOperation(name))
}

func (b *partialBucket) Head(ctx context.Context, _ string) (Attributes, error) {
	return Attributes{}, b.admit(ctx, opHead)
}

func (b *partialBucket) List(ctx context.Context, _, _ string) ([]Attributes, string, error) {
	return nil, "", b.admit(ctx, opList)
}

func (b *partialBucket) Delete(ctx context.Context, _ string) error { return b.admit(ctx, opDelete) }

func TestSuccessHidesNoFailureOfAnotherOperation(t *testing.T) {
	for op, clientsSuffer := range map[string]bool{opGet: true, opList: false, opDelete: false} {
		synctest.Test(t, func(t *testing.T) {
			store := &partialBucket{denied: map[string]bool{op: true}}
			m, b, log := monitorOf(store)
			useStore := func() {
				_, _ = probeRead(t.Context(), b, "o", 0, 1)
				_, _, _ = b.List(t.Context(), "", "")
				_ = b.Delete(t.Context(), "o")
				require.NoError(t, b.Put(t.Context(), "a.seg", nil, 1))
			}
			for i := range 10 {
				store.denied[opPut] = true // An isolated failure that a retry repairs is no general outage.
				require.Error(t, b.Put(t.Context(), "a.seg", nil, 1))
				store.denied[opPut] = false
				useStore()
				require.ErrorContains(t, m.Check(t.Context(), b, "o"), "access denied", op)
				failing, _ := m.Failing()
				require.Equal(t, clientsSuffer && i >= 3, failing, "%s after %d s", op, i)
				<-time.After(time.Second)
			}
			require.Equal(t, clientsSuffer, strings.Contains(log.String(), "object store is unavailable;"), op)
			require.NotContains(t, log.String(), "available again", op)

			store.denied = nil
			useStore()
			require.NoError(t, m.Check(t.Context(), b, "o"), op)
			require.Equal(t, clientsSuffer, strings.Contains(log.String(), "available again"), op)
		})
	}
}

func TestOtherObjectsHideNoUnreadableRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &partialBucket{denied: map[string]bool{opGetRecords: true}}
		m, b, log := monitorOf(store)
		for i := range 10 {
			require.ErrorContains(t, ProbeAccess(t.Context(), b, "n1", 0, "a.seg"), "access denied")
			require.Equal(t, i >= 3, m.Check(t.Context(), b, "o") != nil, "after %d s", i)
			<-time.After(time.Second)
		}
		require.NotContains(t, log.String(), "available again")

		store.denied = nil
		require.NoError(t, ProbeAccess(t.Context(), b, "n1", 0, "a.seg"))
		require.NoError(t, m.Check(t.Context(), b, "o"))
	})
}

func TestSlowStoreFailsEveryCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, b, _ := monitorOf(&partialBucket{delay: 3 * time.Second})
		for range 5 {
			require.NoError(t, b.Put(t.Context(), "a.seg", nil, 1))
			failing, _ := m.Failing()
			require.True(t, failing, "the nodes must compare their access to the store")
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			require.Error(t, m.Check(ctx, b, "o"))
			cancel()
		}
	})
}
