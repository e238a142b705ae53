package sicknode

import (
	"fmt"
	"net"
	"os/exec"
	"strconv"

	"github.com/stretchr/testify/require"
)

// openFilesLimit leaves n1 enough descriptors for its own files and connections.
const openFilesLimit = 600

// These faults spare the connections that are open. No leader may move, because a leak would follow it.
var (
	openFilesRow = row{
		name: "open-files", situation: "An application leaks connections until n1 is at its limit of open files.", inject: leakConnections,
		keepsLeaders: true, alerts: []alert{{name: "ConnectionsRejected", node: "n1"}},
		problems: []problem{{
			"n1 rejects new client connections: ", fmt.Sprintf("the process is close to its limit of %d open files", openFilesLimit),
		}},
	}
	droppedConnectionsRow = row{
		name: "dropped-connections", situation: "The host of n1 drops new connections.",
		inject:       func(c *cluster) { require.NoError(c.tb, c.Hosts.DropNewConnections(c.n1)) },
		keepsLeaders: true, alerts: []alert{{name: "ConnectionsDropped", node: "n1"}},
		problems: []problem{{start: "n1 cannot establish new connections with n2, n3"}},
	}
	blockedUDPRow = row{
		name: "blocked-udp", situation: "A firewall blocks UDP to n1.",
		inject:       func(c *cluster) { require.NoError(c.tb, c.Hosts.DropUDP(c.n1)) },
		keepsLeaders: true, alerts: []alert{{name: "GossipPacketsLost", node: "n1"}},
		problems: []problem{{start: "n1 exchanges no gossip packets with n2, n3"}},
	}
)

func leakConnections(c *cluster) {
	limit := fmt.Sprintf("--nofile=%d:%[1]d", openFilesLimit)
	out, err := exec.CommandContext(c.tb.Context(), "prlimit", "--pid", strconv.Itoa(c.n1.Process().PID()), limit).CombinedOutput()
	require.NoError(c.tb, err, "%s", out)
	for range openFilesLimit {
		conn, err := new(net.Dialer).DialContext(c.tb.Context(), "tcp", c.kafkaAddrs[0])
		require.NoError(c.tb, err)
		c.onHeal(func() { _ = conn.Close() })
	}
}
