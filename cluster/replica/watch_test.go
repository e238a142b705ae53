package replica

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/storage/raftlog"
)

// hangingDisk blocks every database commit while it is stalled.
type hangingDisk struct {
	raftlog.OSDisk

	mu   sync.Mutex
	hung chan struct{} // nil unless the disk is stalled
}

func (d *hangingDisk) hang() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.hung = make(chan struct{})
}

func (d *hangingDisk) resume() {
	d.mu.Lock()
	defer d.mu.Unlock()
	close(d.hung)
	d.hung = nil
}

func (d *hangingDisk) Commit(string) error {
	d.mu.Lock()
	hung := d.hung
	d.mu.Unlock()
	if hung != nil {
		<-hung
	}
	return nil
}

// A leader with a stalled disk is replaced, and redirects callers to the new leader. The other replicas commit the
// entry that the old leader could not write.
func TestHungLeaderIsReplaced(t *testing.T) {
	t.Parallel()
	members := newTCPGroup(1<<20).grow(t, 3, Bolt)
	apply(t, members, "a")
	hung := leader(t, members)
	disk := &hangingDisk{}
	_ = hung.replica.HandOver(t.Context()) // This saves the others an election timeout.
	hung.close()
	hung.disk = disk
	require.NoError(t, hung.start())
	requireEntries(t, hung, "a")
	require.Eventually(t, func() bool {
		l := leader(t, members) // This also waits until the leader's first entry is durable.
		if l != hung {
			_ = l.replica.TransferTo(t.Context(), hung.id)
		}
		return l == hung
	}, waitFor, 10*time.Millisecond)

	disk.hang()
	applyFuture := hung.replica.Raft().Apply([]byte("b"), 0)
	rest := without(members, hung)
	require.Eventually(t, func() bool {
		next := leader(t, rest) // The leader may change, because the stalled replica tries all voters.
		id, _ := hung.replica.Leader()
		return id == next.id && !hung.replica.IsLeader()
	}, waitFor, 10*time.Millisecond)
	apply(t, rest, "c")
	disk.resume()
	_ = applyFuture.Error() // The old leader may not have learned that the entry is committed.
	for _, m := range members {
		requireEntries(t, m, "a", "b", "c")
	}
}

// A deposed leader may first hear of its successor through a heartbeat. Entries that it accepts until it steps down
// must keep its own term, or they would be mistaken for the successor's.
func TestHeartbeatDoesNotAdvanceTerm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newStableGroup(1 << 20)
		members := g.grow(t, 1, WAL)
		apply(t, members, "a")
		m, next := members[0].replica, newMember(t, g, "n2/A", WAL)
		term := m.Raft().CurrentTerm()
		addr := members[0].tr.Addr().String()
		require.NoError(t, next.replica.transport.AppendEntries(raft.ServerID(m.ID()), transport.ServerAddress(m.ID(), addr), &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(next.id), Addr: []byte("n2")}, Term: term + 1,
		}, &raft.AppendEntriesResponse{}))
		_ = m.Raft().Apply([]byte("b"), 0).Error() // The result does not matter.
		last, err := m.Log(m.Raft().LastIndex())
		require.NoError(t, err)
		require.Equal(t, term, last.Term)
		id, _ := m.Leader()
		require.Equal(t, next.id, id)
	})
}

// An isolated leader writes more entries than the other replicas. After the partition heals, it still catches up from
// their snapshot and the entries that follow the snapshot.
func TestSnapshotReplacesLongerLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newStableGroup(100)
		g.heartbeat = 4 * time.Second // An isolated leader accepts entries for this long.
		g.network = newProxyNetwork(t, g)
		members := g.grow(t, 3, WAL)
		apply(t, members, "a")
		down := leader(t, members)
		rest := without(members, down)
		for _, m := range rest {
			requireEntries(t, m, "a")
		}
		g.network.isolate(down)
		from := down.replica.Raft().LastIndex()
		for range 60 {
			down.replica.Raft().Apply([]byte("never replicated"), 0)
		}
		require.Eventually(t, func() bool { return down.replica.Raft().LastIndex() == from+60 }, waitFor, time.Millisecond)
		want := []string{"a"}
		for i := range 20 {
			want = append(want, fmt.Sprintf("entry number %d", i))
		}
		apply(t, rest, want[1:]...)
		for _, m := range rest {
			requireEntries(t, m, want...)
			require.NoError(t, m.replica.Checkpoint())
		}
		g.network.heal(down)
		apply(t, rest, "z")
		want = append(want, "z")
		require.Eventually(t, func() bool {
			if down.reopenRequested.Swap(false) {
				down.close()
				require.NoError(t, down.start())
			}
			return fmt.Sprint(down.fsm.all()) == fmt.Sprint(want)
		}, waitFor, 10*time.Millisecond, "the replica did not catch up")
	})
}

// A non-voter cannot confirm a leader that is isolated from the other voters.
func TestConfirmLeaderIgnoresNonVoters(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newStableGroup(1 << 20)
		g.network = newProxyNetwork(t, g)
		members := g.grow(t, 3, WAL)
		fourth := newMember(t, g, "n4/A", WAL)
		changeMembership(t, members, addNonvoter, fourth.id, fourth.tr.Addr().String())
		apply(t, members, "a")
		requireEntries(t, fourth, "a")
		var l *member
		require.Eventually(t, func() bool {
			l = leader(t, members)
			return l.replica.ConfirmLeader(t.Context()) == nil
		}, waitFor, 10*time.Millisecond)
		for _, m := range without(members, l) {
			g.network.isolate(m)
		}
		advanceClock(time.Millisecond) // The last responses of the voters must be older than the call.
		require.Error(t, l.replica.ConfirmLeader(t.Context()))
	})
}

// An entry that is queued for a busy state machine does not count as applied. The test uses the real clock, because
// the virtual one stops while the state machine waits for a mutex.
func TestAppliedIndexExcludesQueuedEntries(t *testing.T) {
	t.Parallel()
	members := newStableGroup(1<<20).grow(t, 1, WAL)
	apply(t, members, "a")
	m := members[0]
	require.Eventually(t, func() bool { return m.replica.Raft().AppliedIndex() == m.replica.AppliedIndex() }, waitFor, time.Millisecond)
	before := m.replica.AppliedIndex()
	m.fsm.mu.Lock()
	var last raft.ApplyFuture
	for range 5 {
		last = m.replica.Raft().Apply([]byte("b"), 0)
	}
	require.Eventually(t, func() bool { return m.replica.Raft().AppliedIndex() == before+5 }, waitFor, time.Millisecond)
	require.Equal(t, before, m.replica.AppliedIndex())
	m.fsm.mu.Unlock()
	require.NoError(t, last.Error())
	require.Equal(t, before+5, m.replica.AppliedIndex())
}

func TestCheckpointWithoutNewEntries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		members := newStableGroup(1<<20).grow(t, 1, WAL)
		apply(t, members, "a")
		m := members[0]
		require.NoError(t, m.replica.Checkpoint())
		first := onlySnapshot(t, m.dir)
		require.NoError(t, m.replica.Checkpoint())
		require.Equal(t, first, onlySnapshot(t, m.dir))
	})
}

func TestUnfinishedSnapshotsAreRemoved(t *testing.T) {
	dir := t.TempDir()
	unfinishedDir := filepath.Join(dir, snapshotsDir, "1-2-3.tmp")
	require.NoError(t, os.MkdirAll(unfinishedDir, 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(unfinishedDir, stateName), make([]byte, 100), 0o600))
	_, err := openSnapshots(dir, hclog.NewNullLogger(), nil, nil)
	require.NoError(t, err)
	require.NoDirExists(t, unfinishedDir)
}
