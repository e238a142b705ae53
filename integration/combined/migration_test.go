package combined_test

import (
	"math/rand/v2"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness/rolling"
)

// mixedGroup is a consumer group with two classic members, and a third that uses the protocol of KIP-848. Each
// replacement of the third converts the group to the classic protocol and back.
type mixedGroup struct {
	*rolling.Group
	cluster *cluster
	// third holds the members that take turns.
	third []rolling.Member
}

func startMixedGroup(c *cluster, s settings) *mixedGroup {
	// The first node is never replaced.
	cfg := rolling.Config{Addrs: []string{c.kafkaAddrs[c.Nodes[0]]}, Name: "mixed", Heartbeat: 500 * time.Millisecond, Faults: true}
	g := &mixedGroup{Group: rolling.Start(c.t, cfg), cluster: c, third: []rolling.Member{
		{Library: rolling.FranzGo}, {Library: rolling.GoClient(c.Client(client.Config{}))},
	}}
	classic := rolling.Member{Library: rolling.FranzGo, Classic: true, Cooperative: rand.New(rand.NewPCG(s.seed, 0)).IntN(2) == 0}
	for slot, m := range []rolling.Member{classic, classic, g.third[0]} {
		require.NoError(c.t, g.Add(slot, m))
	}
	return g
}

// replaceThird does not wait for the new member, so that both conversions overlap with the fault that follows.
func (g *mixedGroup) replaceThird() {
	g.third[0], g.third[1] = g.third[1], g.third[0]
	require.NoError(g.cluster.t, g.Remove(2))
	require.NoError(g.cluster.t, g.Add(2, g.third[0]))
}
