package group

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group/classic"
	"github.com/streamhouse/streamhouse/shard/slots"
)

func TestKafkaCommitWithOlderEpoch(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	ids := f.createTopic("t", 2)
	kept, moved := Offset{PartitionID: ids[0]}, Offset{PartitionID: ids[1]}
	oldEpoch := f.send(ConsumerHeartbeat{MemberID: "a", Names: []string{"t"}}).Epoch
	f.send(ConsumerHeartbeat{MemberID: "b", Names: []string{"t"}})
	newEpoch := f.poll("a").Epoch
	f.failOver()
	require.NoError(t, f.commitAs("a", newEpoch, kept, moved))
	require.NoError(t, f.commitAs("a", oldEpoch, kept))
	require.ErrorIs(t, f.commitAs("a", oldEpoch, kept, moved), ErrFencedEpoch)
	require.ErrorIs(t, f.commitAs("a", newEpoch+1, kept), ErrFencedEpoch)
	require.ErrorIs(t, f.commitAs("", -1, kept), ErrUnknownMember)
	require.ErrorIs(t, f.CommitOffsets(t.Context(), "g", Committer{MemberID: "a", Epoch: newEpoch}, []Offset{moved}), ErrNotOwned, "gRPC commits require ownership")

	f.leave("b")
	require.Equal(t, ids, f.poll("a").Assigned)
	f.failOver()
	require.ErrorIs(t, f.commitAs("a", oldEpoch, moved), ErrFencedEpoch, "another member has owned it since")
	require.NoError(t, f.commitAs("a", oldEpoch, kept))
	_, _, err := f.FetchKafka("g", Committer{MemberID: "a", Epoch: oldEpoch})
	require.ErrorIs(t, err, ErrFencedEpoch)
	_, _, err = f.FetchKafka("g", Committer{})
	require.NoError(t, err, "a tool that leaves the epoch at 0 is not a member")
}

func TestKafkaOffsetsSurviveSnapshotAndRecovery(t *testing.T) {
	f := newKafkaFixture(t, fsm.FeatureLevel)
	ids := f.createTopic("t", 3)
	offsets := []Offset{
		{PartitionID: ids[0], Offset: 90, Kafka: true, LeaderEpoch: 14, ExpiresMs: 1 << 50},
		{PartitionID: ids[1], Offset: -2, Metadata: "rewind", Kafka: true, LeaderEpoch: -1},
	}
	require.NoError(t, f.commitAs("assigns itself", -1, offsets...))
	require.False(t, restoreRegistry(t, f.registry.OffsetItems()).HadMembers("g"))
	f.send(ConsumerHeartbeat{MemberID: "m", Names: []string{"t"}})
	f.leave("m")
	f.failOver()

	saved := restoreRegistry(t, f.registry.OffsetItems())
	recovered := newKafkaFixture(t, fsm.FeatureLevel)
	require.NoError(t, recovered.RestoreGroup(t.Context(), "g", saved.Offsets("g", nil), saved.HadMembers("g"), MirrorState{}))
	for _, c := range []*kafkaFixture{f, recovered} {
		got, _, err := c.FetchKafka("g", Committer{Epoch: -1})
		require.NoError(t, err)
		require.Equal(t, offsets, got)
		got, err = c.Offsets(t.Context(), "g", nil)
		require.NoError(t, err)
		require.Equal(t, offsets[:1], got, "gRPC clients see no negative offset")
		require.Equal(t, []Progress{{Group: "g", PartitionID: ids[0], Committed: 90}}, c.Progress())
		require.True(t, c.HadMembers("g"))
	}
}

func TestForwardedCommitDoesNotOverwriteADirectOne(t *testing.T) {
	for name, forget := range map[string]func(*kafkaFixture){
		"a new term": func(f *kafkaFixture) { f.Lead(f.t.Context()) },
		"a move": func(f *kafkaFixture) {
			f.setCustody(1, slots.Leaving)
			f.setCustody(2, slots.Held)
		},
		"a long pause": func(f *kafkaFixture) { f.sessions.expired(nil, time.Now().Add(directCommitMemory+time.Second)) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newKafkaFixture(t, fsm.FeatureLevel)
			id := f.createTopic("t", 1)[0]
			f.send(ConsumerHeartbeat{MemberID: "a", Names: []string{"t"}})
			f.send(ConsumerHeartbeat{MemberID: "b", Names: []string{"t"}})
			commit := func(member string, forwarded bool, offset int64) error {
				by := classic.MemberRef{MemberID: member, Generation: f.member(member).Epoch, Forwarded: forwarded}
				return f.CommitKafka(t.Context(), "g", by, []Offset{{PartitionID: id, Offset: offset}})
			}
			require.NoError(t, commit("a", true, 1))
			require.NoError(t, commit("a", false, 3))
			require.ErrorIs(t, commit("a", true, 2), ErrStaleCommit)
			require.EqualValues(t, 3, f.registry.position("g", id))
			require.NoError(t, commit("b", true, 4), "another member may still use the previous coordinator")

			forget(f)
			require.NoError(t, commit("a", true, 5), "the member may have followed the group to another node")
		})
	}
}
