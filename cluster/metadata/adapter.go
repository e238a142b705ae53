package metadata

import (
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

var (
	_ raft.FSM         = (*adapter)(nil)
	_ raft.FSMSnapshot = (*snapshot)(nil)
)

// adapter implements raft.FSM on top of the pure state machine. Raft calls Apply, Snapshot and Restore from one
// goroutine. The view field and the watch method are safe for concurrent use.
type adapter struct {
	state    *fsm.State // used only by Raft's FSM goroutine
	fatalErr error      // used only by Raft's FSM goroutine; set permanently after an unknown command
	fatal    func(error)

	view atomic.Pointer[fsm.View]

	mu      sync.Mutex
	changed chan struct{} // guarded by mu; closed at the next change
}

func newAdapter(fatal func(error)) *adapter {
	a := &adapter{state: fsm.New(), fatal: fatal, changed: make(chan struct{})}
	a.view.Store(a.state.View())
	return a
}

// Apply applies one committed command and returns a *metav1.Result or an error. An unknown command stops the node,
// because skipping it would make this replica diverge.
func (a *adapter) Apply(l *raft.Log) any {
	if a.fatalErr != nil {
		return a.fatalErr
	}
	var cmd metav1.Command
	err := proto.Unmarshal(l.Data, &cmd)
	if err != nil {
		return a.fail(fmt.Errorf("decode metadata log entry %d: %w", l.Index, err))
	}
	res, err := a.state.Apply(l.Index, &cmd)
	if err != nil {
		return a.fail(fmt.Errorf("metadata log entry %d: %w (a newer version of streamhouse wrote it; upgrade this node)", l.Index, err))
	}
	a.publish()
	return res
}

// StoreConfiguration implements raft.ConfigurationStore. It wakes the watchers, because some depend on the group's members.
func (a *adapter) StoreConfiguration(uint64, raft.Configuration) { a.publish() }

func (a *adapter) fail(err error) error {
	a.fatalErr = err
	a.fatal(err)
	return err
}

func (a *adapter) publish() {
	a.view.Store(a.state.View())
	a.mu.Lock()
	defer a.mu.Unlock()
	close(a.changed)
	a.changed = make(chan struct{})
}

// watch returns a channel that is closed at the next change of the view or of the group's members.
func (a *adapter) watch() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.changed
}

// Snapshot returns a handle to the current state without copying it.
func (a *adapter) Snapshot() (raft.FSMSnapshot, error) {
	if a.fatalErr != nil {
		return nil, a.fatalErr
	}
	return &snapshot{view: a.state.View()}, nil
}

// Restore replaces the state with a snapshot.
func (a *adapter) Restore(rc io.ReadCloser) error {
	defer func() { _ = rc.Close() }() // Nothing was written.
	if err := a.state.Restore(rc); err != nil {
		return fmt.Errorf("restore metadata snapshot: %w", err)
	}
	a.publish()
	return nil
}

// snapshot streams an immutable view.
type snapshot struct{ view *fsm.View }

// Persist writes the view to sink. It closes the sink on success and cancels it on failure.
func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	if err := fsm.WriteSnapshot(s.view, sink); err != nil {
		if cerr := sink.Cancel(); cerr != nil {
			return fmt.Errorf("write metadata snapshot: %w (and cancel: %w)", err, cerr)
		}
		return fmt.Errorf("write metadata snapshot: %w", err)
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("close metadata snapshot: %w", err)
	}
	return nil
}

// Release does nothing, because the view is garbage collected.
func (s *snapshot) Release() {}
