package replica

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/raftlog"
)

// The leader sends newer snapshots while the replica writes its own. Installing one newer snapshot deletes the log.
// Installing two also removes the replica's own snapshot, because it is the oldest. In both cases, Raft must not record
// the replica's own snapshot as the latest, and the node must not treat this as a failed write.
func TestSupersededSnapshot(t *testing.T) {
	for newer := uint64(1); newer <= keptSnapshots; newer++ {
		testSupersededSnapshot(t, newer)
	}
}

func testSupersededSnapshot(t *testing.T, newer uint64) {
	t.Helper()
	fatal := func(err error) { t.Errorf("fatal: %v", err) }
	var configured []uint64
	s, err := openSnapshots(t.TempDir(), hclog.NewNullLogger(), fatal, func(index uint64, _ raft.Configuration) {
		configured = append(configured, index)
	})
	require.NoError(t, err)
	create := func(index uint64) raft.SnapshotSink {
		sink, err := s.Create(raft.SnapshotVersionMax, index, 1, raft.Configuration{}, index, nil)
		require.NoError(t, err)
		_, err = sink.Write([]byte("state"))
		require.NoError(t, err)
		return sink
	}
	own := create(10)
	for i := range newer {
		require.NoError(t, create(20+i).Close())
	}
	require.ErrorIs(t, own.Close(), errSuperseded)

	remaining, err := os.ReadDir(s.dir)
	require.NoError(t, err)
	require.Len(t, remaining, keptSnapshots)
	index, _, err := s.verify()
	require.NoError(t, err)
	require.Equal(t, 20+newer-1, index)
	require.NotContains(t, configured, uint64(10))
}

// A snapshot that temporarily cannot be opened, for example for lack of file descriptors, is neither reported as
// corrupt nor skipped. The replica would otherwise be discarded, or start without its snapshot. A symlink loop
// simulates such an error.
func TestSystemErrorIsNotCorruption(t *testing.T) {
	for _, name := range []string{metaName, stateName} {
		s, err := openSnapshots(t.TempDir(), hclog.NewNullLogger(), nil, func(uint64, raft.Configuration) {})
		require.NoError(t, err)
		sink, err := s.Create(raft.SnapshotVersionMax, 10, 1, raft.Configuration{}, 1, nil)
		require.NoError(t, err)
		require.NoError(t, sink.Close())
		file := filepath.Join(s.dir, sink.ID(), name)
		require.NoError(t, os.Rename(file, file+".away"))
		require.NoError(t, os.Symlink(file, file))
		_, _, err = s.verify()
		require.ErrorIs(t, err, syscall.ELOOP)
		require.NotErrorIs(t, err, raftlog.ErrCorrupt)
		if name == metaName {
			_, err = s.List()
			require.ErrorIs(t, err, syscall.ELOOP)
		}

		require.NoError(t, os.Rename(file+".away", file))
		index, _, err := s.verify()
		require.NoError(t, err)
		require.EqualValues(t, 10, index)
		require.NoError(t, os.Remove(file))
		_, _, err = s.verify()
		require.ErrorIs(t, err, raftlog.ErrCorrupt)
	}
}

// If removeOld is interrupted, a snapshot that an earlier crash left partly removed does not count as corruption.
func TestInterruptedRemovalOfOldSnapshots(t *testing.T) {
	s, err := openSnapshots(t.TempDir(), hclog.NewNullLogger(), nil, func(uint64, raft.Configuration) {})
	require.NoError(t, err)
	for i := range uint64(keptSnapshots) {
		sink, err := s.Create(raft.SnapshotVersionMax, 10+i, 1, raft.Configuration{}, 1, nil)
		require.NoError(t, err)
		require.NoError(t, sink.Close())
	}
	partial := filepath.Join(s.dir, "1-9-1") // the oldest snapshot, but the last by name
	require.NoError(t, os.Mkdir(partial, 0o750))
	require.NoError(t, os.MkdirAll(filepath.Join(partial+unfinishedExt, "obstacle"), 0o750)) // makes the rename fail
	require.Error(t, s.removeOld())
	_, _, err = s.verify()
	require.NoError(t, err)

	require.NoError(t, s.removeUnfinished())
	require.NoError(t, s.removeOld())
	remaining, err := os.ReadDir(s.dir)
	require.NoError(t, err)
	require.Len(t, remaining, 1)
}
