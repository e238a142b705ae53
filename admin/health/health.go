package health

import (
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

// State is the overall health of a cluster.
type State string

// States of a cluster.
const (
	// OK means that every shard accepts writes and all expected nodes and replicas are healthy. In a cluster of three
	// or more nodes, any single node can be stopped.
	OK State = "ok"
	// Degraded means that every shard accepts writes, but there is a problem.
	Degraded State = "degraded"
	// Unavailable means that a shard or the metadata group does not accept writes.
	Unavailable State = "unavailable"
)

// CatchUpTime is how long a replica may take to apply committed entries before it counts as lagging. The controller
// uses the same limit.
const CatchUpTime = 500 * time.Millisecond

// Commits maps shard numbers to commit indexes.
type Commits map[uint32]uint64

// CommitsOf returns the commit index of each shard in a cluster status.
func CommitsOf(c client.Cluster) Commits {
	out := make(Commits, len(c.Shards))
	for _, s := range c.Shards {
		out[s.Number] = s.CommitIndex
	}
	return out
}

// Report is the result of Assess.
type Report struct {
	State State
	// Problems are human-readable reasons why the state is not OK. Causes precede their effects.
	Problems []string
	Metadata Metadata
	// Leaderless lists the shards without a leader, in order.
	Leaderless []uint32
	// Stalled lists the shards whose leader does not accept writes, in order.
	Stalled []uint32
	// Unreported lists the shards of which no replica responded, in order. Their figures are unknown.
	Unreported []uint32
	// ShardsUnknown means that the responding node knows no shard, but may not have applied the entries that created them.
	ShardsUnknown bool
	// Lagging lists the lagging replicas, ordered by shard.
	Lagging []Replica
	// UploadBacklogBytes is the amount of committed data that has not been uploaded yet. It omits Unreported.
	UploadBacklogBytes int64
	// StopImpacts maps each node to the Raft groups that would become unavailable if it stopped.
	StopImpacts map[string]StopImpact
}

// Degrade adds a problem that the status itself cannot show.
func (r *Report) Degrade(problem string) {
	r.Problems = append(r.Problems, problem)
	if r.State == OK {
		r.State = Degraded
	}
}

// MayCatchUp reports whether a live replica is among the lagging ones. Such a replica may only be trailing a busy or
// new leader.
func (r Report) MayCatchUp() bool {
	return r.Metadata.Current < r.Metadata.Alive || slices.ContainsFunc(r.Lagging, Replica.Responsive)
}

// Metadata describes the state of the metadata group.
type Metadata struct {
	Leader string
	// Voters is the total number of voters, Alive the number that are up, and Quorum the number required.
	Voters, Alive, Quorum int
	// Current is the number of live voters that respond and keep up with the leader.
	Current int
	// Stalled means that the leader does not accept writes.
	Stalled bool
}

// FailureTolerance returns how many more voters can stop without the group losing its quorum.
func (m Metadata) FailureTolerance() int { return max(m.Current-m.Quorum, 0) }

// Replica describes a lagging replica.
type Replica struct {
	Shard uint32
	Node  string
	Role  string
	// Applied is 0 if the node is unresponsive. Committed is the index that the replica should have applied.
	Applied, Committed uint64
}

// Responsive reports whether the node has reported the replica's state.
func (r Replica) Responsive() bool { return r.Applied > 0 }

// StopImpact lists the Raft groups that would become unavailable if a node stopped.
type StopImpact struct {
	Metadata bool
	Shards   []uint32
}

// None reports whether all Raft groups would stay available.
func (l StopImpact) None() bool { return !l.Metadata && len(l.Shards) == 0 }

// Assess evaluates a cluster status. committed holds the commit indexes from an earlier status, or from c if there is
// no earlier one. As in the controller, a replica is lagging if it has not applied the log up to its shard's index in
// committed.
//
// A Raft group without a leader does not appear in any StopImpact. Starting shards are ignored.
func Assess(c client.Cluster, committed Commits) Report {
	c = withoutStartingShards(c)
	r := Report{Metadata: assessMetadata(c), StopImpacts: make(map[string]StopImpact, len(c.Nodes))}
	r.ShardsUnknown = len(c.Shards) == 0 && c.Outdated
	alive := make(map[string]bool, len(c.Nodes))
	for _, n := range c.Nodes {
		alive[n.ID] = n.Alive
	}
	for _, s := range c.Shards {
		r.UploadBacklogBytes += s.UploadBacklogBytes
		r.Lagging = append(r.Lagging, laggingReplicas(s, committed[s.Number], alive)...)
		if s.Leader == "" {
			r.Leaderless = append(r.Leaderless, s.Number)
		}
		if s.Stalled {
			r.Stalled = append(r.Stalled, s.Number)
		}
		if s.Term == 0 && s.Leader == "" {
			r.Unreported = append(r.Unreported, s.Number)
		}
	}
	for _, n := range c.Nodes {
		r.StopImpacts[n.ID] = lossIfStopped(c, n, committed, alive, r.Metadata)
	}
	r.State, r.Problems = findProblems(c, &r, committed, alive)
	return r
}

// withoutStartingShards removes the starting shards from a status. They hold no data and serve no requests, so their
// missing leaders and replicas are not a problem.
func withoutStartingShards(c client.Cluster) client.Cluster {
	serving := slices.DeleteFunc(slices.Clone(c.Shards), func(s client.Shard) bool { return s.State == client.ShardStarting })
	c.WantedShards -= len(c.Shards) - len(serving)
	c.Shards = serving
	return c
}

func assessMetadata(c client.Cluster) Metadata {
	m := Metadata{Leader: c.MetadataLeader, Stalled: c.MetadataStalled, Current: currentVoters(c, "")}
	for _, n := range c.Nodes {
		if n.MetadataRole != client.RoleVoter {
			continue
		}
		m.Voters++
		if n.Alive {
			m.Alive++
		}
	}
	m.Voters = max(m.Voters, c.MetadataVoters) // the node list omits voters whose node has been replaced
	m.Quorum = quorum(m.Voters)
	return m
}

// currentVoters counts the voters on which the metadata group can rely for its quorum, except for one node.
func currentVoters(c client.Cluster, except string) int {
	var current []string
	for _, n := range c.Nodes {
		if n.ID != except && n.MetadataRole == client.RoleVoter && n.Alive && !n.MetadataLagging && !isSilent(c, n) {
			current = append(current, n.ID)
		}
	}
	return countConnected(c, current)
}

// countConnected returns how many of the nodes can be part of one quorum. The two ends of a broken link count as one,
// because neither can follow the other.
func countConnected(c client.Cluster, nodes []string) int {
	linkEnds := 0
	for _, node := range nodes {
		if faultsOf(c, node).Has(fitness.PeerUnreachable) {
			linkEnds++
		}
	}
	return len(nodes) - linkEnds/2
}

// faultsOf returns the causes for which a node is unfit now.
func faultsOf(c client.Cluster, node string) fitness.Causes {
	f := c.Fitness[node]
	return fitness.Of(slices.DeleteFunc(fitness.AllCauses.List(), func(cause fitness.Cause) bool {
		return f.State != client.FitnessUnfit || !slices.Contains(f.Causes, cause.String())
	})...)
}

// needs reports whether the node is a voter, and the other current voters are too few for a quorum.
func (m Metadata) needs(c client.Cluster, n client.Node) bool {
	return n.MetadataRole == client.RoleVoter && currentVoters(c, n.ID) < m.Quorum
}

func quorum(voters int) int { return voters/2 + 1 }

// upToDate reports whether a replica is on a live, responsive node and has applied the committed entries.
func upToDate(r client.Replica, committed uint64, alive map[string]bool) bool {
	return alive[r.Node] && r.AppliedIndex > 0 && r.AppliedIndex >= committed
}

func laggingReplicas(s client.Shard, committed uint64, alive map[string]bool) []Replica {
	var out []Replica
	for _, r := range s.Replicas {
		if !upToDate(r, committed, alive) {
			out = append(out, Replica{Shard: s.Number, Node: r.Node, Role: r.Role, Applied: r.AppliedIndex, Committed: committed})
		}
	}
	return out
}

// lossIfStopped returns the Raft groups that would lose their quorum if the node stopped.
func lossIfStopped(c client.Cluster, n client.Node, committed Commits, alive map[string]bool, m Metadata) StopImpact {
	var l StopImpact
	if !n.Alive {
		return l
	}
	l.Metadata = m.Leader != "" && m.needs(c, n)
	for _, s := range c.Shards {
		if s.Leader != "" && neededForQuorum(c, s, n.ID, committed[s.Number], alive) {
			l.Shards = append(l.Shards, s.Number)
		}
	}
	slices.Sort(l.Shards)
	return l
}

// neededForQuorum reports whether the node is a voter of the shard, and the other up-to-date voters are too few for a
// quorum. Their faults count too, because the voters of an idle shard stay up to date even if they can store nothing.
func neededForQuorum(c client.Cluster, s client.Shard, node string, committed uint64, alive map[string]bool) bool {
	var remaining []string
	voters, isVoter := 0, false
	for _, r := range s.Replicas {
		if r.Role != client.RoleVoter {
			continue
		}
		voters++
		if r.Node == node {
			isVoter = true
		} else if upToDate(r, committed, alive) && !faultsOf(c, r.Node).DisruptsReplication() {
			remaining = append(remaining, r.Node)
		}
	}
	return isVoter && countConnected(c, remaining) < quorum(voters)
}
