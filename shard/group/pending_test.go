package group

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group/classic"
	"github.com/streamhouse/streamhouse/shard/txn"
)

func noneDropped(uint64) bool { return false }

func pendingCommit(id string, partitionID uint64, offset int64) *PendingCommit {
	return &PendingCommit{
		Transaction: txn.Ref{ID: id},
		Commit:      Commit{Group: "g", Kafka: true, Offsets: []Offset{{PartitionID: partitionID, Offset: offset, Kafka: true}}},
	}
}

func storedOffsets(r *Registry) map[uint64]int64 {
	all := make(map[uint64]int64)
	for _, o := range r.Offsets("g", nil) {
		all[o.PartitionID] = o.Offset
	}
	return all
}

func TestPendingOffsetsTakeEffectWithTheirMarker(t *testing.T) {
	r := NewRegistry()
	for _, p := range []*PendingCommit{pendingCommit("a", 1, 5), pendingCommit("a", 2, 6), pendingCommit("a", 1, 7), pendingCommit("b", 3, 8), pendingCommit("a", 4, 9)} {
		require.NoError(t, r.AddPending(1, p, noneDropped))
	}
	r.Drop(map[uint64]bool{4: true})

	restored := NewRegistry()
	for _, item := range r.Items(nil) {
		added, err := restored.Restore(item)
		require.NoError(t, err)
		require.True(t, added)
	}
	for _, r := range []*Registry{r, restored} {
		require.Empty(t, storedOffsets(r))
		require.Equal(t, map[uint64]bool{1: true, 2: true, 3: true}, r.Unstable("g"))
		r.EndPending(2, "g", txn.Ref{ID: "a", Name: txn.Name{Number: 1}}, true)
		require.Empty(t, storedOffsets(r), "the marker names another transaction")
		r.EndPending(2, "g", txn.Ref{ID: "a"}, true)
		r.EndPending(2, "g", txn.Ref{ID: "b"}, false)
		require.Equal(t, map[uint64]int64{1: 7, 2: 6}, storedOffsets(r))
		require.Nil(t, r.Unstable("g"))
		require.Zero(t, r.pendingOffsets)
	}
}

func TestMarkerDoesNotUndoALaterCommit(t *testing.T) {
	r := NewRegistry()
	for _, p := range []*PendingCommit{pendingCommit("a", 1, 5), pendingCommit("b", 1, 6), pendingCommit("c", 1, 7), pendingCommit("a", 2, 5)} {
		require.NoError(t, r.AddPending(1, p, noneDropped))
	}
	require.NoError(t, r.Commit(2, &pendingCommit("", 2, 9).Commit, noneDropped))
	r.EndPending(3, "g", txn.Ref{ID: "b"}, true)
	r.EndPending(3, "g", txn.Ref{ID: "a"}, true)
	require.Equal(t, map[uint64]int64{1: 6, 2: 9}, storedOffsets(r))
	r.EndPending(3, "g", txn.Ref{ID: "c"}, true)
	require.Equal(t, map[uint64]int64{1: 7, 2: 9}, storedOffsets(r))
}

// A rebalance can complete between the coordinator's validation of a member and the entry with its offsets.
func TestPendingOffsetsAreValidatedInLogOrder(t *testing.T) {
	r := NewRegistry()
	_, err := r.Apply(1, Command{Group: "g", Classic: &classic.State{Generation: 2, Members: []classic.Member{{ID: "m"}}}})
	require.NoError(t, err)
	add := func(member string, generation int32) error {
		p := pendingCommit("a", 1, 5)
		p.ClassicMember, p.ClassicGeneration = member, generation
		return r.AddPending(2, p, noneDropped)
	}
	require.ErrorIs(t, add("m", 1), classic.ErrIllegalGeneration)
	require.ErrorIs(t, add("replaced", 2), ErrUnknownMember)
	consumer := pendingCommit("a", 1, 5)
	consumer.Committer = Committer{MemberID: "gone", Epoch: 1}
	require.ErrorIs(t, r.AddPending(2, consumer, noneDropped), ErrUnknownMember)
	require.Nil(t, r.Unstable("g"))

	require.NoError(t, add("m", 2))
	require.NoError(t, add("joined", 3), "the generation is stored only with its assignment")
	require.NoError(t, add("", 0), "clients before KIP-447 name no member")
}

func TestDeletionDiscardsPendingOffsets(t *testing.T) {
	deleteGroup := func(f *kafkaFixture) error {
		_, err := f.RunGroup(t.Context(), Command{Group: "g", Delete: &Delete{}})
		return err
	}
	deleteOffset := func(f *kafkaFixture) error {
		if _, err := f.Subscriptions(t.Context(), "g"); err != nil {
			return err
		}
		return f.DeleteOffsets(t.Context(), "g", []uint64{1})
	}
	both := map[uint64]int64{1: 70, 2: 80}
	for name, c := range map[string]struct {
		remove                        func(*kafkaFixture) error
		onlyPending, member, oldLevel bool
		err                           error
		want                          map[uint64]int64
	}{
		"group":                  {remove: deleteGroup, want: map[uint64]int64{}},
		"group without commits":  {remove: deleteGroup, onlyPending: true, want: map[uint64]int64{}},
		"group with a member":    {remove: deleteGroup, member: true, err: ErrNotEmpty, want: both},
		"group at an old level":  {remove: deleteGroup, oldLevel: true, want: both},
		"offset":                 {remove: deleteOffset, want: map[uint64]int64{2: 80}},
		"offset without commits": {remove: deleteOffset, onlyPending: true, want: map[uint64]int64{2: 80}},
		"offset at an old level": {remove: deleteOffset, oldLevel: true, want: both},
	} {
		t.Run(name, func(t *testing.T) {
			f := newKafkaFixture(t, fsm.FeatureLevelSafeguards-1)
			if !c.oldLevel {
				f.setLevel(fsm.FeatureLevelSafeguards)
			}
			if !c.onlyPending {
				require.NoError(t, f.commitAs("", -1, Offset{PartitionID: 1, Offset: 3, Kafka: true}))
			}
			if c.member {
				_, err := f.registry.Apply(1, Command{Group: "g", Classic: &classic.State{Generation: 1, Members: []classic.Member{{ID: "m"}}}})
				require.NoError(t, err)
			}
			require.NoError(t, f.registry.AddPending(1, pendingCommit("a", 1, 70), noneDropped))
			require.NoError(t, f.registry.AddPending(1, pendingCommit("b", 2, 80), noneDropped))
			require.ErrorIs(t, c.remove(f), c.err)

			r := restoreRegistry(t, f.registry.Items(nil))
			require.Len(t, r.Unstable("g"), len(c.want))
			r.EndPending(2, "g", txn.Ref{ID: "a"}, true)
			r.EndPending(2, "g", txn.Ref{ID: "b"}, true)
			require.Equal(t, c.want, storedOffsets(r))
			require.Equal(t, len(c.want) > 0, r.Has("g"))
			require.Zero(t, r.pendingOffsets)
		})
	}
}
