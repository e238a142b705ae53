package group

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

func TestFullShardAcceptsCommitsThatAddNoPartition(t *testing.T) {
	for name, commit := range map[string]func(*kafkaFixture, Offset) error{
		"native": func(f *kafkaFixture, o Offset) error {
			return f.CommitOffsets(f.t.Context(), "g", Committer{}, []Offset{o})
		},
		"kafka": func(f *kafkaFixture, o Offset) error { return f.commitAs("", -1, o) },
		"transactional": func(f *kafkaFixture, o Offset) error {
			p, err := f.PrepareTransactional("g", classic.MemberRef{Generation: -1}, []Offset{o})
			require.NoError(f.t, err)
			return f.registry.AddPending(1, new(PendingCommitFromProto(p.Proto())), nothingDropped)
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newKafkaFixture(t, fsm.FeatureLevelMoves)
			ids := f.createTopic("t", 2)
			require.NoError(t, f.commitAs("", -1, Offset{PartitionID: ids[0], Offset: 1}))
			f.registry.offsets += maxOffsets // as after a drain by an older release
			known := Offset{PartitionID: ids[0], Offset: 7}
			require.ErrorIs(t, commit(f, known), ErrTooManyOffsets, "an older replica would reject the entry")

			f.setLevel(fsm.FeatureLevelSafeguards)
			require.NoError(t, commit(f, known))
			require.ErrorIs(t, commit(f, Offset{PartitionID: ids[1], Offset: 7}), ErrTooManyOffsets)
			stored := f.registry.Offsets("g", nil)
			if name == "transactional" {
				stored = f.registry.pending["g"][0].Offsets
			}
			require.Len(t, stored, 1)
			require.Equal(t, known.Offset, stored[0].Offset)
		})
	}
}
