package transport

import (
	"context"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// addresses is a Resolver backed by a map.
type addresses struct {
	mu     sync.Mutex
	byNode map[string]string
}

func (a *addresses) RaftAddr(nodeID string) (string, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	addr, ok := a.byNode[nodeID]
	return addr, ok
}

func (a *addresses) set(nodeID, addr string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byNode == nil {
		a.byNode = make(map[string]string)
	}
	a.byNode[nodeID] = addr
}

// listen starts a node's transport and stops it when the test ends.
func listen(t *testing.T, r *addresses, clusterID string) *Transport {
	t.Helper()
	tr, err := Listen(t.Context(), Config{Addr: "127.0.0.1:0", Resolver: r})
	require.NoError(t, err)
	tr.SetClusterID(clusterID)
	done := make(chan error, 1)
	go func() { done <- tr.Run(context.WithoutCancel(t.Context())) }()
	t.Cleanup(func() {
		require.NoError(t, tr.Close())
		require.NoError(t, <-done)
	})
	return tr
}

// syncedLog is a log whose entries are all durable.
type syncedLog struct{}

func (syncedLog) OnDisk(index uint64) uint64              { return index }
func (syncedLog) AwaitSync(<-chan struct{}, uint64) error { return nil }
func (syncedLog) GetLog(uint64, *raft.Log) error          { return raft.ErrLogNotFound }

// partlySyncedLog is a log whose first five entries are durable.
type partlySyncedLog struct{ syncedLog }

func (partlySyncedLog) OnDisk(index uint64) uint64 { return min(index, 5) }

// A leader advertises no commit index beyond its last durable entry, even outside a pipeline.
func TestCommitIndexWaitsForLeaderFsync(t *testing.T) {
	r := &addresses{}
	a, b := listen(t, r, "C"), listen(t, r, "C")
	leader := startResponder(t, a, Shard(1), "n1/A")
	leader.cfg.Log = partlySyncedLog{}
	startResponder(t, b, Shard(1), "n2/B")
	args := &raft.AppendEntriesRequest{LeaderCommitIndex: 9}
	require.NoError(t, leader.AppendEntries("n2/B", ServerAddress("n2/B", b.Addr().String()), args, new(raft.AppendEntriesResponse)))
	require.EqualValues(t, 5, args.LeaderCommitIndex)
}

// failedLog is a log whose disk failed after entry 5.
type failedLog struct{ partlySyncedLog }

func (failedLog) AwaitSync(_ <-chan struct{}, index uint64) error {
	if index > 5 {
		return io.ErrShortWrite
	}
	return nil
}

// dispatchedMember is a replica that has queued nine entries for its state machine, which is waiting for the disk.
type dispatchedMember struct{ fakeMember }

func (*dispatchedMember) AppliedIndex() uint64 { return 9 }

// A follower reports only durable entries, even if Raft already has later ones.
func TestResponsesReportDurableIndex(t *testing.T) {
	r := &addresses{}
	a, b := listen(t, r, "C"), listen(t, r, "C")
	leader, follower := startResponder(t, a, Shard(1), "n1/A"), startResponder(t, b, Shard(1), "n2/B")
	follower.cfg.Log = failedLog{}
	follower.Serve(&dispatchedMember{})
	var resp raft.AppendEntriesResponse
	send := func(index uint64) error {
		args := &raft.AppendEntriesRequest{PrevLogEntry: index - 1, Entries: []*raft.Log{{Index: index}}}
		return leader.AppendEntries("n2/B", ServerAddress("n2/B", b.Addr().String()), args, &resp)
	}
	require.NoError(t, send(5))
	require.EqualValues(t, 5, resp.LastLog)
	require.Error(t, send(6))
}

// startResponder starts a replica that accepts every request. Its AppendEntries responses encode its group in LastLog.
func startResponder(t *testing.T, tr *Transport, g Group, replicaID string) *RaftTransport {
	t.Helper()
	r, err := tr.Raft(RaftConfig{Group: g, ReplicaID: replicaID, Addr: tr.Addr().String(), Log: syncedLog{}})
	require.NoError(t, err)
	r.Serve(&fakeMember{})
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-stop:
				return
			case rpc := <-r.Consumer():
				switch req := rpc.Command.(type) {
				case *raft.AppendEntriesRequest:
					rpc.Respond(&raft.AppendEntriesResponse{Success: true, LastLog: uint64(len(req.Entries)) + 1000*uint64(g.number)}, nil)
				case *raft.InstallSnapshotRequest:
					n, err := io.Copy(io.Discard, rpc.Reader)
					rpc.Respond(&raft.InstallSnapshotResponse{Success: n == req.Size}, err)
				case *raft.TimeoutNowRequest:
					rpc.Respond(&raft.TimeoutNowResponse{}, nil)
				default:
					rpc.Respond(&raft.RequestVoteResponse{Granted: true}, nil)
				}
			}
		}
	}()
	t.Cleanup(func() {
		require.NoError(t, r.Close())
		close(stop)
		<-done
	})
	return r
}

func appendTo(r *RaftTransport, replicaID string, addr net.Addr) (uint64, error) {
	var resp raft.AppendEntriesResponse
	err := r.AppendEntries(raft.ServerID(replicaID), ServerAddress(replicaID, addr.String()), &raft.AppendEntriesRequest{}, &resp)
	return resp.LastLog, err
}

func TestLostConnectionIsReported(t *testing.T) {
	r := &addresses{}
	a, b := listen(t, r, "C"), listen(t, r, "C")
	lost := make(chan struct{}, 10)
	follower, err := b.Raft(RaftConfig{Group: Shard(1), ReplicaID: "n2/B", Addr: b.Addr().String(), Log: syncedLog{}, OnDisconnect: func() { lost <- struct{}{} }})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, follower.Close()) })
	follower.Serve(&fakeMember{})
	go func() {
		rpc := <-follower.Consumer()
		rpc.Respond(&raft.AppendEntriesResponse{}, nil)
	}()
	leader := startResponder(t, a, Shard(1), "n1/A")
	require.True(t, leader.CanReach("n2/B", ServerAddress("n2/B", b.Addr().String()), time.Minute))
	require.False(t, leader.CanReach("n2/C", ServerAddress("n2/C", b.Addr().String()), time.Second), "another replica")
	_, err = appendTo(leader, "n2/B", b.Addr())
	require.NoError(t, err)
	require.Empty(t, lost, "closing an unused connection is not reported")
	require.NoError(t, leader.Close())
	<-lost
	require.NoError(t, follower.Close())
	require.Zero(t, testutil.ToFloat64(b.corruptRequests), "a lost connection is not a corrupt request")
}

func TestGroupsShareListener(t *testing.T) {
	r := &addresses{}
	a, b := listen(t, r, "C"), listen(t, r, "C")
	from := map[Group]*RaftTransport{}
	for _, g := range []Group{Shard(1), Shard(2)} {
		from[g] = startResponder(t, a, g, "n1/A")
		startResponder(t, b, g, "n2/B")
	}
	for g, rt := range from {
		lastLog, err := appendTo(rt, "n2/B", b.Addr())
		require.NoError(t, err)
		require.Equal(t, 1000*uint64(g.number), lastLog)
	}

	rt := from[Shard(1)]
	id, addr := raft.ServerID("n2/B"), ServerAddress("n2/B", b.Addr().String())
	var vote raft.RequestVoteResponse
	require.NoError(t, rt.RequestVote(id, addr, &raft.RequestVoteRequest{}, &vote))
	require.True(t, vote.Granted)
	require.NoError(t, rt.TimeoutNow(id, addr, &raft.TimeoutNowRequest{}, &raft.TimeoutNowResponse{}))
	var installed raft.InstallSnapshotResponse
	snapshot := make([]byte, 1<<20)
	require.NoError(t, rt.InstallSnapshot(id, addr, &raft.InstallSnapshotRequest{Size: int64(len(snapshot))}, &installed, &zeroReader{n: len(snapshot)}))
	require.True(t, installed.Success)

	p, err := rt.AppendEntriesPipeline(id, addr)
	require.NoError(t, err)
	_, err = p.AppendEntries(&raft.AppendEntriesRequest{Entries: []*raft.Log{{Index: 1}}}, new(raft.AppendEntriesResponse))
	require.NoError(t, err)
	future := <-p.Consumer()
	require.NoError(t, future.Error())
	require.Equal(t, uint64(1001), future.Response().LastLog)
	require.NoError(t, p.Close())
}

type zeroReader struct{ n int }

func (z *zeroReader) Read(p []byte) (int, error) {
	if z.n == 0 {
		return 0, io.EOF
	}
	n := min(len(p), z.n)
	clear(p[:n])
	z.n -= n
	return n, nil
}

func TestConnectionsAreRejected(t *testing.T) {
	r := &addresses{}
	local, remote := listen(t, r, "C"), listen(t, r, "C")
	foreign, fresh := listen(t, r, "D"), listen(t, r, "")
	startResponder(t, remote, Shard(1), "n2/B")

	for name, tt := range map[string]struct {
		from *Transport
		p    preface
		want error
	}{
		"running replica":           {local, preface{kind: kindRaft, group: Shard(1), replicaID: "n2/B"}, nil},
		"previous replica":          {local, preface{kind: kindRaft, group: Shard(1), replicaID: "n2/A"}, ErrNoReplica},
		"unknown group":             {local, preface{kind: kindRaft, group: Shard(2), replicaID: "n2/B"}, ErrNoReplica},
		"Raft from another cluster": {foreign, preface{kind: kindRaft, group: Shard(1), replicaID: "n2/B"}, ErrWrongCluster},
		"Raft from a fresh node":    {fresh, preface{kind: kindRaft, group: Shard(1), replicaID: "n2/B"}, ErrWrongCluster},
		"gRPC from another cluster": {foreign, preface{kind: kindRPC, group: Metadata}, ErrWrongCluster},
		"gRPC from a fresh node":    {fresh, preface{kind: kindRPC, group: Metadata}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			conn, err := tt.from.dial(t.Context(), remote.Addr().String(), tt.p)
			require.ErrorIs(t, err, tt.want)
			if conn != nil {
				require.NoError(t, conn.Close())
			}
		})
	}
}

// A message for a wiped replica never reaches its replacement.
func TestWipedReplica(t *testing.T) {
	r := &addresses{}
	local, remote := listen(t, r, "C"), listen(t, r, "C")
	leader := startResponder(t, local, Shard(1), "n1/A")
	startResponder(t, remote, Shard(1), "n2/NEW")
	_, err := appendTo(leader, "n2/OLD", remote.Addr())
	require.ErrorIs(t, err, ErrNoReplica)
	_, err = appendTo(leader, "n2/NEW", remote.Addr())
	require.NoError(t, err)
}

// A node is dialed at its current address, not at the address in the Raft configuration.
func TestDialUsesCurrentAddress(t *testing.T) {
	r := &addresses{}
	local, old := listen(t, r, "C"), listen(t, r, "C")
	leader := startResponder(t, local, Shard(1), "n1/A")
	_, err := appendTo(leader, "n2/B", old.Addr())
	require.ErrorIs(t, err, ErrNoReplica, "the address in the configuration is the fallback")
	moved := listen(t, r, "C")
	startResponder(t, moved, Shard(1), "n2/B")
	r.set("n2", moved.Addr().String())
	_, err = appendTo(leader, "n2/B", old.Addr())
	require.NoError(t, err)
}

func TestReopenReplica(t *testing.T) {
	r := &addresses{}
	local, remote := listen(t, r, "C"), listen(t, r, "C")
	leader := startResponder(t, local, Shard(1), "n1/A")
	first, err := remote.Raft(RaftConfig{Group: Shard(1), ReplicaID: "n2/B", Addr: remote.Addr().String(), Log: syncedLog{}})
	require.NoError(t, err)
	_, err = remote.Raft(RaftConfig{Group: Shard(1), ReplicaID: "n2/C", Addr: remote.Addr().String(), Log: syncedLog{}})
	require.ErrorContains(t, err, "n2/B of shard-1 is still running")
	require.NoError(t, first.Close())
	startResponder(t, remote, Shard(1), "n2/C")
	_, err = appendTo(leader, "n2/C", remote.Addr())
	require.NoError(t, err)
}

// A connection with an incomplete or invalid preface is closed.
func TestInvalidPrefaceClosesConnection(t *testing.T) {
	remote := listen(t, &addresses{}, "C")
	for name, b := range map[string]string{"nonsense": "GET / HTTP/1.1\r\n\r\n", "half": "SHN\x01"} {
		t.Run(name, func(t *testing.T) {
			var d net.Dialer
			conn, err := d.DialContext(t.Context(), "tcp", remote.Addr().String())
			require.NoError(t, err)
			_, err = conn.Write([]byte(b))
			require.NoError(t, err)
			require.NoError(t, conn.SetReadDeadline(time.Now().Add(3*prefaceTimeout)))
			_, err = conn.Read(make([]byte, 1))
			require.Error(t, err)
			require.NotErrorIs(t, err, os.ErrDeadlineExceeded, "the connection was not closed")
			require.NoError(t, conn.Close())
		})
	}
}

func TestCloseAbortsHandshakes(t *testing.T) {
	remote := listen(t, &addresses{}, "C")
	var d net.Dialer
	conn, err := d.DialContext(t.Context(), "tcp", remote.Addr().String())
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		remote.mu.Lock()
		defer remote.mu.Unlock()
		return len(remote.handshaking) == 1
	}, time.Minute, time.Millisecond)
	require.NoError(t, remote.Close())
	_, err = conn.Read(make([]byte, 1))
	require.Error(t, err)
	require.NoError(t, conn.Close())
	_, err = remote.Raft(RaftConfig{Group: Shard(1), ReplicaID: "n1/A", Addr: "addr", Log: syncedLog{}})
	require.ErrorIs(t, err, net.ErrClosed)
}

func TestAppendIsBounded(t *testing.T) {
	entries := func(sizes ...int) []*raft.Log {
		var logs []*raft.Log
		for _, n := range sizes {
			logs = append(logs, &raft.Log{Data: make([]byte, n)})
		}
		return logs
	}
	for _, tt := range []struct {
		sizes []int
		want  int
	}{
		{nil, 0},
		{[]int{1, 2, 3}, 3},
		{[]int{2 * maxAppendBytes}, 1},
		{[]int{2 * maxAppendBytes, 1}, 1},
		{[]int{maxAppendBytes - 1, 1, 1}, 2},
	} {
		first, rest := splitEntries(entries(tt.sizes...), maxAppendBytes)
		require.Len(t, first, tt.want, "%v", tt.sizes)
		require.Len(t, rest, len(tt.sizes)-tt.want, "%v", tt.sizes)
	}
}

// Raft may write a term while it handles a heartbeat, so Close must wait for the heartbeat handler before the log is
// closed.
func TestCloseWaitsForHeartbeat(t *testing.T) {
	r := &addresses{}
	a, b := listen(t, r, "C"), listen(t, r, "C")
	follower, err := b.Raft(RaftConfig{Group: Shard(1), ReplicaID: "n2/B", Addr: b.Addr().String(), Log: syncedLog{}})
	require.NoError(t, err)
	follower.Serve(&fakeMember{term: 1})
	handling, handled := make(chan struct{}), make(chan struct{})
	follower.SetHeartbeatHandler(func(rpc raft.RPC) {
		handling <- struct{}{}
		<-handled
		rpc.Respond(&raft.AppendEntriesResponse{}, nil)
	})
	leader := startResponder(t, a, Shard(1), "n1/A")
	sent := make(chan error, 1)
	go func() {
		sent <- leader.AppendEntries("n2/B", ServerAddress("n2/B", b.Addr().String()), &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{Addr: []byte("n1")}, Term: 1,
		}, &raft.AppendEntriesResponse{})
	}()
	<-handling
	closed := make(chan error, 1)
	go func() { closed <- follower.Close() }()
	require.Error(t, <-sent, "Close must close the heartbeat's connection")
	select {
	case err := <-closed:
		t.Fatal("Close did not wait", err)
	case <-time.After(100 * time.Millisecond):
	}
	close(handled)
	require.NoError(t, <-closed)
	require.NoError(t, follower.Close())
}
