// Package events keeps a short history of what happened on a node, such as elections, failures and rebalances.
//
// Each node records what it sees in a Log, in memory. The broker collects the logs of all nodes and combines them into
// one timeline.
package events

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/internal/units"
)

// Kind is the category of an event.
type Kind string

// Kinds of event.
const (
	KindChange      Kind = "change"
	KindClient      Kind = "client"
	KindElection    Kind = "election"
	KindMirror      Kind = "mirror"
	KindNode        Kind = "node"
	KindQueue       Kind = "queue"
	KindRebalance   Kind = "rebalance"
	KindRepair      Kind = "repair"
	KindScaling     Kind = "scaling"
	KindStorage     Kind = "storage"
	KindTransaction Kind = "transaction"
	KindTrim        Kind = "trim"
)

// Severity says whether an event needs attention.
type Severity string

// Severities of an event.
const (
	Info    Severity = "info"
	Warning Severity = "warning"
	Error   Severity = "error"
)

const (
	// maxPerKind limits the events of each kind in a Log, so that rebalances cannot evict a node failure. Events
	// with Resources are limited for each type, so that changes to groups cannot evict the deletion of a topic.
	maxPerKind = 256
	// maxPerSubject limits the events about one resource, consumer group, node or shard within a kind, so that a group
	// that rebalances continuously evicts only its own events.
	maxPerSubject = 16
	// maxMessageBytes limits a message, which may quote an error or a client id.
	maxMessageBytes = 1280
	// maxSeriesGap is the longest time between two events of a series.
	maxSeriesGap = 5 * time.Minute
)

// Resource is something that a caller needs a permission to describe. Package auth defines the types.
type Resource struct {
	// An empty Name stands for all resources of the Type.
	Type, Name string
}

// Event is something that happened in the cluster.
type Event struct {
	Time     time.Time
	Kind     Kind
	Severity Severity
	// Message describes the event in full sentences.
	Message string
	// Node, Shards and Group are what the event is about. Each may be empty. Group is a consumer group or a queue, and
	// only callers that may describe it see the event.
	Node   string
	Shards []uint32
	Group  string
	// TransactionalID is set for KindTransaction. Only callers that may describe it see the event.
	TransactionalID string
	// Resources lists what an audited change names, starting with what it changed. Only callers that may describe all of
	// them see the event.
	Resources []Resource
	// Series is the same in events about one subject that repeat each other. A Log keeps the first and the latest of
	// them, and adds their number to the message of the latest.
	Series string
	// Key identifies a fact that several nodes record, or that one node records for several shards. Timeline merges
	// events with the same key that are close in time. Their Message may contain Witnesses and ShardList.
	Key string
	// Election is set instead of Message in an election that a replica records. Timeline writes the message.
	Election *Election

	repeats     int       // the number of earlier events in the series
	seriesStart time.Time // the time of the first of them
}

// category identifies the events that share the limit maxPerKind.
type category struct {
	kind         Kind
	resourceType string
}

func (e *Event) resource() Resource {
	if len(e.Resources) == 0 {
		return Resource{}
	}
	return e.Resources[0]
}

func (e *Event) sameSubject(other *Event) bool {
	if e.Kind == KindClient {
		return e.Key == other.Key
	}
	if r := e.resource(); r.Type != "" {
		return r.Name != "" && r == other.resource()
	}
	if e.Group != "" || other.Group != "" || e.TransactionalID != "" {
		return e.Group == other.Group && e.TransactionalID == other.TransactionalID
	}
	return e.Node == other.Node && slices.Equal(e.Shards, other.Shards)
}

// Log holds the most recent events of a node. It is safe for concurrent use. The zero value is an empty log, and a nil
// *Log discards all events.
type Log struct {
	mu    sync.Mutex
	lists map[category][]Event // oldest first
}

// Record adds an event, and evicts an older one if a limit is reached. Time defaults to now, and Severity to Info.
// Record does no I/O, so it may be called with locks held.
func (l *Log) Record(e Event) {
	if l == nil {
		return
	}
	if e.Time.IsZero() {
		e.Time = time.Now()
	}
	e.Time = e.Time.Round(0) // events from other nodes have no monotonic reading, and all must be ordered by one clock
	if e.Severity == "" {
		e.Severity = Info
	}
	if len(e.Message) > maxMessageBytes {
		e.Message = e.Message[:maxMessageBytes] + "..."
	}
	e.Message = strings.ToValidUTF8(e.Message, "?") // protobuf and JSON require valid UTF-8

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lists == nil {
		l.lists = make(map[category][]Event)
	}
	c := category{e.Kind, e.resource().Type}
	list := makeRoom(continueSeries(l.lists[c], &e), &e)
	l.lists[c] = append(list, e)
}

// continueSeries makes e the summary of its series, if the list has a recent event of it, and removes the summary
// that e replaces.
func continueSeries(list []Event, e *Event) []Event {
	if e.Series == "" {
		return list
	}
	e.seriesStart = e.Time
	for i := len(list) - 1; i >= 0 && e.Time.Sub(list[i].Time) <= maxSeriesGap; i-- {
		last := &list[i]
		if last.Series != e.Series || !last.sameSubject(e) {
			continue
		}
		e.repeats, e.seriesStart = last.repeats+1, last.seriesStart
		e.Message += fmt.Sprintf(" This is the latest of %d such events in %s.", e.repeats+1, FormatDuration(e.Time.Sub(e.seriesStart)))
		if last.repeats > 0 {
			return slices.Delete(list, i, i+1)
		}
		break
	}
	return list
}

// makeRoom evicts the oldest event about e's subject if the subject is at its limit, or else the oldest event of all if
// the list is full.
func makeRoom(list []Event, e *Event) []Event {
	count := 0
	for i := len(list) - 1; i >= 0; i-- {
		if !list[i].sameSubject(e) {
			continue
		}
		if count++; count == maxPerSubject {
			return slices.Delete(list, i, i+1)
		}
	}
	if len(list) == maxPerKind {
		return slices.Delete(list, 0, 1)
	}
	return list
}

// Events returns the events in the log, oldest first.
func (l *Log) Events() []Event {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	var all []Event
	for _, list := range l.lists {
		all = append(all, list...)
	}
	l.mu.Unlock()
	slices.SortStableFunc(all, func(a, b Event) int { return a.Time.Compare(b.Time) })
	return all
}

// FormatDuration formats the length of an outage for a message, such as 0.6s, 45s or 3h20m.
func FormatDuration(d time.Duration) string {
	if d < 10*time.Second {
		return fmt.Sprintf("%.1fs", d.Seconds())
	}
	return units.FormatAge(d)
}
