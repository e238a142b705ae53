package disk

import (
	"bytes"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

func TestCopyUncached(t *testing.T) {
	data := make([]byte, 2*copyChunkBytes+1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	for _, size := range []int{0, 1, copyChunkBytes, len(data)} {
		f, err := os.Create(filepath.Join(t.TempDir(), "copy"))
		require.NoError(t, err)
		n, err := CopyUncached(f, iotest.HalfReader(bytes.NewReader(data[:size])))
		require.NoError(t, err)
		require.EqualValues(t, size, n)
		got, err := os.ReadFile(f.Name())
		require.NoError(t, err)
		require.True(t, bytes.Equal(data[:size], got), "%d bytes", size)

		_, err = CopyUncached(f, io.MultiReader(bytes.NewReader(data[:size]), iotest.ErrReader(io.ErrClosedPipe)))
		require.ErrorIs(t, err, io.ErrClosedPipe)
		require.NoError(t, f.Close())
	}
}

// Linux reports a failed write to only one fsync, so the caller's final fsync would not notice it.
func TestCopyUncachedReportsFailedSync(t *testing.T) {
	r, w, err := os.Pipe() // a pipe cannot be synced
	require.NoError(t, err)
	drained := make(chan int64)
	go func() {
		n, _ := io.Copy(io.Discard, r)
		drained <- n
	}()
	_, err = CopyUncached(w, bytes.NewReader(make([]byte, 2*copyChunkBytes)))
	require.ErrorContains(t, err, "sync")
	require.NoError(t, w.Close())
	require.EqualValues(t, copyChunkBytes, <-drained)
	require.NoError(t, r.Close())
}
