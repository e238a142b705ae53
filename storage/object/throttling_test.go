package object

import (
	"context"
	"log/slog"
	"strings"
	"testing"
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
