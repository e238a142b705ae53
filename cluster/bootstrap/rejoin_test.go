package bootstrap

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// populateDir initializes a data directory, creates subdirectories that are named after its incarnation, and returns
// the incarnation.
func populateDir(t *testing.T, dir string) string {
	t.Helper()
	id, err := OpenIdentity(dir, "n1", "test")
	require.NoError(t, err)
	incarnation := id.Get().Incarnation
	for _, sub := range []string{"meta", "shards", "objects"} {
		require.NoError(t, os.MkdirAll(filepath.Join(dir, sub, incarnation), 0o755))
	}
	return incarnation
}

func TestSetAsideKeepsOnlyLastIncarnation(t *testing.T) {
	dir := t.TempDir()
	first := populateDir(t, dir)
	aside, err := SetAside(dir)
	require.NoError(t, err)
	require.DirExists(t, filepath.Join(aside, "shards", first))
	require.NoError(t, RemoveAsideRecords(dir))
	require.NoDirExists(t, filepath.Join(aside, "shards"))
	require.Equal(t, "n1", StoredNodeID(aside))

	second := populateDir(t, dir)
	require.NotEqual(t, first, second)
	_, err = SetAside(dir)
	require.NoError(t, err)
	require.DirExists(t, filepath.Join(aside, "meta", second))
	require.NoDirExists(t, filepath.Join(aside, "meta", first))
	require.DirExists(t, filepath.Join(dir, "objects", first), "a local object store is not moved")
}

func TestSetAsideResumesAfterCrash(t *testing.T) {
	names := []string{"shards", "meta", identityFileName}
	for moved := range len(names) + 1 {
		dir := t.TempDir()
		old := populateDir(t, dir)
		require.NoError(t, os.Mkdir(filepath.Join(dir, movingDirName), 0o755))
		for _, name := range names[:moved] {
			require.NoError(t, os.Rename(filepath.Join(dir, name), filepath.Join(dir, movingDirName, name)))
		}
		fresh := populateDir(t, dir)
		require.NotEqual(t, old, fresh)
		require.Equal(t, fresh, populateDir(t, dir), "the move is complete")
		require.DirExists(t, filepath.Join(dir, asideDirName, "shards", old))
		require.DirExists(t, filepath.Join(dir, asideDirName, "meta", old))
	}
}

func TestSetAsideFailsWhileNodeRuns(t *testing.T) {
	dir := t.TempDir()
	lock, err := LockDir(dir)
	require.NoError(t, err)
	incarnation := populateDir(t, dir)
	_, err = SetAside(dir)
	require.ErrorContains(t, err, "in use by another process")
	require.NoError(t, lock.Close())
	require.Equal(t, incarnation, populateDir(t, dir))
}
