package main

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

func TestFileThatGetsASecretIsNotReadableByEveryone(t *testing.T) {
	for _, c := range []struct {
		format        output.Format
		secret        string
		before, after os.FileMode
	}{
		{output.Table, "s3cret", 0o644, 0o600},
		{output.JSON, "s3cret", 0o664, 0o600},
		{output.Table, "s3cret", 0o640, 0o640},
		{output.JSON, "", 0o644, 0o644},
	} {
		f, err := os.Create(filepath.Join(t.TempDir(), "token"))
		require.NoError(t, err)
		require.NoError(t, f.Chmod(c.before))
		require.NoError(t, newApp(nil, f, io.Discard).printSecret(c.format, c.secret, c.secret, "created"))
		require.NoError(t, f.Close())
		info, err := os.Stat(f.Name())
		require.NoError(t, err)
		require.Equal(t, c.after, info.Mode().Perm(), c)
		require.Greater(t, info.Size(), int64(len(c.secret)), c)
	}
}
