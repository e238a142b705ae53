package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFollowerAppliesWithoutCommitTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newStableGroup(1 << 20)
		g.commit = time.Hour
		members := g.grow(t, 1, WAL)
		follower := newMember(t, g, "n2/A", WAL)
		changeMembership(t, members, addNonvoter, follower.id, follower.tr.Addr().String())
		apply(t, members, "a")
		requireEntries(t, follower, "a")
		changeMembership(t, members, promote, follower.id, follower.tr.Addr().String())
		apply(t, []*member{members[0], follower}, "b") // The entry cannot commit before it is sent.
		requireEntries(t, follower, "a", "b")
	})
}

func TestRareHeartbeatsKeepRedundantRequests(t *testing.T) {
	require.Equal(t, time.Second, Timeouts{Heartbeat: time.Second, Lease: 500 * time.Millisecond}.repeatInterval())
	require.Zero(t, Timeouts{Heartbeat: 10 * time.Second, Lease: 10 * time.Second}.repeatInterval())
	require.Zero(t, Timeouts{Heartbeat: 2 * time.Second, Lease: 500 * time.Millisecond}.repeatInterval())
}
