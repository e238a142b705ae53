package health

import (
	"maps"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
)

// checkPlacement adds the problems that result from where leaders, voters and consumer groups are. It adds none during
// the upgrade from a release that does not repair them, because a rolling upgrade waits for the state OK after each node.
func (list *problemList) checkPlacement(c client.Cluster) {
	if c.FeatureLevel < fsm.FeatureLevelSafeguards {
		return
	}
	list.checkListeners(c)
	list.checkZones(c)
	for _, l := range c.ShardLimits {
		if l.Used >= l.Limit {
			list.add(Degraded, "shard %d has %d %s, and rejects more because the limit is %d", l.Shard, l.Used, l.Name, l.Limit)
		}
	}
}

// checkListeners adds the leaders that some Kafka clients cannot reach. A follower needs no listener, which lets an
// operator add or remove a listener in a rolling restart.
func (list *problemList) checkListeners(c client.Cluster) {
	var served []map[string]string
	for _, n := range c.Nodes {
		if n.State != client.NodeDecommissioning {
			served = append(served, c.Listeners[n.ID])
		}
	}
	led := make(map[string][]uint32)
	for _, s := range c.Shards {
		led[s.Leader] = append(led[s.Leader], s.Number)
	}
	for _, n := range c.Nodes {
		if missing := fsm.MissingListeners(c.Listeners[n.ID], served); len(missing) > 0 && len(led[n.ID]) > 0 {
			list.add(Degraded, "%s leads %s but lacks the listener %s, so Kafka clients cannot reach it",
				n.ID, FormatShards(led[n.ID]), strings.Join(missing, " and "))
		}
	}
}

// checkZones adds the zones that a Raft group cannot do without. With fewer than three zones, that is unavoidable.
func (list *problemList) checkZones(c client.Cluster) {
	zoneOf, available := make(map[string]string), make(map[string]bool)
	var metadataZones []string
	for _, n := range c.Nodes {
		zoneOf[n.ID] = n.Zone
		if n.Zone != "" && n.Alive && n.State == client.NodeActive {
			available[n.Zone] = true
		}
		if n.MetadataRole == client.RoleVoter {
			metadataZones = append(metadataZones, n.Zone)
		}
	}
	if len(available) < replicationFactor {
		return
	}
	for _, zone := range slices.Sorted(maps.Keys(available)) {
		if needsZone(metadataZones, zone) {
			list.add(Degraded, "the metadata group would lose quorum without zone %s", zone)
		}
		var shards []uint32
		for _, s := range c.Shards {
			var zones []string
			for _, r := range s.Replicas {
				if r.Role == client.RoleVoter {
					zones = append(zones, zoneOf[r.Node])
				}
			}
			// A shard has a fourth voter for a moment whenever a replica moves.
			if len(zones) == replicationFactor && needsZone(zones, zone) {
				shards = append(shards, s.Number)
			}
		}
		if len(shards) > 0 {
			list.add(Degraded, "%s would lose quorum without zone %s", FormatShards(shards), zone)
		}
	}
}

// needsZone reports whether a zone has several of the voters, and the others are too few for a quorum. voters holds the
// zone of each voter.
func needsZone(voters []string, zone string) bool {
	others := len(slices.DeleteFunc(slices.Clone(voters), func(z string) bool { return z == zone }))
	return len(voters)-others > 1 && others < quorum(len(voters))
}
