package shard

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
)

// A command is not logged if replicas could not apply it or could not read its result back from a snapshot.
func TestBadGroupCommandsAreNotLogged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, nil)
		n.run(heartbeat("g", "a", 0, 1))
		before := n.shard.Replica().Raft().LastIndex()
		change := func(f func(*group.Heartbeat)) group.Command {
			cmd := heartbeat("g", "b", 0, 1)
			f(cmd.Heartbeat)
			return cmd
		}
		for field, cmd := range map[string]group.Command{
			"group":                     deleteGroup("", 0),
			"command":                   {Group: "g"},
			"leave.member_id":           leave("g", "", 1),
			"leave.epoch":               leave("g", "a", -1),
			"delete.unchanged_since_ms": deleteGroup("g", -1),
			"heartbeat.epoch":           change(func(h *group.Heartbeat) { h.Epoch = -1 }),
			"heartbeat.sequence":        change(func(h *group.Heartbeat) { h.Sequence = 0 }),
			"member.member_id":          change(func(h *group.Heartbeat) { h.Spec.MemberID = "" }),
			"member.instance_id":        change(func(h *group.Heartbeat) { h.Spec.InstanceID = "a\nb" }),
			"member.client_id":          change(func(h *group.Heartbeat) { h.Spec.ClientHost = strings.Repeat("x", 256) }),
			"member.topics":             change(func(h *group.Heartbeat) { h.Spec.Topics = nil }),
			"member.session_timeout_ms": change(func(h *group.Heartbeat) { h.Spec.SessionTimeoutMs = 0 }),
		} {
			_, err := n.shard.groups.RunGroup(t.Context(), cmd)
			var reasonErr *reason.Error
			require.ErrorAs(t, err, &reasonErr, field)
			require.Equal(t, field, reasonErr.Metadata["field"])
		}
		for _, offsets := range [][]group.Offset{{{PartitionID: 1, Offset: -1}}, {{PartitionID: 1, Metadata: strings.Repeat("x", group.MaxCommitMetadata+1)}}} {
			var reasonErr *reason.Error
			require.ErrorAs(t, n.shard.groups.CommitOffsets(t.Context(), "g", group.Committer{}, offsets), &reasonErr)
		}
		var reasonErr *reason.Error
		require.ErrorAs(t, n.shard.groups.CommitOffsets(t.Context(), "", group.Committer{}, nil), &reasonErr)
		require.ErrorAs(t, n.shard.groups.CommitOffsets(t.Context(), "g", group.Committer{MemberID: "a\nb"}, nil), &reasonErr)
		require.ErrorAs(t, n.shard.groups.CommitOffsets(t.Context(), "g", group.Committer{MemberID: "a", Epoch: 1, Sequence: -1}, nil), &reasonErr)
		require.Equal(t, "commit_sequence", reasonErr.Metadata["field"])
		require.ErrorAs(t, n.shard.groups.CommitOffsets(t.Context(), "g", group.Committer{Sequence: 1}, nil), &reasonErr)
		require.Equal(t, "commit_sequence", reasonErr.Metadata["field"])
		require.Equal(t, before, n.shard.Replica().Raft().LastIndex())
	})
}

// Entries for group members are not logged until every node supports them. Commits without a member are logged at any
// feature level.
func TestGroupsRequireFeatureLevel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, nil)
		upgraded := n.metadata.state
		n.metadata.set(func(m *metadata) { m.state = fsm.New() })
		before := n.shard.Replica().Raft().LastIndex()
		_, err := n.shard.groups.RunGroup(t.Context(), heartbeat("g", "a", 0, 1))
		require.ErrorIs(t, err, group.ErrFeatureLevel)
		require.ErrorContains(t, err, "upgrade or remove the older nodes")
		require.ErrorIs(t, n.shard.groups.CommitOffsets(t.Context(), "g", group.Committer{MemberID: "a", Epoch: 1}, nil), group.ErrFeatureLevel)
		require.Equal(t, before, n.shard.Replica().Raft().LastIndex())
		require.NoError(t, n.shard.groups.CommitOffsets(t.Context(), "g", group.Committer{}, []group.Offset{{PartitionID: 1}}))

		n.metadata.set(func(m *metadata) { m.state = upgraded })
		n.run(heartbeat("g", "a", 0, 1))
	})
}
