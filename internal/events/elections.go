package events

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// electionWindow is the longest time between two elections that are attributed to the same cause.
const electionWindow = 3 * time.Second

// Election is a change of leader in one Raft group, as one replica saw it. The event's Shards holds the shard, and is
// empty for the metadata group.
type Election struct {
	Term uint64
	// Leader and Previous are node ids. Previous is empty if the replica has not known a leader since it started.
	Leader, Previous string
	// Planned means that the previous leader transferred its leadership.
	Planned bool
	// Leaderless is how long the replica had no contact with a leader.
	Leaderless time.Duration
}

// metadataGroup stands for the metadata group among shard numbers.
const metadataGroup = -1

// election is an Election with its time and its Raft group.
type election struct {
	Election
	time  time.Time
	group int64
	// steppedDown means that the previous leader recorded the election itself, so it has not crashed.
	steppedDown bool
}

// cause returns a value that is equal for elections that one sentence can describe.
func (e election) cause() string {
	switch {
	case e.Planned:
		return "transfer"
	case e.steppedDown:
		return "resignation of " + e.Previous
	default:
		return "loss of " + e.Previous
	}
}

// describeElections returns one event for each burst of elections with a common cause. sightings is sorted by time.
func describeElections(sightings []sighting) []Event {
	var bursts []burst
	latest := make(map[string]int) // index into bursts, by cause
	for _, e := range distinctElections(sightings) {
		if i, ok := latest[e.cause()]; ok && bursts[i].includes(e) {
			bursts[i] = append(bursts[i], e)
			continue
		}
		latest[e.cause()] = len(bursts)
		bursts = append(bursts, burst{e})
	}
	out := make([]Event, len(bursts))
	for i, b := range bursts {
		out[i] = b.event()
	}
	return out
}

// distinctElections returns each election once. A term has at most one leader, so the group and the term identify an
// election. The earliest record counts, because a replica that was cut off learns of an election late. Later records
// only add what the earliest one does not know.
func distinctElections(sightings []sighting) []election {
	type id struct {
		group int64
		term  uint64
	}
	var out []election
	seen := make(map[id]int)
	for _, s := range sightings {
		e := election{*s.Election, s.Time, metadataGroup, s.witness == s.Election.Previous}
		if len(s.Shards) > 0 {
			e.group = int64(s.Shards[0])
		}
		i, ok := seen[id{e.group, e.Term}]
		if !ok {
			seen[id{e.group, e.Term}] = len(out)
			out = append(out, e)
			continue
		}
		first := &out[i]
		first.Planned = first.Planned || e.Planned
		if first.Previous == "" {
			first.Previous, first.Leaderless = e.Previous, e.Leaderless
		}
		first.steppedDown = first.steppedDown || e.steppedDown && e.Previous == first.Previous
	}
	return out
}

// burst is a series of elections with a common cause, at most one for each Raft group.
type burst []election

func (b burst) includes(e election) bool {
	return e.time.Sub(b[len(b)-1].time) <= electionWindow && !slices.ContainsFunc(b, func(other election) bool { return other.group == e.group })
}

func (b burst) event() Event {
	first := b[0]
	e := Event{Time: first.time, Kind: KindElection, Severity: Info, Shards: b.shards()}
	nowLeads := func(part burst) string { return "node " + part[0].Leader + " now leads " + part.groups() }
	longest := slices.MaxFunc(b, func(x, y election) int { return cmp.Compare(x.Leaderless, y.Leaderless) }).Leaderless
	outcome := fmt.Sprintf("After %s without a leader, %s.", FormatDuration(longest), b.list(nowLeads))
	switch {
	case first.Planned:
		e.Message = "Leadership moved in a planned transfer: " + b.list(func(part burst) string {
			text := fmt.Sprintf("node %s took over %s", part[0].Leader, part.groups())
			var from []string
			for _, e := range part {
				if e.Previous == "" {
					return text
				}
				from = append(from, e.Previous)
			}
			return text + " from " + formatNodes(from)
		}) + "."
	case first.Previous == "":
		e.Message = "Leaders were elected at startup: " + b.list(nowLeads) + "."
	case first.steppedDown: // Node stays empty, because either the leader or its followers may have failed
		e.Severity = Warning
		e.Message = fmt.Sprintf("Node %s stepped down as the leader of %s, because it lost contact with a majority of the replicas. %s",
			first.Previous, b.groups(), outcome)
	default:
		their := "their"
		if len(b) == 1 {
			their = "its"
		}
		e.Severity, e.Node = Warning, first.Previous
		e.Message = fmt.Sprintf("%s lost contact with %s leader, node %s. %s", capitalize(b.groups()), their, first.Previous, outcome)
	}
	return e
}

// list describes the elections that each node won.
func (b burst) list(describe func(wonByOneNode burst) string) string {
	byLeader := make(map[string]burst)
	var leaders []string
	for _, e := range b {
		byLeader[e.Leader], leaders = append(byLeader[e.Leader], e), append(leaders, e.Leader)
	}
	if leaders = sortedSet(leaders); len(leaders) > maxListed {
		return fmt.Sprintf("%d nodes now lead %s", len(leaders), b.groups())
	}
	parts := make([]string, len(leaders))
	for i, leader := range leaders {
		parts[i] = describe(byLeader[leader])
	}
	if len(parts) > 1 {
		parts[len(parts)-1] = "and " + parts[len(parts)-1]
	}
	return strings.Join(parts, ", ")
}

func (b burst) shards() []uint32 {
	var shards []uint32
	for _, e := range b {
		if e.group != metadataGroup {
			shards = append(shards, uint32(e.group))
		}
	}
	return sortedSet(shards)
}

// groups returns text such as "the metadata group and shards 2 and 5".
func (b burst) groups() string {
	switch shards := b.shards(); {
	case len(shards) == 0:
		return "the metadata group"
	case len(shards) < len(b):
		return "the metadata group and " + formatShards(shards)
	default:
		return formatShards(shards)
	}
}
