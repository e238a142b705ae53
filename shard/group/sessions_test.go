package group

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// newKnownMember returns a member of group "g" with a session timeout of 10 s and a rebalance timeout of 60 s.
func newKnownMember(id string, revoking bool) knownMember {
	return knownMember{memberKey{"g", id}, Spec{MemberID: id, SessionTimeoutMs: 10_000, RebalanceTimeoutMs: 60_000}, revoking}
}

// Heartbeats from a member whose session has expired are rejected until its removal is committed.
func TestEndedSessionRejectsHeartbeats(t *testing.T) {
	s, now := newSessions(), time.Unix(1000, 0)
	all := []knownMember{newKnownMember("a", false), newKnownMember("b", false)}
	key := all[0].key
	require.NoError(t, s.touch(key, 0, 1, now))
	require.NoError(t, s.touch(all[1].key, 0, 1, now.Add(9*time.Second)))
	require.Empty(t, s.expired(all, now.Add(10*time.Second)))
	require.Equal(t, all[:1], s.expired(all, now.Add(11*time.Second)))

	late := now.Add(11*time.Second + time.Millisecond)
	require.ErrorIs(t, s.touch(key, 1, 2, late), ErrFencedEpoch)
	require.ErrorIs(t, s.touch(key, 0, 3, late), ErrLeaving, "the member may retry the join")
	require.True(t, s.hasEnded(key))
	require.Equal(t, all[:1], s.expired(all, late), "a failed removal must be retried")

	s.markRemoved(key, late)
	require.ErrorIs(t, s.touch(key, 1, 2, late), ErrFencedEpoch, "a stale heartbeat must be fenced")
	require.NoError(t, s.touch(key, 0, 3, late))
	require.Empty(t, s.expired(all, late))
}

// A member that exceeds its rebalance timeout is still alive. It is fenced immediately, but is removed only after it
// has released its partitions: when it rejoins, or when its session expires by its own clock.
func TestStuckMemberIsFencedBeforeRemoval(t *testing.T) {
	for name, joins := range map[string]bool{"joins again": true, "stops sending heartbeats": false} {
		t.Run(name, func(t *testing.T) {
			s, now := newSessions(), time.Unix(1000, 0)
			all := []knownMember{newKnownMember("a", true)}
			key := all[0].key
			sequence := int64(0)
			for range 13 {
				sequence++
				require.NoError(t, s.touch(key, 1, sequence, now))
				require.Empty(t, s.expired(all, now))
				now = now.Add(5 * time.Second)
			}
			require.Empty(t, s.expired(all, now), "the member may still believe that it owns its partitions")
			require.ErrorIs(t, s.touch(key, 1, sequence+1, now), ErrFencedEpoch)
			require.ErrorIs(t, s.touch(key, 0, sequence, now), ErrLeaving)
			require.Empty(t, s.expired(all, now), "the join may be a delayed one")
			if joins {
				require.ErrorIs(t, s.touch(key, 0, sequence+2, now), ErrLeaving)
			} else {
				now = now.Add(6 * time.Second)
			}
			require.Equal(t, all, s.expired(all, now))
		})
	}
}

// A member can rejoin if its removal was committed, even though the coordinator saw an unknown outcome.
func TestRejoinAfterRemovalWithUnknownOutcome(t *testing.T) {
	s, now := newSessions(), time.Unix(1000, 0)
	all := []knownMember{newKnownMember("a", false)}
	require.NoError(t, s.touch(all[0].key, 0, 1, now))
	now = now.Add(11 * time.Second)
	require.Equal(t, all, s.expired(all, now))
	require.ErrorIs(t, s.touch(all[0].key, 0, 2, now), ErrLeaving)
	require.Empty(t, s.expired(nil, now))
	require.NoError(t, s.touch(all[0].key, 0, 2, now))
	require.Empty(t, s.expired(nil, now.Add(2*time.Minute)))
	require.Empty(t, s.all, "the session must eventually be dropped")
}

// A new coordinator does not know which sessions had ended, so every member gets a full session timeout.
func TestNewCoordinatorResetsSessions(t *testing.T) {
	s, now := newSessions(), time.Unix(1000, 0)
	all := []knownMember{newKnownMember("a", false)}
	require.NoError(t, s.touch(all[0].key, 0, 1, now))
	now = now.Add(time.Minute)
	require.Equal(t, all, s.expired(all, now))
	s.reset(all, now)
	require.NoError(t, s.touch(all[0].key, 1, 2, now))
	require.Empty(t, s.expired(all, now.Add(10*time.Second)))
}
