package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/admin/health"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

func (a *app) writeStatus(c client.Cluster, r health.Report, d statusDetails) error {
	if c.Founding != nil {
		_, err := fmt.Fprintln(a.stdout, a.style.Bad(health.BootstrapText(*c.Founding)))
		return err
	}
	head := &output.Rows{Titles: []string{"Cluster", fmt.Sprintf("%s, %s, id %s", c.Name, a.healthText(r.State), c.ID)}, Style: a.style}
	for _, p := range r.Problems {
		head.Add("Problem", a.style.Warn(p))
	}
	if c.UnenforcedACLs > 0 { // This is not a problem, because a rolling upgrade waits until there are none.
		head.Add("Security", a.style.Warn("the mode is off, so the cluster ignores its "+output.Count(c.UnenforcedACLs, "ACL")))
	}
	addBusyNodes(head, c)
	addLeadershipLimits(head, c)
	head.Add("Metadata", a.metadataText(r.Metadata))
	head.Add("Shards", a.shardsText(c.Shards, r))
	if !r.ShardsUnknown {
		head.Add("Lagging", a.laggingText(r.Lagging))
	}
	head.Add("Not uploaded", fmt.Sprintf("%s, to %s", backlogText(r), c.ObjectStore))
	if c.FeatureLevel > 0 {
		head.Add("Feature level", c.FeatureLevel)
	}
	if text := upgradeText(c, d.upgradeHeld); text != "" {
		head.Add("Upgrade", a.style.Warn(text))
	}
	if d.movesUnknown {
		head.Add("Open moves", a.style.Warn(output.Unknown))
	}
	for _, t := range []*output.Rows{head, a.nodeRows(c, r), a.shardRows(c, r)} {
		if t != head {
			if _, err := fmt.Fprintln(a.stdout); err != nil {
				return err
			}
		}
		if _, err := t.WriteTo(a.stdout); err != nil {
			return err
		}
	}
	return a.appendTables(a.moveRows(d.moves, time.Now()))
}

// upgradeText describes a hold on the feature level. It returns "" if there is none.
func upgradeText(c client.Cluster, held *bool) string {
	switch {
	case held == nil && c.FeatureLevel > 0:
		return "unknown whether it is held"
	case held == nil || !*held:
		return ""
	}
	text := `held until "streamhouse cluster finish-upgrade"`
	if len(c.Nodes) > 0 {
		oldest := slices.MinFunc(c.Nodes, func(m, n client.Node) int { return cmp.Compare(m.FeatureLevel, n.FeatureLevel) })
		if oldest.FeatureLevel > c.FeatureLevel {
			text += fmt.Sprintf("; all nodes support feature level %d", oldest.FeatureLevel)
		}
	}
	return text
}

// addBusyNodes adds the nodes whose own work saturates them, which is not a problem.
func addBusyNodes(head *output.Rows, c client.Cluster) {
	for _, n := range c.Nodes {
		if n.Report.Busy == "" {
			continue
		}
		text := fmt.Sprintf("%s is busy: %s", n.ID, n.Report.Busy)
		if n.Report.BusiestTopic != "" {
			text += "; its busiest topic is " + n.Report.BusiestTopic
		}
		if n.Report.HeaviestClient != "" {
			text += "; its heaviest client is " + n.Report.HeaviestClient
		}
		if n.Report.HeaviestClientUser != "" {
			text += " of user " + n.Report.HeaviestClientUser
		}
		head.Add("Busy", text)
	}
}

// addLeadershipLimits adds the nodes that lead less than their share without being a problem.
func addLeadershipLimits(head *output.Rows, c client.Cluster) {
	for _, n := range c.Nodes {
		if n.Cordoned {
			head.Add("Cordoned", n.ID)
		}
		f, limit := c.Fitness[n.ID], "no leaderships yet"
		if f.State == client.FitnessOnTrial {
			limit = "one leadership at a time"
		} else if f.State != client.FitnessWaiting {
			continue
		}
		causes := strings.Join(f.Causes, ", ")
		if f.Relapses > 0 {
			causes += "; " + output.Count(f.Relapses, "relapse")
		}
		head.Add("Recovering", fmt.Sprintf("%s receives %s (%s)", n.ID, limit, causes))
	}
}

func (a *app) fitnessText(f client.Fitness) string {
	switch f.State {
	case client.FitnessFit:
		return a.style.Good(string(f.State))
	case client.FitnessUnfit:
		return a.style.Bad(cmp.Or(strings.Join(f.Causes, ","), string(f.State)))
	default:
		return a.style.Warn(string(f.State))
	}
}

func backlogText(r health.Report) string {
	switch {
	case len(r.Unreported) == 0 && !r.ShardsUnknown:
		return output.Bytes(r.UploadBacklogBytes)
	case r.UploadBacklogBytes == 0:
		return output.Unknown
	default:
		return "at least " + output.Bytes(r.UploadBacklogBytes)
	}
}

func (a *app) healthText(s health.State) string {
	switch s {
	case health.OK:
		return a.style.Good(string(s))
	case health.Degraded:
		return a.style.Warn(string(s))
	default:
		return a.style.Bad(string(s))
	}
}

func (a *app) metadataText(m health.Metadata) string {
	leader := a.style.Bad("no leader")
	if m.Leader != "" {
		leader = "led by " + m.Leader
	}
	if m.Stalled {
		leader += ", " + a.style.Bad("no progress")
	}
	alive := fmt.Sprintf("%d of %d voters alive", m.Alive, m.Voters)
	if m.Current < m.Alive {
		alive += fmt.Sprintf(", %d up to date", m.Current)
	}
	switch tolerated := m.FailureTolerance(); {
	case m.Current < m.Quorum:
		return leader + ", " + a.style.Bad(fmt.Sprintf("%s, quorum is %d", alive, m.Quorum))
	case tolerated == 0:
		return leader + ", " + a.style.Warn(alive+", cannot lose another")
	default:
		return fmt.Sprintf("%s, %s, can lose %d", leader, alive, tolerated)
	}
}

func (a *app) shardsText(shards []client.Shard, r health.Report) string {
	leaders := a.style.Good("all have a leader")
	switch {
	case r.ShardsUnknown:
		return a.style.Bad(output.Unknown)
	case len(shards) == 0:
		return a.style.Bad("none yet")
	case len(r.Leaderless) > 0:
		leaders = a.style.Bad("no leader for " + health.FormatShards(r.Leaderless))
	case len(r.Stalled) > 0:
		leaders = a.style.Bad("no progress in " + health.FormatShards(r.Stalled))
	case len(shardsIn(shards, client.ShardStarting)) > 0:
		leaders = a.style.Good("all others have a leader")
	}
	return strings.Join(slices.Concat([]string{strconv.Itoa(len(shards))}, mapStrings(shardTransitions(shards), a.style.Warn), []string{leaders}), ", ")
}

// maxLaggingShown limits the number of lagging replicas that the summary lists.
const maxLaggingShown = 6

// laggingText describes the lagging replicas. It groups unresponsive replicas by node, and lists the others
// individually.
func (a *app) laggingText(list []health.Replica) string {
	if len(list) == 0 {
		return a.style.Good("no replicas")
	}
	unresponsive := make(map[string][]uint32)
	var lag []string
	for _, b := range list {
		switch {
		case !b.Responsive():
			unresponsive[b.Node] = append(unresponsive[b.Node], b.Shard)
		case b.Applied >= b.Committed:
			lag = append(lag, fmt.Sprintf("%s in shard %d is down", b.Node, b.Shard))
		default:
			lag = append(lag, fmt.Sprintf("%s in shard %d by %s", b.Node, b.Shard, entriesText(b.Committed-b.Applied)))
		}
	}
	var parts []string
	for _, node := range slices.Sorted(maps.Keys(unresponsive)) {
		parts = append(parts, fmt.Sprintf("%s is unresponsive in %s", node, health.FormatShards(unresponsive[node])))
	}
	parts = append(parts, lag...)
	if n := len(parts); n > maxLaggingShown {
		parts = append(parts[:maxLaggingShown], fmt.Sprintf("and %d more", n-maxLaggingShown))
	}
	return a.style.Bad(strings.Join(parts, "; "))
}

func entriesText(n uint64) string {
	if n == 1 {
		return "1 entry"
	}
	return fmt.Sprintf("%d entries", n)
}

func (a *app) lossText(n client.Node, l health.StopImpact) string {
	switch {
	case !n.Alive:
		return ""
	case l.None():
		return "nothing"
	case !l.Metadata:
		return a.style.Warn(health.FormatShards(l.Shards))
	case len(l.Shards) == 0:
		return a.style.Warn("metadata group")
	default:
		return a.style.Warn("metadata group, " + health.FormatShards(l.Shards))
	}
}

func (a *app) nodeRows(c client.Cluster, r health.Report) *output.Rows {
	rows := a.newTable("NODE", "STATE", "ALIVE", "ZONE", "METADATA", "REPLICAS", "LEADERS", "UNAVAILABLE IF STOPPED", "GRPC", "HTTP", "RAFT", "VERSION", "LEVEL", "FITNESS")
	for _, n := range c.Nodes {
		role := n.MetadataRole
		if n.ID == c.MetadataLeader {
			role = "leader"
		}
		alive, state := a.style.Good("yes"), string(n.State)
		if !n.Alive {
			alive = a.style.Bad("no")
		}
		if n.State != client.NodeActive {
			state = a.style.Warn(state)
		}
		replicas := strconv.Itoa(n.Replicas)
		if r.ShardsUnknown {
			replicas = output.Unknown
		}
		rows.Add(n.ID, state, alive, n.Zone, role, replicas, n.Leaders, a.lossText(n, r.StopImpacts[n.ID]),
			n.GRPCAddr, n.HTTPAddr, n.RaftAddr, n.Report.Version, levelText(n), a.fitnessText(c.Fitness[n.ID]))
	}
	return rows
}

// levelText returns the feature level that a node supports, or "" if it is unknown.
func levelText(n client.Node) string {
	if n.FeatureLevel == 0 {
		return ""
	}
	return strconv.FormatUint(uint64(n.FeatureLevel), 10)
}

func (a *app) shardRows(c client.Cluster, r health.Report) *output.Rows {
	rows := a.newTable("SHARD", "LEADER", "TERM", "COMMITTED", "LOG", "NOT UPLOADED", "REPLICAS (APPLIED)")
	lagging := make(map[string]bool)
	for _, b := range r.Lagging {
		lagging[fmt.Sprint(b.Shard, "/", b.Node)] = true
	}
	for _, sh := range c.Shards {
		var replicas []string
		for _, p := range sh.Replicas {
			applied := output.Unknown
			if p.AppliedIndex > 0 {
				applied = strconv.FormatUint(p.AppliedIndex, 10)
			}
			if p.Role != client.RoleVoter {
				applied += ", " + p.Role
			}
			text := fmt.Sprintf("%s (%s)", p.Node, applied)
			if lagging[fmt.Sprint(sh.Number, "/", p.Node)] {
				text = a.style.Bad(text)
			}
			replicas = append(replicas, text)
		}
		if slices.Contains(r.Unreported, sh.Number) {
			rows.Add(sh.Number, a.style.Bad(output.Unknown), output.Unknown, output.Unknown, output.Unknown, output.Unknown, strings.Join(replicas, ", "))
			continue
		}
		leader := a.leaderText(sh.Leader)
		if sh.Stalled {
			leader = a.style.Bad(sh.Leader + " (stalled)")
		}
		rows.Add(sh.Number, leader, sh.Term, sh.CommitIndex, output.Bytes(sh.LogBytes), output.Bytes(sh.UploadBacklogBytes), strings.Join(replicas, ", "))
	}
	return rows
}

// leaderText returns the id of a leader, or "none" if there is no leader.
func (a *app) leaderText(node string) string {
	return cmp.Or(node, a.style.Bad("none"))
}
