package group

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var topics = map[string][]uint64{"t": {1, 2, 3, 4}, "u": {10, 11}}

// newHeartbeat returns a heartbeat from a member that subscribes to topic "t".
func newHeartbeat(id string, epoch int32, sequence int64, owned ...uint64) Heartbeat {
	return Heartbeat{Spec: Spec{MemberID: id, Topics: []string{"t"}}, Epoch: epoch, Sequence: sequence, Owned: owned, Topics: topics}
}

// staticHeartbeat returns a heartbeat from a static member with instance id "i".
func staticHeartbeat(id string, epoch int32, sequence int64, owned ...uint64) Heartbeat {
	h := newHeartbeat(id, epoch, sequence, owned...)
	h.Spec.InstanceID = "i"
	return h
}

func must(t *testing.T) func(Result, error) Result {
	t.Helper()
	return func(result Result, err error) Result {
		t.Helper()
		require.NoError(t, err)
		return result
	}
}

func TestRejectedHeartbeats(t *testing.T) {
	fill := func(g *Group) {
		for i := range maxMembers - len(g.members) {
			must(t)(g.Heartbeat(newHeartbeat(fmt.Sprintf("x%d", i), 0, 1)))
		}
	}
	for name, c := range map[string]struct {
		before func(*Group)
		h      Heartbeat
		want   error
	}{
		"never joined":                   {nil, newHeartbeat("a", 1, 1), ErrUnknownMember},
		"future epoch":                   {nil, newHeartbeat("m", 9, 2), ErrFencedEpoch},
		"older heartbeat":                {nil, newHeartbeat("m", 1, 0), ErrFencedEpoch},
		"claims an unassigned partition": {func(g *Group) { must(t)(g.Heartbeat(newHeartbeat("n", 0, 1))) }, newHeartbeat("n", 0, 0, 1), ErrFencedEpoch},
		"instance in use":                {func(g *Group) { must(t)(g.Heartbeat(staticHeartbeat("s", 0, 1))) }, staticHeartbeat("other", 0, 1), ErrInstanceInUse},
		"instance changed":               {func(g *Group) { must(t)(g.Heartbeat(staticHeartbeat("s", 0, 1))) }, newHeartbeat("s", 0, 2), ErrInstanceInUse},
		"full":                           {fill, newHeartbeat("last", 0, 1), ErrFull},
	} {
		t.Run(name, func(t *testing.T) {
			g := &Group{}
			must(t)(g.Heartbeat(newHeartbeat("m", 0, 1)))
			if c.before != nil {
				c.before(g)
			}
			before := g.State()
			_, err := g.Heartbeat(c.h)
			require.ErrorIs(t, err, c.want)
			require.Equal(t, before, g.State())
		})
	}
}

// If a response is lost, the member retries with its previous epoch and gets the same response.
func TestLostHeartbeatResponse(t *testing.T) {
	g := &Group{}
	must(t)(g.Heartbeat(newHeartbeat("a", 0, 1)))
	must(t)(g.Heartbeat(newHeartbeat("b", 0, 1)))
	must(t)(g.Heartbeat(newHeartbeat("a", 1, 2, 1, 2, 3, 4)))
	first := must(t)(g.Heartbeat(newHeartbeat("a", 1, 3, 1, 2)))
	require.Equal(t, Result{Epoch: 2, Assigned: []uint64{1, 2}}, first)
	require.Equal(t, first, must(t)(g.Heartbeat(newHeartbeat("a", 1, 3, 1, 2))), "the same attempt twice")
	require.Equal(t, first, must(t)(g.Heartbeat(newHeartbeat("a", 1, 4, 1, 2))), "a new attempt")
}

func TestDelayedCopyOfAHeartbeatReleasesNothing(t *testing.T) {
	g := &Group{}
	serve := func(h Heartbeat) Result {
		if result, unchanged := g.CheckUnchanged(h); unchanged {
			return result
		}
		return must(t)(g.Heartbeat(h))
	}
	serve(newHeartbeat("a", 0, 1))
	serve(newHeartbeat("b", 0, 1))
	serve(newHeartbeat("a", 1, 2, 1, 2, 3, 4))
	serve(newHeartbeat("a", 1, 3, 1, 2))
	serve(newHeartbeat("b", 2, 2)) // The response is lost.
	delayed := newHeartbeat("b", 2, 3)
	require.Equal(t, []uint64{3, 4}, serve(delayed).Assigned)
	serve(newHeartbeat("c", 0, 1))
	serve(newHeartbeat("d", 0, 1))
	serve(delayed)
	require.Empty(t, serve(newHeartbeat("c", 3, 2)).Assigned, "a and b are still reading all partitions")
	require.Empty(t, serve(newHeartbeat("d", 4, 2)).Assigned)
}

// A static member that leaves temporarily gets its partitions back under a new member id, without a rebalance.
func TestStaticMemberRejoins(t *testing.T) {
	g := &Group{}
	must(t)(g.Heartbeat(staticHeartbeat("s1", 0, 1)))
	must(t)(g.Heartbeat(newHeartbeat("b", 0, 1)))
	must(t)(g.Heartbeat(staticHeartbeat("s1", 1, 2, 1, 2, 3, 4)))
	must(t)(g.Heartbeat(staticHeartbeat("s1", 1, 3, 1, 2)))
	require.True(t, must(t)(g.Heartbeat(newHeartbeat("b", 2, 2))).Completed)
	_, err := g.Leave("s1", 2, true)
	require.NoError(t, err)
	require.ErrorIs(t, g.CheckOwner("s1", 2, 1), ErrUnknownMember)
	require.Equal(t, Result{Epoch: 2, Assigned: []uint64{1, 2}}, must(t)(g.Heartbeat(staticHeartbeat("s2", 0, 1))))
	require.Equal(t, int32(2), g.Epoch())
	require.NoError(t, g.CheckOwner("s2", 2, 1))
	require.ErrorIs(t, g.CheckOwner("s2", 2, 3), ErrNotOwned)
	require.ErrorIs(t, g.CheckOwner("s2", 1, 1), ErrFencedEpoch)
}

// A member's commit sequence continues when the same client rejoins, with or without leaving first. The successor of a
// static member starts a new sequence.
func TestCommitSequences(t *testing.T) {
	requireStored := func(g *Group, id string, sequence int64, stored bool, want error) {
		t.Helper()
		got, err := g.IsDuplicateCommit(id, sequence)
		require.ErrorIs(t, err, want)
		require.Equal(t, stored, got)
	}
	g := &Group{}
	requireStored(g, "s", 1, false, ErrUnknownMember)
	must(t)(g.Heartbeat(staticHeartbeat("s", 0, 1)))
	requireStored(g, "s", 1, false, nil)
	g.RecordCommit("s", 5)
	requireStored(g, "s", 4, false, ErrStaleCommit)
	requireStored(g, "s", 5, true, nil)
	requireStored(g, "s", 6, false, nil)
	requireStored(g, "s", 0, false, nil)
	g.RecordCommit("s", 0)
	requireStored(g, "s", 4, false, ErrStaleCommit)

	must(t)(g.Heartbeat(staticHeartbeat("s", 0, 2)))
	requireStored(g, "s", 4, false, ErrStaleCommit)
	_, err := g.Leave("s", 1, true)
	require.NoError(t, err)
	requireStored(g, "s", 6, false, ErrUnknownMember)
	must(t)(g.Heartbeat(staticHeartbeat("s", 0, 3)))
	requireStored(g, "s", 4, false, ErrStaleCommit)
	restored, err := Restore(g.State())
	require.NoError(t, err)
	requireStored(restored, "s", 4, false, ErrStaleCommit)

	_, err = g.Leave("s", 1, true)
	require.NoError(t, err)
	must(t)(g.Heartbeat(staticHeartbeat("s2", 0, 1)))
	requireStored(g, "s2", 1, false, nil)
	requireStored(g, "s", 6, false, ErrUnknownMember)
}

// A heartbeat that was sent before a static member left but arrives afterward must not bring the member back, because
// no client is consuming the member's partitions. A new join does bring the member back, even with the same member id.
func TestLateHeartbeatOfAwayMember(t *testing.T) {
	g := &Group{}
	must(t)(g.Heartbeat(staticHeartbeat("s", 0, 1)))
	_, err := g.Leave("s", 1, true)
	require.NoError(t, err)
	before := g.State()
	for name, late := range map[string]Heartbeat{
		"newer": staticHeartbeat("s", 1, 5), "the latest logged heartbeat": staticHeartbeat("s", 1, 1), "the join": staticHeartbeat("s", 0, 1),
	} {
		_, err = g.Heartbeat(late)
		require.ErrorIs(t, err, ErrUnknownMember, name)
		_, unchanged := g.CheckUnchanged(late)
		require.False(t, unchanged, name)
		require.Equal(t, before, g.State(), name)
	}
	require.Equal(t, Result{Epoch: 1, Assigned: []uint64{1, 2, 3, 4}}, must(t)(g.Heartbeat(staticHeartbeat("s", 0, 6))))
	require.NoError(t, g.CheckOwner("s", 1, 1))
}

// A member that shuts down before it receives the response to its join does not know its epoch. It can leave with epoch
// 0.
func TestLeaveWithoutEpoch(t *testing.T) {
	g := &Group{}
	must(t)(g.Heartbeat(newHeartbeat("a", 0, 1)))
	must(t)(g.Heartbeat(newHeartbeat("b", 0, 1)))
	must(t)(g.Heartbeat(newHeartbeat("a", 1, 2)))
	must(t)(g.Heartbeat(newHeartbeat("c", 0, 1)))
	must(t)(g.Heartbeat(newHeartbeat("a", 2, 3)))
	_, err := g.Leave("a", 0, false)
	require.NoError(t, err)
	require.Len(t, g.members, 2)
}

func TestLeave(t *testing.T) {
	g := &Group{}
	must(t)(g.Heartbeat(newHeartbeat("a", 0, 1)))
	_, err := g.Leave("a", 7, false)
	require.ErrorIs(t, err, ErrFencedEpoch)
	_, err = g.Leave("a", 1, true)
	require.NoError(t, err, "a dynamic member cannot be away, so it leaves permanently")
	require.True(t, g.Empty())
	_, err = g.Leave("a", -1, false)
	require.ErrorIs(t, err, ErrUnknownMember)
}

func TestRestoreRejectsInconsistentState(t *testing.T) {
	for name, s := range map[string]State{
		"no id":      {Members: []Member{{}}},
		"twice":      {Members: []Member{{Spec: Spec{MemberID: "a"}}, {Spec: Spec{MemberID: "a"}}}},
		"two owners": {Members: []Member{{Spec: Spec{MemberID: "a"}, Assigned: []uint64{1}}, {Spec: Spec{MemberID: "b"}, Revoking: []uint64{1}}}},
		"unsorted":   {Members: []Member{{Spec: Spec{MemberID: "a"}, Assigned: []uint64{2, 1}}}},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Restore(s)
			require.Error(t, err)
		})
	}
}
