package replica

import (
	"io"

	"github.com/hashicorp/raft"
)

// watchedFSM delays each entry until it is durable on this replica, because Raft counts an entry toward the quorum
// before the fsync. See DESIGN.md.
//
// It also records two things that hashicorp/raft does not expose:
//   - The committed configuration and its index. GetConfiguration returns the newest one in the log, which may never
//     commit.
//   - The error from restoring a snapshot at startup, which the library only logs.
type watchedFSM struct {
	raft.FSM
	replica    *Replica
	restoreErr error // result of the last Restore
	syncErr    error // set if an entry could not be persisted; no later entry is applied
}

var _ raft.ConfigurationStore = (*watchedFSM)(nil)

// Apply implements raft.FSM. If the entry could not be persisted, it returns that error, and the node is already
// stopping.
func (f *watchedFSM) Apply(l *raft.Log) any {
	f.replica.vitals.applying.Store(l.Index)
	defer f.replica.vitals.applied(l)
	if f.syncErr == nil {
		f.syncErr = f.replica.store.AwaitSync(nil, l.Index)
	}
	if f.syncErr != nil {
		return f.syncErr
	}
	res := f.FSM.Apply(l)
	f.replica.applied.Store(l.Index)
	f.replica.transport.AnnounceCommit(l.Index, l.Term)
	return res
}

// Snapshot implements raft.FSM.
func (f *watchedFSM) Snapshot() (raft.FSMSnapshot, error) {
	if f.syncErr != nil {
		return nil, f.syncErr
	}
	sn, err := f.FSM.Snapshot()
	if err != nil {
		return nil, err
	}
	f.replica.captured.Store(f.replica.applied.Load())
	return &watchedSnapshot{FSMSnapshot: sn, replica: f.replica}, nil
}

// watchedSnapshot recomputes TrailingLogs after Persist, because the log grows during a snapshot.
type watchedSnapshot struct {
	raft.FSMSnapshot
	replica *Replica
}

// Persist implements raft.FSMSnapshot.
func (s *watchedSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.FSMSnapshot.Persist(sink); err != nil {
		return err
	}
	return s.replica.setTrailingLogs()
}

// StoreConfiguration implements raft.ConfigurationStore.
func (f *watchedFSM) StoreConfiguration(index uint64, c raft.Configuration) {
	f.replica.recordConfiguration(index, c)
	if store, ok := f.FSM.(raft.ConfigurationStore); ok {
		store.StoreConfiguration(index, c)
	}
}

// Restore implements raft.FSM.
func (f *watchedFSM) Restore(rc io.ReadCloser) error {
	f.restoreErr = f.FSM.Restore(rc)
	return f.restoreErr
}
