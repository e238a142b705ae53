package group

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group/classic"
	"github.com/streamhouse/streamhouse/shard/group/sharemembers"
	"github.com/streamhouse/streamhouse/shard/slots"
)

func (f *kafkaFixture) setQueue(exists bool) {
	f.applyMetadata(fsm.NewCommand(&metav1.ChangeShareGroup{Group: "g", Id: f.index, Delete: !exists}))
}

func requireWrongType(t *testing.T, err error) {
	t.Helper()
	require.Error(t, err)
	require.Equal(t, reason.WrongGroupType, reason.Of(err).Reason, "%s", err)
}

func TestConsumerGroupCannotTakeTheNameOfAQueue(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	offset := Offset{PartitionID: f.createTopic("t", 1)[0]}
	require.NoError(t, f.PrepareShareGroup("g"))
	// The coordinator learns of the creation, and later of the deletion, only through a barrier.
	f.barrier = func(context.Context) error { f.setQueue(true); return nil }
	requireWrongType(t, f.commitAs("", -1, offset))
	requireWrongType(t, f.CommitOffsets(t.Context(), "g", Committer{}, []Offset{offset}))
	_, err := f.tryHeartbeat(ConsumerHeartbeat{MemberID: "a", Names: []string{"t"}})
	requireWrongType(t, err)
	_, err = f.JoinClassic(t.Context(), &classic.Join{Group: "g"})
	requireWrongType(t, err)
	spec := Spec{MemberID: "a", Topics: []string{"t"}, SessionTimeoutMs: 1000, RebalanceTimeoutMs: 1000}
	_, err = f.RunGroup(t.Context(), Command{Group: "g", Heartbeat: &Heartbeat{Spec: spec, Sequence: 1}})
	requireWrongType(t, err)

	f.barrier = func(context.Context) error { f.setQueue(false); return nil }
	require.NoError(t, f.commitAs("", -1, offset))
}

func TestQueueNeverBreaksAnExistingConsumerGroup(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	offset := Offset{PartitionID: f.createTopic("t", 1)[0]}
	require.NoError(t, f.registry.AddPending(1, &PendingCommit{Commit: Commit{Group: "pending", Offsets: []Offset{offset}}}, nothingDropped))
	requireWrongType(t, f.PrepareShareGroup("pending"))
	require.NoError(t, f.commitAs("", -1, offset))
	requireWrongType(t, f.PrepareShareGroup("g"))

	f.setQueue(true)
	a := f.send(ConsumerHeartbeat{MemberID: "a", Names: []string{"t"}})
	require.NoError(t, f.commitAs("a", a.Epoch, offset))
}

func TestShareMembersEndWithTheirSessionSlotOrTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newKafkaFixture(t, fsm.FeatureLevel)
		requireEndedBy := func(end func(), incomplete bool) {
			table, err := f.ShareMembers("g")
			require.NoError(t, err)
			_, err = table.Heartbeat(f.meta.View(), "g", &sharemembers.Member{ID: "a", Topics: []string{"t"}})
			require.NoError(t, err)
			<-time.After(10 * time.Second)
			end()
			d, err := f.DescribeShareGroup("g")
			require.NoError(t, err)
			require.Empty(t, d.Members)
			require.Equal(t, incomplete, d.IncompleteFor > 0)
		}
		requireEndedBy(func() { go f.Lead(t.Context())() }, true)
		requireEndedBy(func() { <-time.After(time.Minute) }, false)
		requireEndedBy(func() { f.setCustody(2, slots.Held) }, true)

		f.setCustody(3, slots.Leaving)
		_, err := f.ShareMembers("g")
		require.ErrorIs(t, err, slots.ErrMoved)
		_, err = f.DescribeShareGroup("g")
		require.ErrorIs(t, err, slots.ErrMoved)
		require.ErrorIs(t, f.PrepareShareGroup("g"), slots.ErrMoved)
	})
}
