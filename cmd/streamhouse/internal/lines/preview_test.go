package lines

import (
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func drain(r *Reader) (string, error) {
	var text strings.Builder
	for {
		line, err := r.Next()
		if err != nil {
			return text.String(), err
		}
		text.WriteString(string(line) + "\n")
	}
}

func TestPreviewLeavesTheInputIntact(t *testing.T) {
	rng := rand.New(rand.NewPCG(2, 6))
	for range 200 {
		var text strings.Builder
		count := 1 + rng.Int64N(20)
		for range count {
			text.WriteString(strings.Repeat("x", rng.IntN(5)) + "\n")
		}
		r := NewReader(iotest.OneByteReader(strings.NewReader(text.String())))
		first, err := r.Next()
		require.NoError(t, err)
		r.Unread(first)
		start, err := drain(r.Preview(rng.IntN(100), time.Hour))
		require.True(t, strings.HasPrefix(text.String(), start))
		if start != text.String() {
			require.ErrorIs(t, err, ErrEndOfPreview)
		}
		all, err := drain(r)
		require.ErrorIs(t, err, io.EOF)
		require.Equal(t, text.String(), all)
		require.Equal(t, count, r.Number)
	}
}

func TestPreviewDoesNotWaitForALivePipe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, pipe := io.Pipe()
		go func() { _, _ = io.WriteString(pipe, "a\nb") }()
		r := NewReader(in)
		start, err := drain(r.Preview(1<<20, time.Second))
		require.ErrorIs(t, err, ErrEndOfPreview)
		require.Equal(t, "a\n", start)

		go func() {
			_, _ = io.WriteString(pipe, "c\nd\n")
			_ = pipe.CloseWithError(io.ErrNoProgress)
		}()
		all, err := drain(r)
		require.ErrorIs(t, err, io.ErrNoProgress)
		require.Equal(t, "a\nbc\nd\n", all)
	})
}
