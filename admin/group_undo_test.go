package admin

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
)

// groupUndoFixture has the topics "t" and "u", each with three records in one partition.
type groupUndoFixture struct {
	*brokertest.Cluster
	*Groups

	t      *testing.T
	name   string
	events events.Log
	log    strings.Builder
}

// newGroupUndoFixture names a group that the given shard coordinates. Another node leads shard 1.
func newGroupUndoFixture(t *testing.T, shard uint32) *groupUndoFixture {
	t.Helper()
	f := &groupUndoFixture{Cluster: brokertest.NewCluster(t, true), t: t}
	f.Meta.FinishUpgrade(t)
	b, err := broker.New(broker.Config{
		NodeID: "n1", Metadata: f.Meta, Commands: f.Meta, Router: f.Router, History: f.History,
		Auth: auth.New(auth.Config{Metadata: f.Meta, Events: &f.events, Audit: slog.New(slog.NewTextHandler(&f.log, nil))}),
	})
	require.NoError(t, err)
	a, err := New(Config{NodeID: "n1", Metadata: f.Meta, Commands: f.Meta, Router: f.Router, Status: f.Status, Broker: b})
	require.NoError(t, err)
	f.Groups = a.Groups
	for _, topic := range []string{"t", "u"} {
		f.Store(t, f.Meta.CreateTopic(t, topic, 1, nil).PartitionIDs[0], "a", "b", "c")
	}
	for i := 0; f.name == "" || f.Coordinator(t, f.name) != shard; i++ {
		f.name = fmt.Sprint("g", i)
	}
	return f
}

func (f *groupUndoFixture) commit(reset bool, inT, inU int64) error {
	return f.broker.CommitOffsets(f.t.Context(), &broker.OffsetCommit{Group: f.name, Reset: reset, Topics: []broker.TopicCommit{
		{Topic: "t", Partitions: []broker.PartitionCommit{{Offset: group.Offset{Offset: inT}}}},
		{Topic: "u", Partitions: []broker.PartitionCommit{{Offset: group.Offset{Offset: inU}}}},
	}})
}

func (f *groupUndoFixture) undo() (*streamhousev1.UndoGroupResponse, error) {
	return f.UndoGroup(f.t.Context(), &streamhousev1.UndoGroupRequest{Group: f.name})
}

func (f *groupUndoFixture) offsets() (all []int64) {
	offsets, err := f.broker.FetchCommitted(f.t.Context(), f.name, nil)
	require.NoError(f.t, err)
	for _, o := range offsets {
		all = append(all, o.Offset)
	}
	return all
}

func TestChangesToOffsetsLeaveATraceOnAnyNode(t *testing.T) {
	for shard := range uint32(2) {
		f := newGroupUndoFixture(t, shard)
		require.NoError(t, f.commit(false, 0, 1))
		require.NoError(t, f.commit(false, 1, 2))
		brokertest.RequireReason(t, reason.OffsetOutOfRange, f.commit(true, 3, 4))
		require.Empty(t, f.events.Events())
		require.Equal(t, []int64{1, 2}, f.offsets())

		require.NoError(t, f.commit(true, 3, 3))
		require.NoError(t, errorOf(f.undo()))
		require.NoError(t, errorOf(f.DeleteGroup(t.Context(), &streamhousev1.DeleteGroupRequest{Group: f.name})))
		require.ErrorContains(t, errorOf(f.DescribeGroup(t.Context(), &streamhousev1.DescribeGroupRequest{Group: f.name})), "group undo")
		require.NoError(t, errorOf(f.undo()))
		require.Equal(t, []int64{1, 2}, f.offsets())
		g, err := f.broker.LocalGroup(t.Context(), access.Delete, f.name)
		want := []string{
			"reset offsets of group %s. Previously: t/0=1 u/0=2.", "undo change 1 to the offsets of group %s. Previously: t/0=3 u/0=3.",
			"delete group %s. Previously: t/0=1 u/0=2.", "undo change 3 to the offsets of group %s. Previously: t/0=none u/0=none.",
		}
		if shard == 0 { // only the coordinator's node serves Kafka's OffsetDelete
			require.NoError(t, err)
			u, _ := f.Meta.View().Topic("u")
			require.NoError(t, g.DeleteOffsets(t.Context(), u.PartitionIDs))
			want = append(want, "delete offsets of group %s. Previously: u/0=2.")
		}
		recorded := f.events.Events()
		require.Len(t, recorded, len(want))
		for _, format := range want {
			require.Contains(t, fmt.Sprint(recorded), fmt.Sprintf(format, f.name))
		}
	}
}

func TestUndoSkipsToTheLogStartAndHidesTheTrash(t *testing.T) {
	f := newGroupUndoFixture(t, 1)
	require.NoError(t, f.commit(false, 1, 1))
	require.NoError(t, f.commit(true, 3, 3))
	topic, _ := f.Meta.View().Topic("t")
	f.Upload(t, topic.PartitionIDs[0], 3)
	f.Meta.MustApply(t, fsm.NewCommand(&metav1.TrimPartition{PartitionId: topic.PartitionIDs[0], LogStartOffset: 2}))
	u, _ := f.Meta.View().Topic("u")
	f.Meta.MustApply(t, fsm.NewCommand(&metav1.DeleteTopic{Name: "u", Uuid: u.UUID[:], TimeMs: 2, ExpiresMs: 3}))

	res, err := f.undo()
	require.NoError(t, err)
	require.Len(t, res.GetPlan().GetPartitions(), 1)
	p := res.GetPlan().GetPartitions()[0]
	require.Equal(t, []int64{3, 2, 1}, []int64{p.GetFromOffset(), p.GetToOffset(), p.GetSavedOffset()})
	require.Equal(t, []int64{2, 1}, f.offsets(), "the offset in the trash returns with its topic")
	require.Contains(t, f.log.String(), `previous="t/0=3 u(deleted)/0=3"`)
}

func (f *groupUndoFixture) commitAs(by group.Committer, topic string, offset int64) error {
	return f.broker.CommitOffsets(f.t.Context(), &broker.OffsetCommit{Group: f.name, Member: by, Topics: []broker.TopicCommit{
		{Topic: topic, Partitions: []broker.PartitionCommit{{Offset: group.Offset{Offset: offset}}}},
	}})
}

func TestRepeatedResetsOfTheSamePartitionsAreSummarized(t *testing.T) {
	f := newGroupUndoFixture(t, 1)
	require.NoError(t, f.commitAs(group.Committer{}, "u", 2))
	for range 10 {
		require.NoError(t, f.commitAs(group.Committer{}, "t", 3))
		require.NoError(t, f.commitAs(group.Committer{}, "t", 0))
	}
	require.Len(t, f.events.Events(), 2)
	require.Equal(t, 3, strings.Count(f.log.String(), "reset offsets"))
	require.NoError(t, f.commitAs(group.Committer{}, "u", 0))
	require.Contains(t, f.log.String(), `previous="u/0=2"`)
}

func TestCommitWithoutAMemberIDCannotAvoidTheTrace(t *testing.T) {
	f := newGroupUndoFixture(t, 1)
	require.NoError(t, f.commitAs(group.Committer{}, "t", 3))
	brokertest.RequireReason(t, reason.InvalidField, f.commitAs(group.Committer{Sequence: 1}, "t", 0))
	require.NoError(t, f.commitAs(group.Committer{Epoch: 1}, "t", 0))
	require.Contains(t, f.log.String(), `previous="t/0=3"`)
	require.NoError(t, errorOf(f.undo()))
	require.Equal(t, []int64{3}, f.offsets())
}

func TestDescribeReportsTheLatestChangeWithoutPlanningAnUndo(t *testing.T) {
	f := newGroupUndoFixture(t, 1)
	require.NoError(t, f.commit(true, 1, 1))
	require.NoError(t, f.commit(true, 2, 2))
	res, err := f.DescribeGroup(t.Context(), &streamhousev1.DescribeGroupRequest{Group: f.name})
	require.NoError(t, err)
	require.EqualValues(t, 2, res.GetUndoable().GetId())
	require.Positive(t, f.Peers["n2"].Count("GetGroups"))
	require.Zero(t, f.Peers["n2"].Count("UndoGroup"))
}

func TestUndoNeedsItsFeatureLevel(t *testing.T) {
	f := newFixture(t)
	f.Meta.SetFeatureLevel(t, fsm.FeatureLevelUndelete-1)
	brokertest.RequireReason(t, reason.FeatureLevelTooLow, errorOf(f.UndoGroup(t.Context(), &streamhousev1.UndoGroupRequest{Group: "g"})))
}
