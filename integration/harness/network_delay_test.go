package harness

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func chunkOf(text string) []byte { return append(copyBuffers.Get()[:0], text...) }

func TestDelayLineDeliversLateAndInOrder(t *testing.T) {
	t.Parallel()
	const delay = 20 * time.Millisecond
	dst, receiver := net.Pipe()
	line, start := delayLine{dst: dst}, time.Now()
	// Nobody reads from the pipe yet, so these calls return only if they do not wait for the delivery.
	require.NoError(t, line.send(chunkOf("a"), delay))
	require.NoError(t, line.send(chunkOf("b"), delay))
	sendErr := make(chan error, 1)
	go func() {
		defer line.close()
		sendErr <- line.send(chunkOf("c"), 0)
	}()
	got, err := io.ReadAll(receiver)
	require.NoError(t, err)
	require.NoError(t, <-sendErr)
	require.Equal(t, "abc", string(got))
	require.GreaterOrEqual(t, time.Since(start), delay)
}
