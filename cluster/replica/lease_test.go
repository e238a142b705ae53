package replica

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/cluster/transport"
)

// With fast failover, a follower campaigns as soon as its last contact is as old as the lease timeout.
func TestLeaseEndsBeforeFastFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, l, follower := newLinkedGroup(t, 2)
		k.delay(follower, func([]byte) time.Duration { return time.Hour })
		advanceClock(time.Until(follower.replica.raft.LastContact().Add(l.group.lease - time.Millisecond)))
		require.True(t, l.replica.HoldsLease())
		advanceClock(time.Millisecond)
		require.False(t, l.replica.HoldsLease())
		require.False(t, l.replica.AwaitLease())
	})
}

func TestPipelineRenewsLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, l, follower := newLinkedGroup(t, 2)
		k.delay(follower, func(b []byte) time.Duration {
			if bytes.Contains(b, append([]byte("PrevLogEntry\xcf"), make([]byte, 8)...)) { // a heartbeat
				return time.Hour
			}
			return 0
		})
		for range 20 {
			burst(t, l, 1, 1)
			advanceClock(100 * time.Millisecond)
			require.True(t, l.replica.HoldsLease())
		}
		require.Greater(t, heartbeatAge(l, follower), time.Second)
	})
}

func TestLeaseOnSlowLink(t *testing.T) {
	for roundTrip, hasGaps := range map[time.Duration]bool{150 * time.Millisecond: false, 350 * time.Millisecond: true} {
		synctest.Test(t, func(t *testing.T) {
			k, l, follower := newLinkedGroup(t, 2)
			k.delay(follower, func([]byte) time.Duration { return roundTrip })
			expired := false
			for range 500 {
				advanceClock(10 * time.Millisecond)
				expired = expired || !l.replica.HoldsLease()
				require.True(t, l.replica.AwaitLease(), roundTrip)
			}
			require.Equal(t, hasGaps, expired, roundTrip)
		})
	}
}

// Raft never sees these heartbeats, as if its main loop were stuck or their term had been corrupted.
func TestNewerLeaderExpiresWithItsHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, l, other := newLinkedGroup(t, 2)
		heartbeat := &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(other.id), Addr: []byte("n2")},
			Term:      l.replica.raft.CurrentTerm() + 64,
		}
		for range 10 {
			require.NoError(t, other.replica.transport.AppendEntries(raft.ServerID(l.id), transport.ServerAddress(l.id, ""), heartbeat, new(raft.AppendEntriesResponse)))
			advanceClock(l.group.heartbeat)
			require.False(t, l.replica.IsLeader())
		}
		advanceClock(l.group.heartbeat)
		require.True(t, l.replica.IsLeader())
	})
}
