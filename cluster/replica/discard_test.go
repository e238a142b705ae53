package replica

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestBeginDiscardSerializesCalls(t *testing.T) {
	t.Parallel()
	var r Replica
	second := make(chan error, 1)
	require.ErrorIs(t, r.BeginDiscard(func() error {
		go func() { second <- r.BeginDiscard(func() error { return io.EOF }) }() // The last assertion waits for this goroutine.
		require.Never(t, func() bool { return len(second) > 0 }, 500*time.Millisecond, time.Millisecond)
		return io.ErrNoProgress
	}), io.ErrNoProgress)
	require.ErrorIs(t, <-second, io.EOF, "the second call makes its own decision")
}
