package replica

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/cluster/transport"
)

// follower is a replica that receives hand-crafted requests from the test.
type follower struct {
	*member
	leader *member
}

func newFollower(t *testing.T) follower {
	t.Helper()
	g := newStableGroup(0)
	return follower{newMember(t, g, "n2/A", WAL), newMember(t, g, "n1/A", WAL)}
}

func (f follower) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(f.leader.id), Addr: []byte("n1")}
}

func (f follower) server() (raft.ServerID, raft.ServerAddress) {
	return raft.ServerID(f.id), transport.ServerAddress(f.id, f.tr.Addr().String())
}

// entries returns log entries whose data names their index and term.
func entries(term uint64, indexes ...uint64) []*raft.Log {
	var logs []*raft.Log
	for _, i := range indexes {
		logs = append(logs, &raft.Log{Index: i, Term: term, Type: raft.LogCommand, Data: fmt.Appendf(nil, "%d of term %d", i, term)})
	}
	return logs
}

// appendEntries sends the follower the entries after prev, and reports whether it accepts them.
func (f follower) appendEntries(term, prev, prevTerm, commit uint64, logs ...*raft.Log) bool {
	id, addr := f.server()
	var resp raft.AppendEntriesResponse
	require.NoError(f.t, f.leader.replica.transport.AppendEntries(id, addr, &raft.AppendEntriesRequest{
		RPCHeader: f.header(), Term: term, PrevLogEntry: prev, PrevLogTerm: prevTerm, Entries: logs, LeaderCommitIndex: commit,
	}, &resp))
	return resp.Success
}

// After a lost response, the leader resends entries that the follower has already acknowledged and truncated.
func TestResentEntriesAreAcceptedAfterTruncation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFollower(t)
		require.True(t, f.appendEntries(1, 0, 0, 4, entries(1, 1, 2, 3, 4)...))
		requireEntries(t, f.member, "1 of term 1", "2 of term 1", "3 of term 1", "4 of term 1")
		require.NoError(t, f.replica.Checkpoint())
		require.Zero(t, f.replica.FirstIndex())
		for prev := range uint64(5) {
			require.True(t, f.appendEntries(1, prev, min(prev, 1), 4, entries(1, 1, 2, 3, 4)[prev:]...), "after index %d", prev)
		}
		require.True(t, f.appendEntries(1, 2, 1, 5, entries(1, 3, 4, 5)...))
		require.Equal(t, uint64(5), f.replica.FirstIndex())
		require.True(t, f.appendEntries(2, 4, 1, 6, entries(2, 5, 6)...), "the previous entry is truncated")
		requireEntries(t, f.member, "1 of term 1", "2 of term 1", "3 of term 1", "4 of term 1", "5 of term 1", "6 of term 2")
	})
}

// A follower keeps entries that it has acknowledged, even if its leader sends an older snapshot.
func TestOldSnapshotDoesNotTruncateLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFollower(t)
		require.True(t, f.appendEntries(1, 0, 0, 3, entries(1, 1, 2, 3, 4, 5)...))
		requireEntries(t, f.member, "1 of term 1", "2 of term 1", "3 of term 1")
		id, addr := f.server()
		state := []byte("an outdated state")
		var resp raft.InstallSnapshotResponse
		require.NoError(t, f.leader.replica.transport.InstallSnapshot(id, addr, &raft.InstallSnapshotRequest{
			RPCHeader: f.header(), SnapshotVersion: raft.SnapshotVersionMax, Term: 2, LastLogIndex: 2, LastLogTerm: 1, Size: int64(len(state)),
			Configuration: raft.EncodeConfiguration(raft.Configuration{}),
		}, &resp, bytes.NewReader(state)))
		require.True(t, resp.Success)
		require.Equal(t, uint64(2), resp.Term)
		require.True(t, f.appendEntries(2, 5, 1, 6, entries(2, 6)...))
		requireEntries(t, f.member, "1 of term 1", "2 of term 1", "3 of term 1", "4 of term 1", "5 of term 1", "6 of term 2")
	})
}

// A follower does not apply an earlier leader's entries just because the commit index has reached them.
func TestStaleEntriesAreNotCommitted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFollower(t)
		require.True(t, f.appendEntries(1, 0, 0, 0, entries(1, 1, 2, 3)...))
		require.True(t, f.appendEntries(2, 1, 1, 3))
		requireEntries(t, f.member, "1 of term 1")
		require.True(t, f.appendEntries(2, 1, 1, 3, entries(2, 2, 3)...))
		requireEntries(t, f.member, "1 of term 1", "2 of term 2", "3 of term 2")
		require.Equal(t, uint64(3), f.replica.Raft().AppliedIndex())
	})
}
