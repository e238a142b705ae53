package clients

import (
	"strings"
	"sync"
	"time"
)

// counter is an index into counts. Nodes exchange counts by index, so a new counter goes at the end.
type counter int

const (
	requests counter = iota
	failures
	writtenBytes
	readBytes
	writtenRecords
	writtenBatches
	readRecords
	newConnections
	newProducers
	throttledMs
	operations
	faults // the failures that the client has caused
	numCounters
)

type counts [numCounters]int64

// Row counts what one client does on this node. It is safe for concurrent use, and a nil *Row counts nothing. Its
// methods allocate only when the row first meets a topic or a group, and keep no reference to their arguments.
//
// A caller may keep a Row for any time. If the table has evicted it, its counts go to the row that has replaced it.
type Row struct {
	// Cache misses are most of the cost of counting, so the fields that every request uses are adjacent. mu guards all
	// fields but table, id and key.
	table       *Table
	mu          sync.Mutex
	evicted     bool
	connections int32
	lastSeenMs  int64
	topics      []topicEntry // sorted by name
	totals      counts

	id               string
	key              Key
	history          history
	exported         exportedCounts // the part of totals that the metrics include
	successor        *Row           // set on the first use after the eviction
	firstSeenMs      int64
	throttledUntilMs int64
	groups           []groupEntry // sorted by name
	lastFailure      *failure
}

// Failure describes a failed request. It has no message, because that could name hidden resources.
type Failure struct {
	// Reason is the name of a reason.Reason, or of a Kafka error that has none, such as INCONSISTENT_GROUP_PROTOCOL.
	Reason string
	// Field is the error's metadata entry "field", if it has one. It selects a more specific remedy.
	Field string
	// Topic and Group are what the request was about. Either may be empty, and neither has to exist.
	Topic, Group string
	// Fault is set if the client has caused the failure. An outage of the cluster is not its fault.
	Fault bool
	// Blocks is set for a fault that keeps the client from writing or reading, and Write if the request was a write.
	Blocks, Write bool
	// Unread is set if the request was rejected before the node knew its topic. It then keeps the topic and the group of a
	// last error with the same reason.
	Unread bool
}

type failure struct {
	reason, remedy, topic string
	group                 string // shares the memory of the row's entry, and goes with it
	timeMs                int64
	fault, blocks, write  bool
}

// lock locks and returns the row that counts for r, and marks it as active.
func (r *Row) lock() *Row {
	r.mu.Lock()
	for r.evicted {
		r = r.unlockAndFollow()
		r.mu.Lock()
	}
	r.table.clock.stamp(&r.lastSeenMs)
	return r
}

// unlockAndFollow returns the successor of an evicted row. The successor never changes, so that Attach and Detach reach
// the same row.
func (r *Row) unlockAndFollow() *Row {
	if r.successor == nil {
		r.mu.Unlock()
		next := r.table.find(r.key)
		r.mu.Lock()
		if r.successor == nil {
			r.successor = next
		}
	}
	defer r.mu.Unlock()
	return r.successor
}

func (r *Row) add(c counter) {
	if r == nil {
		return
	}
	r = r.lock()
	r.totals[c]++
	r.mu.Unlock()
}

// Key returns the row's key, whose fields are folded, truncated and valid UTF-8. It is empty for a nil row.
func (r *Row) Key() Key {
	if r == nil {
		return Key{}
	}
	return r.key
}

// CountRequest counts a request that neither writes, reads nor commits.
func (r *Row) CountRequest() { r.add(requests) }

// CountOperation counts a request that writes, reads or commits, whether it succeeds or not. A client is failing if
// its faults exceed half of these.
func (r *Row) CountOperation() {
	if r == nil {
		return
	}
	r = r.lock()
	r.totals[requests]++
	r.totals[operations]++
	r.mu.Unlock()
}

// CountProducer counts a new producer id without a transactional id.
func (r *Row) CountProducer() { r.add(newProducers) }

// CountConnection counts a new Kafka or gRPC connection. Call it once for each connection, in addition to Attach.
func (r *Row) CountConnection() { r.add(newConnections) }

// Attach adds an open connection, which protects the row from eviction. Call Detach on the same row when the connection
// closes or changes to another row.
func (r *Row) Attach() { r.addConnections(1) }

// Detach undoes one Attach.
func (r *Row) Detach() { r.addConnections(-1) }

func (r *Row) addConnections(n int32) {
	if r == nil {
		return
	}
	r = r.lock()
	r.connections += n
	r.mu.Unlock()
}

// CountWrite counts what the client has sent to a topic.
func (r *Row) CountWrite(topic string, bytes, records, batches int) {
	if r == nil {
		return
	}
	r = r.lock()
	r.totals[writtenBytes] += int64(bytes)
	r.totals[writtenRecords] += int64(records)
	r.totals[writtenBatches] += int64(batches)
	r.useTopicLocked(topic, wrote, bytes)
	r.mu.Unlock()
}

// CountRead counts what the client has received from a topic. Bytes and records may be counted in separate calls. A
// read that returned nothing still lists the client as a reader of the topic.
func (r *Row) CountRead(topic string, bytes, records int) {
	if r == nil {
		return
	}
	r = r.lock()
	r.totals[readBytes] += int64(bytes)
	r.totals[readRecords] += int64(records)
	r.useTopicLocked(topic, read, bytes)
	r.mu.Unlock()
}

// NameTopic records that a request has named a topic without writing or reading it. It ignores the empty name.
func (r *Row) NameTopic(topic string) {
	if r == nil || topic == "" {
		return
	}
	r = r.lock()
	r.useTopicLocked(topic, named, 0)
	r.mu.Unlock()
}

// UseGroup records that the client has used a consumer group or a queue. It ignores the empty name.
func (r *Row) UseGroup(group string) {
	if r == nil || group == "" {
		return
	}
	r = r.lock()
	r.useGroupLocked(group)
	r.mu.Unlock()
}

// CountThrottle counts that a quota delays the client for d from now. Delays that overlap count once, so that many
// connections with short delays do not add up to a long one.
func (r *Row) CountThrottle(d time.Duration) {
	if r == nil || d <= 0 {
		return
	}
	now := time.Now()
	until := now.Add(d).UnixMilli()
	r = r.lock()
	if until > r.throttledUntilMs {
		r.totals[throttledMs] += until - max(now.UnixMilli(), r.throttledUntilMs)
		r.throttledUntilMs = until
	}
	r.mu.Unlock()
}

// CountFailure counts a failed request. Call it once for each request.
func (r *Row) CountFailure(f Failure) {
	if r == nil {
		return
	}
	now, remedy := nowMs(), remedyOf(f)
	r = r.lock()
	defer r.mu.Unlock()
	r.totals[failures]++
	if f.Fault {
		r.totals[faults]++
	}
	if e := r.useTopicLocked(f.Topic, named, 0); e != nil && f.Blocks {
		// A list must be able to tell whether a success came before or after the failure.
		r.table.clock.expire(&e.lastMs[wrote])
		r.table.clock.expire(&e.lastMs[read])
	}
	group := r.useGroupLocked(f.Group)
	if r.lastFailure == nil {
		r.lastFailure = new(failure)
	}
	last := r.lastFailure
	if last.fault && !f.Fault && now-last.timeMs < rateWindow.Milliseconds() {
		return // An outage must not hide the mistake that a finding is about.
	}
	if f.Unread && f.Reason == last.reason {
		f.Topic, group = last.topic, last.group
	}
	last.timeMs, last.fault, last.remedy, last.group = now, f.Fault, remedy, group
	last.blocks, last.write = f.Blocks, f.Write
	keepName(&last.reason, f.Reason)
	keepName(&last.topic, f.Topic)
}

// keepName sets *kept to a copy of name, or to "" if the name cannot be listed.
func keepName(kept *string, name string) {
	switch {
	case *kept == name:
	case isListable(name):
		*kept = strings.Clone(name)
	default:
		*kept = ""
	}
}
