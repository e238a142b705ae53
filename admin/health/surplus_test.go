package health_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/admin/health"
	"github.com/streamhouse/streamhouse/client"
)

func TestSurplus(t *testing.T) {
	for _, tc := range []struct {
		nodes, dead string
		size        int
		want, err   string
	}{
		{nodes: "a-0 a-1 a-10 a-2 a-3 a-9", size: 3, want: "a-10 a-9 a-3"},
		{nodes: "a-7-0 a-7-1 a-7-2 a-7-3", dead: "a-7-3", size: 3, want: "a-7-3"},
		{nodes: "a-0 a-1 a-2", dead: "a-1", size: 3, err: "a-1 is down"},
		{nodes: "a-0", size: 1},
		{nodes: "a-0 a-1 a-2 a-3", size: 2, err: "only 2 live, active nodes"},
		{nodes: "a-0 a-1 a-2 a-3", dead: "a-1", size: 3, err: "a-1 is down"},
		{nodes: "a-0 a-1 a-2 b-3", size: 3, err: "b-3 is not named a-NUMBER"},
		{nodes: "n1 n2 n3 n4", size: 3, err: "n1 is not named NAME-NUMBER"},
	} {
		var c client.Cluster
		for id := range strings.FieldsSeq(tc.nodes) {
			c.Nodes = append(c.Nodes, client.Node{ID: id, Alive: id != tc.dead, State: client.NodeActive})
		}
		got, err := health.NodesToRemove(c, tc.size)
		require.Equal(t, tc.want, strings.Join(got, " "))
		if tc.err == "" {
			require.NoError(t, err, tc.nodes)
		} else {
			require.ErrorContains(t, err, tc.err)
		}
	}
}
