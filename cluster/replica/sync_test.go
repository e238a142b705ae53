package replica

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// newHangingGroup returns the members and the leader of a group whose disks can be stalled. Raft treats an entry as
// stored before it is durable, and each test in this file checks one of the rules that make this safe. See DESIGN.md.
func newHangingGroup(t *testing.T, n int) (members []*member, l *member) {
	t.Helper()
	g := newTCPGroup(1 << 20)
	g.hanging = true
	members = g.grow(t, n, Bolt)
	apply(t, members, "a")
	for _, m := range members {
		requireEntries(t, m, "a")
	}
	return members, leader(t, members)
}

// hang stalls the disks of the members until the returned function is called or the test ends.
func hang(t *testing.T, members ...*member) (resume func()) {
	t.Helper()
	for _, m := range members {
		m.disk.(*hangingDisk).hang()
	}
	resume = sync.OnceFunc(func() {
		for _, m := range members {
			m.disk.(*hangingDisk).resume()
		}
	})
	t.Cleanup(resume)
	return resume
}

// requireNotApplied asserts for one second that no member applies the entry in the given term. Later terms are exempt,
// because a long stall can cause an election, and the new leader may apply the entry.
func requireNotApplied(t *testing.T, entry string, term uint64, members ...*member) {
	t.Helper()
	replicas := make(map[*listFSM]*Replica) // Copy the pointers, because the last poll may outlast the test.
	for _, m := range members {
		replicas[m.fsm] = m.replica
	}
	require.Never(t, func() bool {
		for fsm, r := range replicas {
			if slices.Contains(fsm.all(), entry) && r.Raft().CurrentTerm() == term {
				return true
			}
		}
		return false
	}, time.Second, 10*time.Millisecond)
}

// A leader neither applies nor acknowledges an entry before its own fsync, although Raft counts the entry as stored.
func TestLeaderAppliesAfterFsync(t *testing.T) {
	t.Parallel()
	members, l := newHangingGroup(t, 1)
	term := l.replica.Raft().CurrentTerm()
	resume := hang(t, l)
	applyFuture := l.replica.Raft().Apply([]byte("b"), 0)
	requireNotApplied(t, "b", term, l)
	resume()
	require.NoError(t, applyFuture.Error())
	requireEntries(t, members[0], "a", "b")
}

// Followers apply no entry before the leader's fsync, because the leader's copy counts toward the quorum.
func TestFollowersApplyAfterLeaderFsync(t *testing.T) {
	t.Parallel()
	members, l := newHangingGroup(t, 3)
	term := l.replica.Raft().CurrentTerm()
	resume := hang(t, l)
	l.replica.Raft().Apply([]byte("b"), 0)
	rest := without(members, l)
	require.Eventually(t, func() bool {
		return rest[0].replica.Raft().LastIndex() == l.replica.Raft().LastIndex() && l.replica.Raft().CommitIndex() == l.replica.Raft().LastIndex()
	}, waitFor, time.Millisecond, "the entry is replicated during the stall")
	requireNotApplied(t, "b", term, members...)
	resume()
	for _, m := range members {
		requireEntries(t, m, "a", "b")
	}
}

// A follower acknowledges an entry only after its fsync.
func TestFollowersAcknowledgeAfterFsync(t *testing.T) {
	t.Parallel()
	members, l := newHangingGroup(t, 3)
	resume := hang(t, without(members, l)...)
	rf := l.replica.Raft() // Copy the pointer, because the last poll may outlast the test.
	before := rf.CommitIndex()
	rf.Apply([]byte("b"), 0)
	require.Never(t, func() bool { return rf.CommitIndex() > before }, time.Second, 10*time.Millisecond)
	resume()
	for _, m := range members {
		requireEntries(t, m, "a", "b")
	}
}

// The status reports only durable entries, because other nodes use it to decide whether a corrupt replica can be
// discarded.
func TestStatusReportsDurableIndex(t *testing.T) {
	t.Parallel()
	_, l := newHangingGroup(t, 1)
	before := l.replica.Status().LastIndex
	resume := hang(t, l)
	applyFuture := l.replica.Raft().Apply([]byte("b"), 0)
	require.Eventually(t, func() bool { return l.replica.Raft().LastIndex() > before }, waitFor, time.Millisecond)
	require.Equal(t, before, l.replica.Status().LastIndex)
	resume()
	require.NoError(t, applyFuture.Error())
	require.Greater(t, l.replica.Status().LastIndex, before)
}
