package replica

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
)

func without(members []*member, removed *member) []*member {
	return slices.DeleteFunc(slices.Clone(members), func(m *member) bool { return m == removed })
}

// An isolated replica does not raise its term. A higher term would depose the leader when the partition heals.
func TestIsolatedReplicaKeepsTerm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newStableGroup(100)
		g.heartbeat = time.Second
		g.network = newProxyNetwork(t, g)
		members := g.grow(t, 3, WAL)
		apply(t, members, "a")
		l := leader(t, members)
		isolated := without(members, l)[0]
		requireEntries(t, isolated, "a")
		rf := isolated.replica.Raft() // Copy the pointer, because the last poll may outlast the test.
		term := rf.CurrentTerm()
		l.group.network.isolate(isolated)
		require.Eventually(t, func() bool { return rf.State() == raft.Candidate }, waitFor, 10*time.Millisecond)
		require.Never(t, func() bool { return rf.CurrentTerm() != term }, 4*time.Second, 10*time.Millisecond)
		apply(t, members, "b")
		l.group.network.heal(isolated)
		requireEntries(t, isolated, "a", "b")
	})
}

// An isolated leader cannot remove a member or undo acknowledged entries. A change that is based on an old
// configuration is rejected, and a removed replica does not count toward the quorum.
func TestRemoveMemberDuringPartition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const remove = nodev1.MembershipChange_MEMBERSHIP_CHANGE_REMOVE
		g := newStableGroup(100)
		g.network = newProxyNetwork(t, g)
		members := g.grow(t, 3, WAL)
		apply(t, members, "a")
		old := leader(t, members)
		conf := old.replica.Status().ConfigurationIndex
		others := without(members, old)
		old.group.network.isolate(old)
		_, err := old.replica.ChangeMembership(t.Context(), remove, others[0].id, "", conf)
		require.Error(t, err, "no quorum has agreed")
		require.Len(t, old.replica.Status().Servers, 3, "the status omits the uncommitted configuration")
		require.Equal(t, conf, old.replica.Status().ConfigurationIndex)
		apply(t, others, "b")
		old.group.network.heal(old)
		for _, m := range members {
			requireEntries(t, m, "a", "b")
		}
		l := leader(t, members)
		require.Len(t, l.replica.Status().Servers, 3)

		removed, other := without(members, l)[0], without(members, l)[1]
		before := l.replica.Status().ConfigurationIndex
		_, err = l.replica.ChangeMembership(t.Context(), remove, removed.id, "", before)
		require.NoError(t, err)
		_, err = l.replica.ChangeMembership(t.Context(), remove, other.id, "", before)
		require.ErrorIs(t, err, ErrStale, "the change is based on the previous configuration")
		other.close()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		require.Error(t, l.replica.Await(ctx, func(rf *raft.Raft) raft.Future { return rf.Apply([]byte("c"), time.Second) }),
			"one of two voters is not a quorum, and the removed replica does not count")
	})
}

// A follower that was down catches up from the log if the missed entries are within RetainBytes.
func TestFollowerCatchesUpFromRetainedLog(t *testing.T) {
	t.Parallel()
	for retained, wantRestores := range map[int64]int{10_000: 0, 100: 1} {
		t.Run(fmt.Sprintf("%d bytes", retained), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				members := newStableGroup(retained).grow(t, 3, WAL)
				apply(t, members, "a")
				down := without(members, leader(t, members))[0]
				down.close()
				want := []string{"a"}
				rest := without(members, down)
				for i := range 30 {
					want = append(want, fmt.Sprintf("entry number %d", i))
					apply(t, rest, want[len(want)-1])
				}
				for _, m := range rest {
					requireEntries(t, m, want...)
					require.NoError(t, m.replica.Checkpoint())
				}
				require.NoError(t, down.start())
				requireEntries(t, down, want...)
				down.fsm.mu.Lock()
				defer down.fsm.mu.Unlock()
				require.Equal(t, wantRestores, down.fsm.restores)
			})
		})
	}
}

// After a crash at any point of taking or installing a snapshot, the replica can be reopened repeatedly and loses no
// entries.
func TestCrashDuringSnapshot(t *testing.T) {
	t.Parallel()
	for name, crash := range map[string]func(t *testing.T, dir, early, late string){
		"while the snapshot was written": func(t *testing.T, dir, _, late string) {
			t.Helper()
			snapshot := onlySnapshot(t, dir)
			require.NoError(t, os.Rename(snapshot, snapshot+".tmp"))
			require.NoError(t, os.Truncate(filepath.Join(snapshot+".tmp", "state.bin"), 10))
			replaceLog(t, dir, late)
		},
		"before the checksum was written": func(t *testing.T, dir, _, _ string) {
			t.Helper()
			require.NoError(t, os.Remove(filepath.Join(onlySnapshot(t, dir), sumName)))
		},
		"before the log was truncated": func(t *testing.T, dir, _, late string) {
			t.Helper()
			replaceLog(t, dir, late)
		},
		"before the replaced log was deleted": func(t *testing.T, dir, early, _ string) {
			t.Helper()
			replaceLog(t, dir, early)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				members := newGroup(t, 1, WAL)
				m := members[0]
				var want []string
				for i := range 20 {
					want = append(want, fmt.Sprintf("entry number %d", i))
				}
				early, late := filepath.Join(filepath.Dir(m.dir), "early"), filepath.Join(filepath.Dir(m.dir), "late")
				apply(t, members, want[:10]...)
				require.NoError(t, os.CopyFS(early, os.DirFS(m.dir))) // No writes are in flight.
				apply(t, members, want[10:]...)
				require.NoError(t, os.CopyFS(late, os.DirFS(m.dir)))
				require.NoError(t, m.replica.Checkpoint())
				m.close()
				crash(t, m.dir, early, late)
				for i := range 3 {
					require.NoError(t, m.start())
					want = append(want, fmt.Sprint("more ", i))
					apply(t, members, want[len(want)-1])
					requireEntries(t, m, want...)
					m.close()
				}
			})
		})
	}
}

// Acknowledged entries survive, in order, while members are added, removed and restarted one at a time.
func TestEntriesSurviveMembershipChanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const remove = nodev1.MembershipChange_MEMBERSHIP_CHANGE_REMOVE
		members := newStableGroup(100).grow(t, 3, WAL)
		var acked []string
		write := func() {
			for range 5 {
				acked = append(acked, fmt.Sprintf("entry number %d", len(acked)))
				apply(t, members, acked[len(acked)-1])
			}
		}
		for i := range 4 {
			write()
			fresh := newMember(t, members[0].group, fmt.Sprintf("n%d/A", 4+i), WAL)
			changeMembership(t, members, addNonvoter, fresh.id, fresh.tr.Addr().String())
			write() // Writes do not wait for the new member.
			removed := members[i%len(members)]
			members = append(members, fresh)
			l := leader(t, members)
			require.Eventually(t, func() bool { return fresh.replica.Raft().AppliedIndex() >= l.replica.Raft().CommitIndex() }, waitFor, 10*time.Millisecond)
			changeMembership(t, members, promote, fresh.id, fresh.tr.Addr().String())
			if i%2 == 0 { // The member stops before it is removed.
				removed.close()
			}
			changeMembership(t, members, remove, removed.id, "")
			removed.close()
			members = without(members, removed)
			restarted := members[0]
			restarted.close()
			write()
			require.NoError(t, restarted.start())
		}
		for _, m := range members {
			requireEntries(t, m, acked...)
		}
	})
}

// onlySnapshot returns the directory of a replica's only snapshot.
func onlySnapshot(t *testing.T, dir string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dir, snapshotsDir, "*"))
	require.NoError(t, err)
	require.Len(t, found, 1)
	return found[0]
}

// replaceLog replaces a replica's files with an earlier copy, but keeps its snapshots.
func replaceLog(t *testing.T, dir, from string) {
	t.Helper()
	require.NoError(t, os.RemoveAll(filepath.Join(from, snapshotsDir)))
	require.NoError(t, os.Rename(filepath.Join(dir, snapshotsDir), filepath.Join(from, snapshotsDir)))
	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, os.Rename(from, dir))
}
