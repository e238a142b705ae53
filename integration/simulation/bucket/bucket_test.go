package bucket

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/object"
)

func put(ctx context.Context, b *Bucket) error {
	return b.Put(ctx, "o", strings.NewReader("x"), 1)
}

func TestInjectedFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(1, Behavior{Reject: 1})
		require.ErrorIs(t, put(t.Context(), b), object.ErrUnavailable)
		b.Set(Behavior{Latency: time.Second})
		_, err := b.Head(t.Context(), "o")
		require.ErrorIs(t, err, object.ErrNotFound, "a rejected request must have no effect")

		b.Set(Behavior{FailAfter: 1})
		require.ErrorIs(t, put(t.Context(), b), object.ErrUnavailable)
		b.Set(Behavior{})
		require.ErrorIs(t, put(t.Context(), b), object.ErrExists, "a request that fails late must take effect")

		b.Set(Behavior{Hang: 1, HangDelay: 5 * time.Second})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err = b.Delete(ctx, "o")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		b.Set(Behavior{})
		_, err = b.Head(t.Context(), "o")
		require.NoError(t, err)
		b.Settle()
		_, err = b.Head(t.Context(), "o")
		require.ErrorIs(t, err, object.ErrNotFound, "a hanging deletion must take effect later")
	})
}

func TestThrottledDeniedAndLateRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(1, Behavior{Throttle: 1})
		require.ErrorIs(t, put(t.Context(), b), object.ErrThrottled)

		b.Set(Behavior{LatePut: 1, LatePutDelay: time.Minute, DenyDeletes: true})
		require.ErrorIs(t, put(t.Context(), b), object.ErrUnavailable)
		_, err := b.Head(t.Context(), "o")
		require.ErrorIs(t, err, object.ErrNotFound)
		b.Settle()
		require.ErrorIs(t, b.Delete(t.Context(), "o"), object.ErrDenied)
		_, err = b.Head(t.Context(), "o")
		require.NoError(t, err, "a late PUT must take effect, and a denied deletion must not")

		b.Set(Behavior{Hang: 1})
		result := make(chan error)
		go func() { result <- put(t.Context(), b) }()
		synctest.Wait()
		b.Settle()
		require.ErrorIs(t, <-result, object.ErrUnavailable)
	})
}

func TestLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(1, Behavior{Latency: time.Second})
		begin := time.Now()
		require.NoError(t, put(t.Context(), b))
		require.InDelta(t, 1.5, time.Since(begin).Seconds(), 0.5)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		require.ErrorIs(t, put(ctx, b), context.DeadlineExceeded)
	})
}

func TestDirectAccessBypassesFaults(t *testing.T) {
	b := New(1, Behavior{})
	require.NoError(t, put(t.Context(), b))
	b.Set(Behavior{Reject: 1})
	for suffix, want := range map[string][]string{"": {"o"}, "o": {"o"}, "p": nil} {
		names, err := b.Names(t.Context(), suffix)
		require.NoError(t, err)
		require.Equal(t, want, names)
	}
	read := func() string {
		b.Set(Behavior{})
		r, err := b.Get(t.Context(), "o", 0, -1)
		require.NoError(t, err)
		data, err := io.ReadAll(r)
		require.NoError(t, err)
		return string(data)
	}
	original := read()
	require.NoError(t, b.FlipBit(t.Context(), "o", 7))
	flipped := read()
	require.Len(t, flipped, len(original))
	require.NotEqual(t, original, flipped)
	require.NoError(t, b.FlipBit(t.Context(), "o", 7))
	require.Equal(t, original, read())
	require.NoError(t, b.Remove(t.Context(), "o"))
	require.ErrorIs(t, b.FlipBit(t.Context(), "o", 7), object.ErrNotFound)
}

func TestGatewayResponsesAreOutages(t *testing.T) {
	ctx, b := t.Context(), New(1, Behavior{})
	require.NoError(t, put(ctx, b))
	names, err := b.Names(ctx, "")
	require.NoError(t, err)
	for _, behavior := range []Behavior{{Page: 1}, {Truncate: 1}} {
		b.Set(behavior)
		for range 20 {
			_, getErr := object.RangeReader{Getter: b}.ReadRange(ctx, names[0], 0, 100)
			_, headErr := b.Head(ctx, names[0])
			_, _, listErr := b.List(ctx, "", "")
			errs := []error{getErr, headErr, listErr}
			if behavior.Page > 0 {
				errs = append(errs, put(ctx, b), b.Delete(ctx, names[0]))
			}
			for _, err := range errs {
				require.ErrorIs(t, err, object.ErrUnavailable)
				require.ErrorContains(t, err, "is not the store's own")
			}
		}
	}
}
