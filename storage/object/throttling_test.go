package object

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestUnreadableObjectsAreNotThrottling(t *testing.T) {
	store, m := NewMemory(), NewMonitor(slog.New(slog.DiscardHandler), nil)
	b, failing := WithMonitor(store, m), opGet
	store.Before = func(_ context.Context, op, _ string) error {
		if op == failing {
			return ErrThrottled
		}
		return nil
	}
	for _, name := range []string{"a", "b", "c"} {
		require.NoError(t, b.Put(t.Context(), name, strings.NewReader("x"), 1))
		_, err := b.Get(t.Context(), name, 0, 1)
		require.ErrorIs(t, err, ErrThrottled)
		_, err = b.Head(t.Context(), name)
		require.NoError(t, err)
	}
	require.False(t, m.ThrottledWithin(time.Hour))
	failing = opPut
	require.ErrorIs(t, b.Put(t.Context(), "d", strings.NewReader("x"), 1), ErrThrottled)
	require.True(t, m.ThrottledWithin(time.Hour))
}

func TestThrottlingReducesConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := NewMemory(), NewMonitor(slog.New(slog.DiscardHandler), nil)
		store.Before = func(context.Context, string, string) error { return ErrThrottled }
		require.Equal(t, 8, m.Connections())
		for _, want := range []int{4, 2, 1, 1} {
			<-time.After(halvingInterval)
			for range 3 {
				require.ErrorIs(t, WithMonitor(store, m).Put(t.Context(), "o", strings.NewReader("x"), 1), ErrThrottled)
			}
			require.Equal(t, want, m.Connections())
			require.Equal(t, 2*want, m.DeleteConnections())
		}
		for _, want := range []int{2, 3, 4, 5, 6, 7, 8, 8} {
			<-time.After(RegrowthInterval)
			require.Equal(t, want, m.Connections())
		}
	})
}

func TestThrottledDeletionsSlowDownOnlyDeletions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := NewMemory(), NewMonitor(slog.New(slog.DiscardHandler), nil)
		store.Before = func(context.Context, string, string) error { return ErrThrottled }
		for _, want := range []int{8, 4, 2, 2} {
			<-time.After(halvingInterval)
			require.ErrorIs(t, WithMonitor(store, m).Delete(t.Context(), "o"), ErrThrottled)
			require.Equal(t, want, m.DeleteConnections())
		}
		require.Equal(t, maxConnections, m.Connections())
		require.False(t, m.ThrottledWithin(time.Hour))
		<-time.After(maxConnections * RegrowthInterval)
		require.Equal(t, 16, m.DeleteConnections())
	})
}
