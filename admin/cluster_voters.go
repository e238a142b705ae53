package admin

import (
	"cmp"
	"slices"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cluster/bootstrap"
	"github.com/streamhouse/streamhouse/fsm"
)

// withVoters completes the nodes of a view with the voters in this node's log, which may be much newer than the view.
func withVoters(nodes []*fsm.Node, m bootstrap.Membership) []*fsm.Node {
	nodes = slices.Clone(nodes)
	for _, replicaID := range m.Voters {
		id := fsm.NodeOf(replicaID)
		i, found := slices.BinarySearchFunc(nodes, id, func(n *fsm.Node, id string) int { return cmp.Compare(n.ID, id) })
		switch {
		case !found:
			nodes = slices.Insert(nodes, i, &fsm.Node{ID: id, State: fsm.NodeActive, MetadataReplicaID: replicaID})
		case !slices.Contains(m.Voters, nodes[i].MetadataReplicaID):
			replaced := *nodes[i]
			replaced.MetadataReplicaID = replicaID
			nodes[i] = &replaced
		}
	}
	return nodes
}

// loggedRoles returns the roles of the voters in this node's log, by replica id.
func loggedRoles(m bootstrap.Membership) map[string]string {
	out := make(map[string]string, len(m.Voters))
	for _, replicaID := range m.Voters {
		out[replicaID] = client.RoleVoter
	}
	return out
}
