package fsm

import (
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/precondition"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// guarded returns a command that expects the object which has a name now.
func (m *machine) guarded(t *testing.T, kind precondition.Kind, name string, cmd *metav1.Command) *metav1.Command {
	t.Helper()
	id, ok := m.state.View().identify(kind, name)
	require.True(t, ok)
	require.NoError(t, m.state.View().Guard(cmd, []precondition.Precondition{{Kind: kind, Name: name, ID: id}}))
	return cmd
}

func TestApplyRejectsACommandWhoseObjectWasReplaced(t *testing.T) {
	queue := func(id uint64, remove bool) *metav1.Command {
		return NewCommand(&metav1.ChangeShareGroup{Group: "x", Id: id, Delete: remove})
	}
	user := func(id uint64) *metav1.Command {
		return NewCommand(&metav1.ChangeAccess{PutUsers: []*metav1.PutUser{{Name: "x", CreatedMs: 1, CreationId: id}}})
	}
	for kind, tt := range map[precondition.Kind]struct{ create, remove, recreate, change *metav1.Command }{
		precondition.Topic: {
			createTopic(71, "x", 1, nil), deleteTopic(71, "x"), createTopic(72, "x", 1, nil),
			NewCommand(&metav1.AlterTopic{Name: "x", Partitions: 2}),
		},
		precondition.Queue: {queue(1, false), queue(2, true), queue(3, false), queue(4, false)},
		precondition.User: {
			user(1), NewCommand(&metav1.ChangeAccess{DeleteUsers: []string{"x"}}), user(2),
			NewCommand(&metav1.ChangeAccess{PutUsers: []*metav1.PutUser{{Name: "x", Admin: new(true)}}}),
		},
	} {
		t.Run(string(kind), func(t *testing.T) {
			m := newFiveNodes(t, FeatureLevel)
			m.mustApply(tt.create)
			late := m.guarded(t, kind, "x", tt.change)
			m.mustApply(tt.remove)
			m.mustApply(tt.recreate)
			require.EqualValues(t, reason.PreconditionFailed, m.apply(late).GetRejection().GetReason())

			tt.change.Preconditions = nil
			current := m.guarded(t, kind, "x", tt.change)
			m.mustApply(current)
			m.mustApply(current) // a retry
		})
	}
}

func TestOlderNodesGetNoPreconditions(t *testing.T) {
	m := newFiveNodes(t, FeatureLevelSafeDefaults-1)
	require.Empty(t, m.guarded(t, precondition.Node, "n1", cordon("n1", true)).GetPreconditions())
	err := m.state.View().Guard(cordon("n1", true), []precondition.Precondition{{Kind: precondition.Node, Name: "n1", ID: "99"}})
	require.Equal(t, reason.PreconditionFailed, reason.Of(err).Reason)
}
