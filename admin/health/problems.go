package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/internal/ranges"
)

// replicationFactor is the number of replicas that the controller gives a shard if there are enough nodes. It is also the
// size of the smallest cluster that can tolerate a stopped node.
const replicationFactor = 3

// problemList collects problems and keeps the worst state.
type problemList struct {
	state    State
	problems []string
}

func (list *problemList) add(s State, format string, args ...any) {
	if list.state != Unavailable {
		list.state = s
	}
	list.problems = append(list.problems, fmt.Sprintf(format, args...))
}

// findProblems returns the state of the cluster and its problems.
func findProblems(c client.Cluster, r *Report, committed Commits, alive map[string]bool) (State, []string) {
	list := &problemList{state: OK}
	if c.Founding != nil {
		list.add(Unavailable, "%s", BootstrapText(*c.Founding))
		return list.state, list.problems
	}
	list.checkLinks(c)
	list.checkFitness(c)
	list.checkNodes(c)
	list.checkProgress(c)
	list.checkWrites(c, r)
	list.checkMembers(c)
	list.checkReplicas(c, r, committed, alive)
	list.checkPlacement(c)
	return list.state, list.problems
}

// BootstrapText describes a cluster that is not bootstrapped yet, and what it is waiting for.
func BootstrapText(f client.Founding) string {
	switch {
	case f.NodesExpected > 0 && f.NodesSeen < f.NodesExpected:
		return fmt.Sprintf("not bootstrapped yet: %d of %d nodes discovered", f.NodesSeen, f.NodesExpected)
	case f.WaitsFor != "":
		return "not bootstrapped yet: waiting for " + f.WaitsFor
	default:
		return "not bootstrapped yet"
	}
}

// checkWrites adds the reasons why a shard or the metadata group does not accept writes.
func (list *problemList) checkWrites(c client.Cluster, r *Report) {
	if r.Metadata.Leader == "" {
		list.checkVoters(c, r.Metadata)
		list.add(Unavailable, "the metadata group has no leader")
	}
	switch {
	case r.ShardsUnknown:
		list.add(Unavailable, "the shards and topics are unknown until %s has caught up with the metadata group", c.AskedNode)
	case len(c.Shards) == 0:
		list.add(Unavailable, "there are no shards yet")
	case len(c.Shards) < c.WantedShards:
		list.add(Unavailable, "only %d of %d shards exist", len(c.Shards), c.WantedShards)
	}
	if len(r.Leaderless) > 0 {
		list.add(Unavailable, "no leader for %s", FormatShards(r.Leaderless))
	}
	for _, n := range c.Nodes {
		switch {
		case n.Report.Refusal == "" && n.Report.RefusalMessage == "":
		case n.Leaders > 0:
			list.add(Unavailable, "%s rejects writes to the shards that it leads: %s", n.ID, n.Report.RefusalMessage)
		default:
			list.add(Degraded, "%s would reject writes if it led a shard: %s", n.ID, n.Report.RefusalMessage)
		}
	}
}

// checkVoters names the voters that a metadata group without a leader is waiting for.
func (list *problemList) checkVoters(c client.Cluster, m Metadata) {
	if len(c.MissingVoters) == 0 {
		return
	}
	var voters []string
	for _, n := range c.Nodes {
		if n.MetadataRole == client.RoleVoter || slices.Contains(c.MissingVoters, n.ID) {
			voters = append(voters, n.ID)
		}
	}
	list.add(Unavailable, "the metadata group needs %d of its voters %s, and is missing %s",
		m.Quorum, strings.Join(voters, ", "), strings.Join(c.MissingVoters, ", "))
}

// checkNodes adds the problems of individual nodes.
func (list *problemList) checkNodes(c client.Cluster) {
	for _, n := range c.Nodes {
		if !n.Alive {
			list.add(Degraded, "%s is down", n.ID)
		} else if isSilent(c, n) {
			list.add(Degraded, "%s does not respond", n.ID)
		}
		if n.Report.ConnectionError != "" {
			list.add(Degraded, "%s rejects new client connections: %s", n.ID, n.Report.ConnectionError)
		}
		if n.Report.ReplicaError != "" {
			list.add(Degraded, "%s cannot open all of its replicas: %s", n.ID, n.Report.ReplicaError)
		}
		if n.Report.ObjectStoreError != "" {
			list.add(Degraded, "%s cannot use the object store: %s", n.ID, n.Report.ObjectStoreError)
		}
		if n.Report.CertificateError != "" {
			list.add(Degraded, "%s reports a certificate problem: %s", n.ID, n.Report.CertificateError)
		}
		if n.Report.LogOutputBlocked {
			list.add(Degraded, "%s cannot write its log output or its audit file", n.ID)
		}
	}
}

// checkMembers adds the nodes that do not follow the metadata group.
func (list *problemList) checkMembers(c client.Cluster) {
	for _, n := range c.Nodes {
		if n.MetadataLagging {
			list.add(Degraded, "the metadata group cannot rely on %s for its quorum", n.ID)
		}
	}
	for _, id := range c.JoiningNodes {
		list.add(Degraded, "%s is joining", id)
	}
	if c.Outdated {
		list.add(Degraded, "%s has lost contact with the metadata group, so this status may be stale", c.AskedNode)
	}
}

// isSilent reports whether a node with voters has reported neither on itself nor on any replica. A crashed node looks
// like this for several seconds, until gossip declares it down.
func isSilent(c client.Cluster, n client.Node) bool {
	hasVoter := false
	for _, s := range c.Shards {
		for _, r := range s.Replicas {
			if r.Node == n.ID && r.AppliedIndex > 0 {
				return false
			}
			hasVoter = hasVoter || r.Node == n.ID && r.Role == client.RoleVoter
		}
	}
	return hasVoter && n.Report.Version == ""
}

// checkReplicas adds problems for missing and lagging replicas, and for nodes that cannot be stopped safely.
func (list *problemList) checkReplicas(c client.Cluster, r *Report, committed Commits, alive map[string]bool) {
	members := 0
	for _, n := range c.Nodes {
		if n.State != client.NodeDecommissioning {
			members++
		}
	}
	want := min(replicationFactor, members)
	var underReplicated []uint32
	for _, s := range c.Shards {
		voters := 0
		for _, p := range s.Replicas {
			if p.Role == client.RoleVoter && upToDate(p, committed[s.Number], alive) {
				voters++
			}
		}
		if voters < want {
			underReplicated = append(underReplicated, s.Number)
		}
	}
	if len(underReplicated) > 0 {
		list.add(Degraded, "fewer than %d replicas are up to date in %s%s", want, FormatShards(underReplicated), laggingNodesText(r.Lagging))
	} else if len(r.Lagging) > 0 {
		list.add(Degraded, "not all replicas are up to date%s", laggingNodesText(r.Lagging))
	}
	if members < replicationFactor {
		return // a cluster this small can never tolerate a stopped node
	}
	var needed []string
	for _, n := range c.Nodes {
		if !r.StopImpacts[n.ID].None() {
			needed = append(needed, n.ID)
		}
	}
	if len(needed) > 0 {
		list.add(Degraded, "%s cannot be stopped without losing quorum", strings.Join(needed, ", "))
	}
}

// laggingNodesText returns a suffix that names the nodes of the lagging replicas, or "" if there are none.
func laggingNodesText(lagging []Replica) string {
	if len(lagging) == 0 {
		return ""
	}
	nodes := make([]string, len(lagging))
	for i, r := range lagging {
		nodes[i] = r.Node
	}
	slices.Sort(nodes)
	return " (lagging on " + strings.Join(slices.Compact(nodes), ", ") + ")"
}

// FormatShards formats shard numbers in order, for example "shards 0, 3-5".
func FormatShards(numbers []uint32) string {
	if len(numbers) == 1 {
		return fmt.Sprintf("shard %d", numbers[0])
	}
	return "shards " + ranges.Format(slices.Sorted(slices.Values(numbers)), ", ")
}
