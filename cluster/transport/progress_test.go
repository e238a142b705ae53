package transport

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestProgress(t *testing.T) {
	var p progress
	start := time.Unix(1000, 0)
	for _, step := range []struct {
		why                string
		second             int
		committed, lastLog uint64
		caughtUp           int
	}{
		{"the follower has all entries", 1, 10, 10, 1},
		{"the group is idle", 2, 10, 10, 2},
		{"under load, the follower has what was committed at the previous heartbeat", 3, 20, 15, 2},
		{"the follower stays one heartbeat behind", 4, 30, 25, 3},
		{"the follower's disk stalls", 5, 40, 25, 3},
		{"a late response is ignored", 2, 10, 10, 3},
		{"the follower is slower than the writes", 9, 80, 31, 4},
		{"the follower catches up", 10, 90, 90, 10},
	} {
		p.observe(start.Add(time.Duration(step.second)*time.Second), step.committed, step.lastLog)
		require.Equal(t, start.Add(time.Duration(step.caughtUp)*time.Second), p.caughtUpAt, step.why)
	}
}

func TestProgressIsTrackedPerTerm(t *testing.T) {
	r := &addresses{}
	a, b := listen(t, r, "C"), listen(t, r, "C")
	leader := startResponder(t, a, Shard(1), "n1/A")
	startResponder(t, b, Shard(1), "n2/B")
	require.Zero(t, leader.CaughtUpAt("n2/B", 4))
	args := &raft.AppendEntriesRequest{Term: 4}
	require.NoError(t, leader.AppendEntries("n2/B", ServerAddress("n2/B", b.Addr().String()), args, new(raft.AppendEntriesResponse)))
	require.NotZero(t, leader.CaughtUpAt("n2/B", 4))
	require.Zero(t, leader.CaughtUpAt("n2/B", 6))
	require.NotZero(t, leader.GrantedAt("n2/B", 4))
	require.Zero(t, leader.GrantedAt("n2/B", 6))
	for _, term := range []uint64{4, 6} {
		leader.Serve(&fakeMember{term: term})
		_, known := leader.LastLog("n2/B")
		require.Equal(t, term == 4, known)
	}
}
