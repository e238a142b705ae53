package object

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// breakingBucket holds one object, and breaks each connection after four bytes.
type breakingBucket struct {
	Bucket
	offsets []int64
}

func (b *breakingBucket) Get(_ context.Context, _ string, offset, length int64) (io.ReadCloser, error) {
	b.offsets = append(b.offsets, offset)
	data := "0123456789abcdef"[offset:]
	if data = data[:min(length, int64(len(data)))]; len(data) <= 4 {
		return io.NopCloser(strings.NewReader(data)), nil
	}
	return io.NopCloser(io.MultiReader(strings.NewReader(data[:4]), iotest.ErrReader(io.ErrUnexpectedEOF))), nil
}

func TestStreamResumesAfterBrokenConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := new(breakingBucket)
		var got bytes.Buffer
		require.NoError(t, NewStreamer(b, RetryConfig{}).Stream(t.Context(), "o", 1, 10, &got))
		require.Equal(t, "123456789a", got.String())
		require.Equal(t, []int64{1, 5, 9}, b.offsets)
		require.ErrorIs(t, NewStreamer(b, RetryConfig{Tries: 2}).Stream(t.Context(), "o", 0, 100, &got), ErrUnavailable)
	})
}
