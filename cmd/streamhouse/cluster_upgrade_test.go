package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
)

func TestStatusShowsAHeldUpgrade(t *testing.T) {
	s := newShell(t)
	s.ok("", "cluster", "hold-upgrade")
	require.Regexp(t, `\nUpgrade +held until "streamhouse cluster finish-upgrade"\n`, s.ok("", "cluster", "status"))
	require.Contains(t, s.ok("", "cluster", "status", "-o", "json"), `"upgrade_held": true`)
	s.ok("", "cluster", "finish-upgrade")
	require.NotContains(t, s.ok("", "cluster", "status"), "Upgrade")

	c := client.Cluster{Standing: client.Standing{FeatureLevel: 19}, Nodes: []client.Node{{FeatureLevel: 20}, {FeatureLevel: 19}}}
	require.Equal(t, "unknown whether it is held", upgradeText(c, nil))
	require.NotContains(t, upgradeText(c, new(true)), "all nodes")
	c.Nodes[1].FeatureLevel = 20
	require.Contains(t, upgradeText(c, new(true)), "all nodes support feature level 20")
}
