package fsm

import (
	"fmt"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// State is the metadata state machine. Its methods are not safe for concurrent use, but the Views that it returns are.
type State struct {
	view *View
}

// New returns the state before the first command.
func New() *State { return &State{view: emptyView()} }

// View returns the current state without copying it.
func (s *State) View() *View { return s.view }

// Apply applies the command at the given log index. A rejected command changes nothing and returns a Result with a
// Rejection. The only error is ErrUnknownCommand. The state is unchanged in that case too, and the node must stop.
func (s *State) Apply(index uint64, cmd *metav1.Command) (*metav1.Result, error) {
	next := *s.view
	next.index = index
	result, err := applyTo(&next, cmd)
	if err != nil {
		return nil, err
	}
	s.view = &next
	return result, nil
}

// applyTo applies a command to a view that is not published yet. A rejection leaves the view unchanged.
func applyTo(v *View, cmd *metav1.Command) (*metav1.Result, error) {
	before := *v
	m := &mutation{View: v, result: &metav1.Result{}}
	rejection := m.apply(cmd)
	if m.err != nil {
		return nil, m.err
	}
	if rejection != nil {
		*v = before
		return &metav1.Result{Rejection: rejection.proto()}, nil
	}
	return m.result, nil
}

// mutation builds the next View from the current one.
//
// Views share their segment slices, the journal and the deleted topics of mirrors. Appending to them is safe, because
// only the newest View appends, and older Views never read past their own length.
type mutation struct {
	*View
	result *metav1.Result
	// err is set if the command, or a command in its batch, is unknown.
	err error
}

func (m *mutation) apply(cmd *metav1.Command) *Rejection {
	kind := kindOf(cmd)
	if kind == nil {
		m.err = fmt.Errorf("%w: %T", ErrUnknownCommand, cmd.GetCommand())
		return nil
	}
	if m.clusterID == "" && cmd.GetInitCluster() == nil { // The bootstrapping node is already the leader and is about to propose InitCluster.
		return reject(reason.NoLeader, "the cluster is not initialized yet")
	}
	if r := kind.checkLevel(m.featureLevel); r != nil && !kind.appliesBelowLevel {
		return r
	}
	if r := m.checkGuard(cmd); r != nil {
		return r
	}
	return kind.apply(m, cmd.ProtoReflect().Get(kind.field).Message().Interface())
}
