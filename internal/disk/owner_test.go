package disk

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestExplainPermissionNamesTheOwner(t *testing.T) {
	dir, owner := t.TempDir(), os.Geteuid()
	denied := fmt.Errorf("open replica: %w", &fs.PathError{Op: "open", Path: filepath.Join(dir, "wal", "1.log"), Err: syscall.EACCES})
	err := explainPermission(denied, owner+1)
	require.ErrorIs(t, err, fs.ErrPermission)
	require.ErrorContains(t, err, fmt.Sprintf("; %s belongs to %s, but this process runs as %s", dir, describeUser(owner), describeUser(owner+1)))

	require.Equal(t, denied, explainPermission(denied, owner), "the owner is not the cause")
	failed := &fs.PathError{Op: "open", Path: dir, Err: syscall.EIO}
	require.Equal(t, failed, explainPermission(failed, owner+1))
	require.NoError(t, ExplainPermission(nil))
}
