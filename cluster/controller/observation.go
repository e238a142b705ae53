package controller

import (
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/internal/fitness"
)

// GroupID is a shard's number, or Metadata.
type GroupID int64

// Metadata is the metadata group.
const Metadata GroupID = -1

// Server is one member of a group's Raft configuration.
type Server struct {
	ReplicaID string
	Voter     bool
	// CaughtUp is set if, in two consecutive checks, the replica had applied everything that the leader had committed.
	CaughtUp bool
	// Responded is set if the replica responded to a catch-up check.
	Responded bool
	// Lagging is set if the leader reports in-sync replicas, and this is not one of them.
	Lagging bool
}

// Group is the state of a Raft group as reported by its leader.
type Group struct {
	// Leader is the replica that responded as the leader. If it is empty, nothing is known about the group.
	Leader string
	// Index is the index of the configuration. Membership changes are conditional on it.
	Index   uint64
	Servers []Server
	// Outdated is set if the leader's log may hold a newer configuration, as during a change or after a restart.
	Outdated bool
	// LedFor is how long the controller has observed the same leader.
	LedFor time.Duration
}

// Known reports whether the group's leader responded.
func (g *Group) Known() bool { return g.Leader != "" }

func (g *Group) server(replicaID string) (Server, bool) {
	i := slices.IndexFunc(g.Servers, func(s Server) bool { return s.ReplicaID == replicaID })
	if i < 0 {
		return Server{}, false
	}
	return g.Servers[i], true
}

func (g *Group) voters() []Server {
	var voters []Server
	for _, s := range g.Servers {
		if s.Voter {
			voters = append(voters, s)
		}
	}
	return voters
}

// Observation is the observed state of the cluster that is not part of the metadata.
type Observation struct {
	// Alive holds the nodes whose registered incarnation is alive according to gossip.
	Alive map[string]bool
	// Fitness holds what the live nodes have announced about their fitness to lead.
	Fitness map[string]fitness.State
	// DeadFor is how long the controller has observed each node that is not in Alive to be down.
	DeadFor map[string]time.Duration
	// AliveFor is how long the controller has observed each node in Alive to be up.
	AliveFor map[string]time.Duration
	// MoveAge is how long the controller has observed each move in its current state. Unlike the times in a move, it is
	// not affected by differences between clocks.
	MoveAge map[uint64]time.Duration
	// NowMs is the time to put into commands, in Unix milliseconds.
	NowMs int64
	// Groups holds the Raft groups whose leader responded, by id.
	Groups map[GroupID]*Group
	// ReplaceAfter is how long a node must be down before its replicas are replaced.
	ReplaceAfter time.Duration
	// AwaitedNodes is the number of nodes that must have registered before the first shard is created.
	AwaitedNodes int
	// NewReplicaID generates the id of a new replica on a node.
	NewReplicaID func(nodeID string) string
}

// group returns the observed state of a Raft group. It never returns nil.
func (o *Observation) group(id GroupID) *Group {
	if g, ok := o.Groups[id]; ok {
		return g
	}
	return &Group{}
}

// dueForReplacement reports whether a node has been down for at least ReplaceAfter.
func (o *Observation) dueForReplacement(nodeID string) bool {
	return !o.Alive[nodeID] && o.DeadFor[nodeID] >= o.ReplaceAfter
}

// majorityWithout reports whether a majority of the remaining voters would be healthy if replicaID were removed.
func (g *Group) majorityWithout(replicaID string, healthy func(replicaID string) bool) bool {
	remaining, live := 0, 0
	for _, s := range g.voters() {
		if s.ReplicaID == replicaID {
			continue
		}
		remaining++
		if healthy(s.ReplicaID) {
			live++
		}
	}
	return remaining > 0 && live > remaining/2
}
