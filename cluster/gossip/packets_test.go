package gossip

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestArrivalsAreRecordedForMembersOnly(t *testing.T) {
	a := start(t, "a", 1)
	b := start(t, "b", 2, withSeeds(a.Addr()))
	requireMembers(t, "a b", a, b)
	require.Eventually(t, func() bool { return a.RespondsToPing(t.Context(), "b") && !a.Arrivals("b").Accepted.IsZero() }, wait, tick)
	require.Zero(t, a.Arrivals("b").Rejected)
	require.False(t, a.RespondsToPing(t.Context(), "c"))

	a.table.notePacket(&net.UDPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 7946}, false)
	require.NoError(t, b.Close())
	requireMembers(t, "a", a)
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	require.Empty(t, a.table.arrivals)
}
