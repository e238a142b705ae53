package transport

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestConnectionIsReusedWithinTerm(t *testing.T) {
	r := &addresses{}
	a, b := listen(t, r, "C"), listen(t, r, "C")
	leader, addr := startResponder(t, a, Shard(1), "n1/A"), ServerAddress("n2/B", b.Addr().String())
	follower := startResponder(t, b, Shard(1), "n2/B")
	send := func(term uint64) *appendConn {
		require.NoError(t, leader.AppendEntries("n2/B", addr, &raft.AppendEntriesRequest{Term: term, PrevLogEntry: 1}, new(raft.AppendEntriesResponse)))
		return leader.idle["n2/B"]
	}
	first := send(1)
	require.Same(t, first, send(1))
	require.NoError(t, follower.Close())
	startResponder(t, b, Shard(1), "n2/B")
	require.NotSame(t, first, send(2))
}
