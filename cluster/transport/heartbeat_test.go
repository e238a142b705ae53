package transport

import (
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// fakeMember is a Member with a fixed state, term and indexes.
type fakeMember struct {
	state raft.RaftState
	term  uint64
}

func (m *fakeMember) State() raft.RaftState { return m.state }
func (m *fakeMember) CurrentTerm() uint64   { return m.term }
func (m *fakeMember) LastIndex() uint64     { return 7 }
func (m *fakeMember) AppliedIndex() uint64  { return 0 }

// Raft's heartbeat handler receives only heartbeats that change neither term nor role.
func TestHeartbeatInterception(t *testing.T) {
	r := &addresses{}
	a, b := listen(t, r, "C"), listen(t, r, "C")
	follower, err := b.Raft(RaftConfig{Group: Shard(1), ReplicaID: "n2/B", Addr: b.Addr().String(), Log: syncedLog{}, HeardLeaderTimeout: time.Hour})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, follower.Close()) })
	handled := 0
	follower.SetHeartbeatHandler(func(rpc raft.RPC) {
		handled++
		rpc.Respond(&raft.AppendEntriesResponse{LastLog: 1}, nil)
	})
	leader := startResponder(t, a, Shard(1), "n1/A")
	sendHeartbeat := func(term uint64) (*raft.AppendEntriesResponse, error) {
		resp := &raft.AppendEntriesResponse{}
		return resp, leader.AppendEntries("n2/B", ServerAddress("n2/B", b.Addr().String()), &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ID: []byte("n1/A"), Addr: []byte("n1")}, Term: term,
		}, resp)
	}
	_, err = sendHeartbeat(5)
	require.Error(t, err, "Raft has not started")
	for _, tt := range []struct {
		state   raft.RaftState
		term    uint64
		handled int
	}{{raft.Follower, 5, 1}, {raft.Follower, 4, 0}, {raft.Candidate, 5, 0}, {raft.Leader, 4, 0}, {raft.Leader, 6, 1}} {
		handled = 0
		follower.Serve(&fakeMember{tt.state, tt.term})
		resp, err := sendHeartbeat(5)
		require.NoError(t, err)
		require.Equal(t, tt.handled, handled, "%s in term %d", tt.state, tt.term)
		if tt.handled == 0 {
			require.True(t, resp.Success, "the replica knows no later leader")
			require.EqualValues(t, 7, resp.LastLog)
			require.Zero(t, leader.GrantedAt("n2/B", 5), "the replica may still vote for another")
		}
		id, newer := follower.NewerLeader()
		require.Equal(t, tt.term < 5, newer, "%s in term %d", tt.state, tt.term)
		if newer {
			require.EqualValues(t, "n1/A", id)
		}
		heard, ok := follower.HeardLeader()
		require.Equal(t, tt.term <= 5, ok, "%s in term %d", tt.state, tt.term)
		if ok {
			require.Equal(t, []any{raft.ServerID("n1/A"), uint64(5)}, []any{heard.ID, heard.Term})
		}
	}

	follower.Serve(&fakeMember{raft.Follower, 3})
	for _, term := range []uint64{5, 3} {
		_, err = sendHeartbeat(term)
		require.NoError(t, err)
		heard, _ := follower.HeardLeader()
		require.EqualValues(t, 5, heard.Term, "a deposed leader must not hide its successor")
	}
}

// A follower aborts a stalled snapshot transfer within seconds, because the transfer blocks Raft's main loop.
func TestStalledSnapshotIsAborted(t *testing.T) {
	r := &addresses{}
	a, b := listen(t, r, "C"), listen(t, r, "C")
	follower, err := b.Raft(RaftConfig{Group: Shard(1), ReplicaID: "n2/B", Addr: b.Addr().String(), Log: syncedLog{}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, follower.Close()) })
	follower.Serve(&fakeMember{})
	leader := startResponder(t, a, Shard(1), "n1/A")
	dataReader, dataWriter := io.Pipe()
	sent := make(chan error, 1)
	go func() {
		sent <- leader.InstallSnapshot("n2/B", ServerAddress("n2/B", b.Addr().String()), &raft.InstallSnapshotRequest{Size: 8 << 20},
			&raft.InstallSnapshotResponse{}, dataReader)
	}()
	go func() { _, _ = dataWriter.Write(make([]byte, 4<<20)) }()
	probe := <-follower.Consumer()
	require.IsType(t, &raft.AppendEntriesRequest{}, probe.Command, "the transport first checks whether the log covers the snapshot")
	probe.Respond(&raft.AppendEntriesResponse{}, nil)
	rpc := <-follower.Consumer()
	copied := make(chan error, 1)
	go func() {
		n, err := io.Copy(io.Discard, rpc.Reader)
		if err == nil && n < 8<<20 {
			err = io.ErrUnexpectedEOF
		}
		copied <- err
	}()
	select {
	case err := <-copied:
		require.Error(t, err)
	case <-time.After(time.Minute):
		t.Error("the stalled transfer blocks the follower")
	}
	require.NoError(t, dataWriter.Close())
	rpc.Respond(&raft.InstallSnapshotResponse{}, nil)
	t.Log("the leader's result:", <-sent)
}

// Entries beyond the size limit of one request are sent immediately, in consecutive requests.
func TestPipelineSplitsLargeAppend(t *testing.T) {
	r := &addresses{}
	a, b := listen(t, r, "C"), listen(t, r, "C")
	leader := startResponder(t, a, Shard(1), "n1/A")
	startResponder(t, b, Shard(1), "n2/B")
	p, err := leader.AppendEntriesPipeline("n2/B", ServerAddress("n2/B", b.Addr().String()))
	require.NoError(t, err)
	args := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 10, PrevLogTerm: 2}
	for i := range uint64(3) {
		args.Entries = append(args.Entries, &raft.Log{Index: 11 + i, Term: 3, Data: make([]byte, maxAppendBytes-1)})
	}
	_, err = p.AppendEntries(args, new(raft.AppendEntriesResponse))
	require.NoError(t, err)
	require.Len(t, args.Entries, 3, "Raft must see all entries as sent")
	for i := range uint64(3) {
		select {
		case f := <-p.Consumer():
			require.NoError(t, f.Error())
			require.Len(t, f.Request().Entries, 1)
			require.Equal(t, 10+i, f.Request().PrevLogEntry)
		case <-time.After(time.Minute):
			t.Fatalf("entry %d was not sent", 11+i)
		}
	}
	require.NoError(t, p.Close())
}
