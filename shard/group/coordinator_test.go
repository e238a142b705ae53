package group

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// localLog is a single-replica log that applies every entry immediately.
type localLog struct {
	t        *testing.T
	registry *Registry
}

func (l *localLog) Ready() error { return nil }

func (l *localLog) Read(f func(*Registry)) { f(l.registry) }

func (l *localLog) Propose(_ context.Context, kind Kind, body []byte) (result Result, rejected, err error) {
	if kind != KindCommand {
		commit, err := DecodeCommit(kind, body)
		require.NoError(l.t, err)
		return result, l.registry.Commit(1, &commit, nothingDropped), nil
	}
	cmd, err := DecodeCommand(body)
	require.NoError(l.t, err)
	result, rejected = l.registry.Apply(1, cmd)
	return result, rejected, nil
}

// newCoordinator returns a coordinator in a cluster whose topic "t" has the partition ids 1 and 2.
func newCoordinator(t *testing.T) *Coordinator {
	t.Helper()
	state := fsm.New()
	for i, cmd := range []*metav1.Command{
		{Command: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{ClusterId: "C1", ClusterName: "c", Shards: 1}}},
		{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{Level: fsm.FeatureLevel}}},
		{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{Name: "t", Uuid: []byte("uuid-of-the-topic"[:16]), Partitions: 2}}},
	} {
		_, err := state.Apply(uint64(i+1), cmd)
		require.NoError(t, err)
	}
	return NewCoordinator(&localLog{t, NewRegistry()}, state.View, 0, slog.New(slog.DiscardHandler))
}

// Between the decision to remove a member and the commit of that removal, all of the member's heartbeats are rejected.
// The member therefore always learns that it has lost its partitions. Afterward it may rejoin.
func TestMemberIsFencedBeforeRemoval(t *testing.T) {
	c := newCoordinator(t)
	heartbeat := func(epoch int32, sequence int64) Heartbeat {
		return Heartbeat{
			Spec:  Spec{MemberID: "a", Topics: []string{"t"}, SessionTimeoutMs: 60_000, RebalanceTimeoutMs: 60_000},
			Epoch: epoch, Sequence: sequence,
		}
	}
	run := func(h Heartbeat) (Result, error) { return c.RunGroup(t.Context(), Command{Group: "g", Heartbeat: &h}) }
	joined, err := run(heartbeat(0, 1))
	require.NoError(t, err)
	require.Equal(t, []uint64{1, 2}, joined.Assigned)

	expired := c.sessions.expired(c.members(), time.Now().Add(time.Hour))
	require.Len(t, expired, 1)
	_, err = run(heartbeat(1, 2))
	require.ErrorIs(t, err, ErrFencedEpoch)
	inFlight := heartbeat(1, 2)
	inFlight.Spec.Topics = []string{"t", "u"}
	_, err = c.heartbeat(t.Context(), "g", inFlight)
	require.ErrorIs(t, err, ErrFencedEpoch, "a heartbeat that was in flight when the session expired must be fenced")
	_, err = run(heartbeat(0, 3))
	require.ErrorIs(t, err, ErrLeaving)
	groups, err := c.Groups(t.Context(), []string{"g"})
	require.NoError(t, err)
	require.Len(t, groups, 1, "the member has not been removed yet")

	c.remove(t.Context(), expired[0])
	rejoined, err := run(heartbeat(0, 3))
	require.NoError(t, err)
	require.Equal(t, []uint64{1, 2}, rejoined.Assigned)
	require.Equal(t, int32(1), rejoined.Epoch, "the group was deleted and recreated")
}

// If a classic group has members, a gRPC commit fails with ErrUnknownMember for a removed member and with ErrNotEmpty
// for a non-member.
func TestCommitToClassicGroup(t *testing.T) {
	c := newCoordinator(t)
	generation := &classic.State{Generation: 1, Members: []classic.Member{{ID: "a"}}}
	require.NoError(t, (classicStore{c}).SaveClassic(t.Context(), "g", generation, classic.Tenure{}))
	offsets := []Offset{{PartitionID: 1, Offset: 1}}
	require.ErrorIs(t, c.CommitOffsets(t.Context(), "g", Committer{MemberID: "gone", Epoch: 1}, offsets), ErrUnknownMember)
	require.ErrorIs(t, c.CommitOffsets(t.Context(), "g", Committer{}, offsets), ErrNotEmpty)
}
