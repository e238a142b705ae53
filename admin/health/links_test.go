package health_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/admin/health"
	"github.com/streamhouse/streamhouse/client"
)

func TestLinkFaultsNameTheNodeThatTheyShare(t *testing.T) {
	for name, tc := range map[string]struct {
		// faults holds the reporting node, the kind and the peer of each fault.
		faults []string
		want   []string
	}{
		"a host drops incoming connections": {
			[]string{"n1 connect n2", "n3 connect n2"}, []string{"n2 cannot establish new connections with n1, n3 (details)"},
		},
		"a host drops outgoing connections": {
			[]string{"n2 connect n1", "n2 connect n3"}, []string{"n2 cannot establish new connections with n1, n3"},
		},
		"one link drops connections": {[]string{"n1 connect n3"}, []string{"n3 cannot establish new connections with n1 "}},
		"a host drops UDP": {
			[]string{"n1 gossip n3", "n2 gossip n3", "n3 gossip n1", "n3 gossip n2"}, []string{"n3 exchanges no gossip packets with n1, n2"},
		},
		"all hosts drop UDP": {
			[]string{"n1 gossip n2", "n1 gossip n3", "n2 gossip n1", "n2 gossip n3", "n3 gossip n1", "n3 gossip n2"},
			[]string{"n2 exchanges no gossip packets with n1, n3", "n3 exchanges no gossip packets with n1 "},
		},
		"a node encrypts with a key that the others lack": {
			[]string{"n1 gossip_key n3", "n2 gossip_key n3", "n3 gossip n1", "n3 gossip n2"},
			[]string{"n3 encrypts gossip differently from n1, n2"},
		},
		"a certificate has expired": {[]string{"n2 tls n1", "n3 tls n1"}, []string{"n1 fails the TLS handshake with n2, n3: details"}},
		"two certificates have expired": {
			[]string{"n3 tls n1", "n3 tls n2"}, []string{"n1 fails the TLS handshake with n3", "n2 fails the TLS handshake with n3"},
		},
		"the peer is not a member": {[]string{"n1 connect n9"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			c := cluster()
			for i := range c.Nodes {
				c.Nodes[i].Report.Version = "v"
			}
			for _, text := range tc.faults {
				f := strings.Fields(text)
				c.LinkFaults = append(c.LinkFaults, client.LinkFault{Node: f[0], Kind: client.LinkFaultKind(f[1]), Peer: f[2], Message: "details"})
			}
			r := health.Assess(c, health.CommitsOf(c))
			require.Len(t, r.Problems, len(tc.want), r.Problems)
			for i, want := range tc.want {
				require.True(t, strings.HasPrefix(r.Problems[i], want), r.Problems[i])
				require.Equal(t, health.Degraded, r.State)
			}
		})
	}
}

func TestPausedNodeIsNotBlamedForItsGossip(t *testing.T) {
	c := cluster(nodeDown(0))
	c.Nodes[0].Alive = true
	c.LinkFaults = []client.LinkFault{{Node: "n2", Peer: "n1", Kind: client.LinkGossip}}
	require.Equal(t, "n1 does not respond", health.Assess(c, health.CommitsOf(c)).Problems[0])
}
