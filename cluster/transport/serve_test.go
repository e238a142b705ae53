package transport

import (
	"net"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// stalledLog is a log whose fsync completes when synced is closed.
type stalledLog struct {
	syncedLog
	synced chan struct{}
}

func (l stalledLog) AwaitSync(ended <-chan struct{}, _ uint64) error {
	select {
	case <-l.synced:
		return nil
	case <-ended:
		return net.ErrClosed
	}
}

// A leader of release cf2cc1a4 has up to 64 requests in flight, and joins up to 15 deferred entries with the next request.
// All of them must be able to share one fsync.
func TestFollowerAcceptsTheFullWindowOfAnOlderLeader(t *testing.T) {
	const requests, entries = 64, 16
	r := &addresses{}
	a, b := listen(t, r, "C"), listen(t, r, "C")
	log := stalledLog{synced: make(chan struct{})}
	follower, err := b.Raft(RaftConfig{Group: Shard(1), ReplicaID: "n2/B", Addr: b.Addr().String(), Log: log})
	require.NoError(t, err)
	defer func() { require.NoError(t, follower.Close()) }()
	follower.Serve(&fakeMember{})
	conn, err := startResponder(t, a, Shard(1), "n1/A").takeConn("n2/B", ServerAddress("n2/B", b.Addr().String()), 0)
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()

	joined := appendOf(slices.Repeat([]int{40}, entries)...)
	for i := range uint64(requests) {
		require.NoError(t, conn.writeRequest(joined))
		select {
		case rpc := <-follower.Consumer():
			require.Equal(t, joined, rpc.Command)
			rpc.Respond(&raft.AppendEntriesResponse{Success: true, LastLog: i}, nil)
		case <-time.After(time.Minute):
			t.Fatalf("request %d waits for the fsync of an earlier one", i)
		}
	}
	close(log.synced)
	for i := range uint64(requests) {
		var resp raft.AppendEntriesResponse
		require.NoError(t, conn.readResponse(&resp, time.Now().Add(time.Minute)))
		require.Equal(t, raft.AppendEntriesResponse{Success: true, LastLog: i}, resp)
	}
}
