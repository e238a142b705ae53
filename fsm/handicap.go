package fsm

import "github.com/streamhouse/streamhouse/internal/fitness"

// The weights of the handicaps. Each outweighs all of those before it together.
const (
	slowHandicap   = 1
	cordonHandicap = 1 << 1
	// listenerHandicap applies once for each missing listener.
	listenerHandicap = 1 << 2
	// faultHandicap is multiplied by the severity. A fault affects the clients of all protocols.
	faultHandicap = 1 << 20
)

// LeaderHandicap returns 0 for a node that can serve every client as the leader of a shard, and a higher number the worse
// it would serve them. Everything that transfers a leadership compares this number, so no two of them work against each
// other. It is a ranking and not a ban, because a shard needs a leader even if all of its nodes have a handicap.
func (v *View) LeaderHandicap(nodeID string, faults fitness.Causes) int {
	return v.nodeHandicap(nodeID, faults) + listenerHandicap*len(v.MissingListeners(nodeID))
}

// MetadataLeaderHandicap is LeaderHandicap for the metadata group, whose leader needs no client listeners and is not
// subject to the limits on records.
func (v *View) MetadataLeaderHandicap(nodeID string, faults fitness.Causes) int {
	return v.nodeHandicap(nodeID, faults&^fitness.Of(fitness.WritesRejected))
}

func (v *View) nodeHandicap(nodeID string, faults fitness.Causes) int {
	handicap := 0
	if v.Cordoned(nodeID) {
		handicap += cordonHandicap
	}
	if severity := faults.Severity(); severity == fitness.Slows {
		handicap += slowHandicap
	} else {
		handicap += faultHandicap * int(severity)
	}
	return handicap
}

// Cordoned reports whether an operator keeps leaders off a node.
func (v *View) Cordoned(nodeID string) bool {
	n, ok := v.Node(nodeID)
	return ok && n.Cordoned
}
