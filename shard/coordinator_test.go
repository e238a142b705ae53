package shard

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
)

// heartbeat returns a heartbeat command from a member that subscribes to topic t.
func heartbeat(name, member string, epoch int32, sequence int64, owned ...uint64) group.Command {
	return group.Command{Group: name, Heartbeat: &group.Heartbeat{
		Spec:  group.Spec{MemberID: member, Topics: []string{"t"}, SessionTimeoutMs: 60_000, RebalanceTimeoutMs: 60_000},
		Epoch: epoch, Sequence: sequence, Owned: owned,
	}}
}

func leave(name, member string, epoch int32) group.Command {
	return group.Command{Group: name, Leave: &group.Leave{MemberID: member, Epoch: epoch}}
}

// deleteGroup returns a command that deletes a group without members if it has been unused since the given time. If the
// time is 0, the last use is not checked.
func deleteGroup(name string, unchangedSinceMs int64) group.Command {
	return group.Command{Group: name, Delete: &group.Delete{UnchangedSinceMs: unchangedSinceMs}}
}

func (n *node) run(cmd group.Command) group.Result {
	n.t.Helper()
	result, err := n.shard.groups.RunGroup(n.t.Context(), cmd)
	require.NoError(n.t, err)
	return result
}

// commit commits offset 0 for each of the given partitions.
func (n *node) commit(name string, by group.Committer, ids ...uint64) error {
	n.t.Helper()
	var offsets []group.Offset
	for _, id := range ids {
		offsets = append(offsets, group.Offset{PartitionID: id})
	}
	return n.shard.groups.CommitOffsets(n.t.Context(), name, by, offsets)
}

// When a second member joins, it is assigned partitions only after the first member has revoked them.
func TestGroupReassignsAfterRevocation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 4, nil)
		require.Equal(t, group.Result{Epoch: 1, Assigned: []uint64{1, 2, 3, 4}, Completed: true}, n.run(heartbeat("g", "a", 0, 1)))
		require.Empty(t, n.run(heartbeat("g", "b", 0, 1)).Assigned)
		first := n.run(heartbeat("g", "a", 1, 2, 1, 2, 3, 4))
		require.Equal(t, []uint64{1, 2}, first.Assigned)
		require.Empty(t, n.run(heartbeat("g", "b", 2, 2)).Assigned, "member a still owns the partitions")
		require.Equal(t, int32(2), n.run(heartbeat("g", "a", 1, 3, 1, 2)).Epoch)
		require.Equal(t, []uint64{3, 4}, n.run(heartbeat("g", "b", 2, 3)).Assigned)
		require.Equal(t, map[string]uint64{"g": 2}, n.shard.Rebalances())
		require.Equal(t, int32(3), n.run(leave("g", "b", 2)).Epoch+3)
		require.Equal(t, []uint64{1, 2, 3, 4}, n.run(heartbeat("g", "a", 2, 4, 1, 2)).Assigned)
	})
}

// A heartbeat that changes nothing is not logged.
func TestUnchangedHeartbeatIsNotLogged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2, nil)
		n.run(heartbeat("g", "a", 0, 1))
		before := n.shard.Replica().Raft().LastIndex()
		for i := range int64(10) {
			require.Equal(t, []uint64{1, 2}, n.run(heartbeat("g", "a", 1, 2+i, 1, 2)).Assigned)
		}
		require.Equal(t, before, n.shard.Replica().Raft().LastIndex())
		_, err := n.shard.groups.RunGroup(t.Context(), heartbeat("g", "a", 1, 3, 1, 2))
		require.ErrorIs(t, err, group.ErrFencedEpoch, "a heartbeat with a higher sequence was already accepted")
	})
}

// Commits are fenced by membership, epoch and ownership.
func TestCommitsAreFenced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2, nil)
		require.NoError(t, n.commit("g", group.Committer{}, 1), "the group has no members")
		require.ErrorIs(t, n.commit("g", group.Committer{MemberID: "a", Epoch: 1}, 1), group.ErrUnknownMember)
		n.run(heartbeat("g", "a", 0, 1))
		require.NoError(t, n.commit("g", group.Committer{MemberID: "a", Epoch: 1}, 1, 2))
		require.ErrorIs(t, n.commit("g", group.Committer{}, 1), group.ErrNotEmpty)
		require.ErrorIs(t, n.commit("g", group.Committer{MemberID: "a", Epoch: 2}, 1), group.ErrFencedEpoch)
		n.run(heartbeat("g", "b", 0, 1))
		require.ErrorIs(t, n.commit("g", group.Committer{MemberID: "b", Epoch: 2}, 2), group.ErrNotOwned)
		_, err := n.shard.groups.RunGroup(t.Context(), deleteGroup("g", 0))
		require.ErrorIs(t, err, group.ErrNotEmpty)
		n.run(leave("g", "a", 1))
		n.run(leave("g", "b", 2))
		n.run(deleteGroup("g", 0))
		offsets, err := n.shard.groups.Offsets(t.Context(), "g", nil)
		require.NoError(t, err)
		require.Empty(t, offsets)
		_, err = n.shard.groups.RunGroup(t.Context(), deleteGroup("g", 0))
		require.ErrorIs(t, err, group.ErrNoGroup)
	})
}

// A member whose session times out is removed, and its partitions are reassigned.
func TestUnresponsiveMemberIsRemoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2, nil)
		dead := heartbeat("g", "dead", 0, 1)
		dead.Heartbeat.Spec.SessionTimeoutMs = 1000
		require.Len(t, n.run(dead).Assigned, 2)
		n.run(heartbeat("g", "a", 0, 1))
		sequence := int64(1)
		require.Eventually(t, func() bool {
			sequence++
			result, err := n.shard.groups.RunGroup(t.Context(), heartbeat("g", "a", 2, sequence))
			if err != nil { // removing the other member increased the epoch
				result = n.run(heartbeat("g", "a", 0, sequence+1))
				sequence++
			}
			return len(result.Assigned) == 2
		}, 20*time.Second, 20*time.Millisecond)
		require.ErrorIs(t, n.commit("g", group.Committer{MemberID: "dead", Epoch: 1}, 1), group.ErrUnknownMember)
		require.Eventually(t, func() bool { // the removal may not be recorded yet
			_, err := n.shard.groups.RunGroup(t.Context(), heartbeat("g", "dead", 1, 2, 1, 2))
			return errors.Is(err, group.ErrUnknownMember)
		}, 20*time.Second, 20*time.Millisecond)
	})
}

// A second member with the same instance id is rejected with the first member's identity and a time to wait. If the
// first member died without leaving, the second can join when the first member's session expires.
func TestInstanceIDInUse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2, nil)
		static := func(member string, sequence int64) group.Command {
			cmd := heartbeat("g", member, 0, sequence)
			cmd.Heartbeat.Spec.InstanceID, cmd.Heartbeat.Spec.ClientHost = "i", "10.0.0."+member
			cmd.Heartbeat.Spec.SessionTimeoutMs = map[string]int32{"1": 5000, "2": 30_000}[member]
			return cmd
		}
		n.run(static("1", 1))
		_, err := n.shard.groups.RunGroup(t.Context(), static("2", 1))
		require.ErrorIs(t, err, group.ErrInstanceInUse)
		var inUse *group.InstanceInUseError
		require.ErrorAs(t, err, &inUse)
		require.Equal(t, "1", inUse.Member.MemberID)
		require.Positive(t, inUse.Wait)
		require.LessOrEqual(t, inUse.Wait, 5250*time.Millisecond)
		require.ErrorContains(t, err, "10.0.0.1")

		sequence := int64(1)
		require.Eventually(t, func() bool {
			sequence++
			result, err := n.shard.groups.RunGroup(t.Context(), static("2", sequence))
			if err != nil {
				require.ErrorIs(t, err, group.ErrInstanceInUse)
				return false
			}
			return len(result.Assigned) == 2
		}, 20*time.Second, 50*time.Millisecond)
		sequence = 1
		require.Eventually(t, func() bool { // the removal may not be recorded yet
			sequence++
			_, err = n.shard.groups.RunGroup(t.Context(), static("1", sequence))
			return errors.Is(err, group.ErrInstanceInUse)
		}, 20*time.Second, 50*time.Millisecond, "the first member must now be rejected")
	})
}

// A group without members is deleted when its retention has passed and its records are gone. One with members is kept.
func TestUnusedGroupExpires(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, func(c *Config) { c.GroupOffsetsRetention = time.Millisecond })
		n.run(heartbeat("live", "a", 0, 1))
		require.NoError(t, n.commit("live", group.Committer{MemberID: "a", Epoch: 1}, 1))
		require.NoError(t, n.commit("idle", group.Committer{}, 1))
		n.write(1, 3, "a", true)
		n.metadata.do(t, fsm.NewCommand(&metav1.TrimPartition{PartitionId: 1, LogStartOffset: 3}))
		require.Eventually(t, func() bool {
			states, err := n.shard.groups.Groups(t.Context(), nil)
			return err == nil && len(states) == 1 && states[0].Name == "live"
		}, 20*time.Second, 20*time.Millisecond)
	})
}

// Deleting a topic removes its records. It also removes every group's committed offsets and lag for the topic,
// regardless of which shard stores the partitions. A group that is left without offsets and members is deleted too.
// Deleting a group removes its remaining offsets.
func TestTopicDeletionRemovesOffsets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2, nil)
		n.metadata.do(t, &metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
			Name: "other", Uuid: []byte("uuid-of-other-one"[:16]), Partitions: 1,
		}}})
		other, ok := n.metadata.View().Topic("other")
		require.True(t, ok)
		n.write(1, 3, "a", false)
		require.NoError(t, n.commit("only", group.Committer{}, 1, 2))
		require.NoError(t, n.commit("both", group.Committer{}, 1, other.PartitionIDs[0]))
		require.Equal(t, []uint64{1, 2}, n.run(heartbeat("live", "a", 0, 1)).Assigned)
		require.NoError(t, n.commit("live", group.Committer{MemberID: "a", Epoch: 1}, 1))
		require.ElementsMatch(t, []group.Progress{
			{Group: "only", PartitionID: 1, Committed: 0}, {Group: "only", PartitionID: 2, Committed: 0}, {Group: "both", PartitionID: 1, Committed: 0}, {Group: "both", PartitionID: other.PartitionIDs[0], Committed: 0}, {Group: "live", PartitionID: 1, Committed: 0}, {Group: "live", PartitionID: 2, Committed: -1},
		}, n.shard.groups.Progress())
		require.Contains(t, n.shard.Rebalances(), "only")

		n.metadata.deleteTopic(t)
		require.Eventually(t, func() bool { return len(n.metadata.View().DeletedTopics()) == 0 }, 20*time.Second, 10*time.Millisecond)
		require.Empty(t, n.run(heartbeat("live", "a", 1, 2, 1, 2)).Assigned)
		n.run(heartbeat("live", "a", 1, 3))
		require.Equal(t, []group.Progress{{Group: "both", PartitionID: other.PartitionIDs[0], Committed: 0}}, n.shard.groups.Progress())
		require.NotContains(t, n.shard.Rebalances(), "only")
		require.Error(t, n.commit("only", group.Committer{}, 1), "a late commit must be rejected")
		require.Zero(t, n.shard.HighWatermark(1))
		results, err := n.shard.Append(t.Context(), []AppendBatch{{PartitionID: 1, Topic: "t", Data: plainBatch(t, 1, "late")}}, false)
		require.NoError(t, err)
		require.Equal(t, reason.PartitionNotFound, results[0].Reason)

		states, err := n.shard.groups.Groups(t.Context(), nil)
		require.NoError(t, err)
		require.Len(t, states, 2)
		n.run(deleteGroup("both", 0))
		require.Empty(t, n.shard.groups.Progress())
	})
}
