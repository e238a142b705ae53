package events

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/internal/ranges"
)

// Placeholders in the message of an event with a Key. Timeline replaces them.
const (
	// Witnesses stands for the nodes that recorded the event, such as "nodes n1 and n2".
	Witnesses = "{nodes}"
	// ShardList stands for the shards of the event, such as "shards 0-2".
	ShardList = "{shards}"
)

const (
	// mergeWindow is the longest time between two records of the same fact. It covers the delay of gossip and the skew
	// between the nodes' clocks.
	mergeWindow = 15 * time.Second
	// maxListed limits the nodes or shard ranges that a message lists. Beyond it, the message gives their number.
	maxListed = 6
)

// sighting is an event and the node that recorded it.
type sighting struct {
	*Event
	witness string
}

// Timeline combines the logs of several nodes, given by node id, into one list with the newest event first. A fact that
// several nodes recorded appears once, and elections with a common cause become one event.
func Timeline(logs map[string][]Event) []Event {
	var all, elections []sighting
	for _, node := range slices.Sorted(maps.Keys(logs)) {
		for i := range logs[node] {
			if e := &logs[node][i]; e.Election != nil {
				elections = append(elections, sighting{e, node})
			} else {
				all = append(all, sighting{e, node})
			}
		}
	}
	oldestFirst := func(a, b sighting) int { return a.Time.Compare(b.Time) }
	slices.SortStableFunc(all, oldestFirst)
	slices.SortStableFunc(elections, oldestFirst)
	out := append(mergeFacts(all), describeElections(elections)...)
	slices.SortStableFunc(out, func(a, b Event) int { return a.Time.Compare(b.Time) })
	slices.Reverse(out)
	return out
}

// fact is one occurrence of something, with all records of it, oldest first.
type fact []sighting

// includes reports whether s, which has the same key, is another record of this occurrence. A node records each
// occurrence once, so its second record about the same shards is a new occurrence.
func (f fact) includes(s sighting) bool {
	return len(f) > 0 && s.Time.Sub(f[len(f)-1].Time) <= mergeWindow && !slices.ContainsFunc(f, func(other sighting) bool {
		return other.witness == s.witness && slices.Equal(other.Shards, s.Shards)
	})
}

// event returns the earliest record, extended to the nodes and shards of all records.
func (f fact) event() Event {
	e := *f[0].Event
	if e.Key == "" {
		return e
	}
	var witnesses []string
	e.Shards = nil
	for _, s := range f {
		witnesses, e.Shards = append(witnesses, s.witness), append(e.Shards, s.Shards...)
		if s.Node != e.Node {
			e.Node = ""
		}
	}
	e.Shards = sortedSet(e.Shards)
	e.Message = strings.Replace(e.Message, Witnesses, formatNodes(witnesses), 1)
	e.Message = capitalize(strings.Replace(e.Message, ShardList, formatShards(e.Shards), 1))
	return e
}

func mergeFacts(sightings []sighting) []Event {
	var facts []fact
	latest := make(map[string]int) // index into facts, by key
	for _, s := range sightings {
		if i, ok := latest[s.Key]; ok && s.Key != "" && facts[i].includes(s) {
			facts[i] = append(facts[i], s)
			continue
		}
		latest[s.Key] = len(facts)
		facts = append(facts, fact{s})
	}
	out := make([]Event, len(facts))
	for i, f := range facts {
		out[i] = f.event()
	}
	return out
}

func sortedSet[T string | uint32](values []T) []T {
	return slices.Compact(slices.Sorted(slices.Values(values)))
}

// formatNodes returns text such as "node n1" or "nodes n1, n2 and n3".
func formatNodes(nodes []string) string {
	switch nodes = sortedSet(nodes); {
	case len(nodes) == 1:
		return "node " + nodes[0]
	case len(nodes) > maxListed:
		return fmt.Sprintf("%d nodes", len(nodes))
	default:
		return "nodes " + joinWithAnd(nodes)
	}
}

// formatShards returns text such as "shard 1" or "shards 0-2 and 5". The numbers must be sorted.
func formatShards(shards []uint32) string {
	switch parts := strings.Fields(ranges.Format(shards, " ")); {
	case len(shards) == 1:
		return "shard " + parts[0]
	case len(parts) > maxListed:
		return fmt.Sprintf("%d shards", len(shards))
	default:
		return "shards " + joinWithAnd(parts)
	}
}

func joinWithAnd(parts []string) string {
	if len(parts) < 2 {
		return strings.Join(parts, "")
	}
	return strings.Join(parts[:len(parts)-1], ", ") + " and " + parts[len(parts)-1]
}

func capitalize(s string) string {
	if s == "" || s[0] < 'a' || s[0] > 'z' {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}
