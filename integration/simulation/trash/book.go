package trash

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/integration/simulation/history"
)

// ID is the UUID of a topic.
type ID [16]byte

// String returns the UUID in the form that selects a topic in a request.
func (id ID) String() string { return fmt.Sprintf("%x", id[:]) }

// Topic is the state of a live or a trashed topic.
type Topic struct {
	ID   ID
	Name string
	// Expires is zero if the topic is live.
	Expires time.Time
}

func (t Topic) live() bool { return t.Expires.IsZero() }

// interval is a period that includes both of its ends. A zero end means that it has not ended.
type interval struct{ begin, end time.Time }

func (i interval) overlaps(o interval) bool {
	return (o.end.IsZero() || !i.begin.After(o.end)) && (i.end.IsZero() || !o.begin.After(i.end))
}

// tenure is a period in which a node may have resolved a name to a topic.
type tenure struct {
	interval
	id   ID
	name string
}

// incarnation is what the book knows about one topic, under all of its names.
type incarnation struct {
	// last is the most recent observation, and goneAt is when an observation first lacked the topic.
	last   Topic
	goneAt time.Time
	// keptUntil is the earliest time at which the topic may expire, unless its permanent deletion was requested.
	keptUntil time.Time
	permanent bool
	logs      [Partitions]partitionLog
}

// partitionLog is what the clients have seen of a partition.
type partitionLog struct {
	// values holds the records of all reads by their offsets, including those of aborted transactions.
	values map[int64]string
	reads  []read
	// lostFrom is set if a recovery has truncated the partition. It is the offset at which the partition then ended.
	lostFrom *int64
	commits  []commit
}

// read is a read of a whole partition.
type read struct {
	interval
	endOffset int64
}

// contents is what a read of a whole partition has returned. Markers and retention leave offsets without a value.
type contents struct {
	values    map[int64]string
	endOffset int64
}

// Transaction is what the client knows about a transaction. Both fields are false if it is open or aborted.
type Transaction struct{ commitRequested, committed bool }

// commit is an attempt to commit an offset. Its interval does not end if the outcome is unknown.
type commit struct {
	interval
	offset int64
}

// fetch is a request for a committed offset, which is -1 if there was none. commits holds the earlier attempts to
// commit one.
type fetch struct {
	interval
	location
	name    string
	commits []commit
}

// Write is the attempt to write one record. Requests name the topic, so only a read reveals which one has the record.
type Write struct {
	Topic     string
	Partition int32
	Value     string

	interval
	producer     string
	target       *ID // set if the write does not name its topic
	acknowledged bool
	offset       int64
	// transaction is nil if the write is not transactional.
	transaction *Transaction
	// retried is set if an earlier attempt may arrive even after the acknowledgement, and in a later transaction.
	retried bool
	// recovered is set if a recovery has followed the write.
	recovered bool
	// deliveries holds the requests in which the queue returned the record. subscribed is set if one was in this
	// recovery epoch, and accepted if the worker has tried to accept the record.
	deliveries           []interval
	subscribed, accepted bool
}

// inFlight returns the period in which an attempt of the write may have been stored.
func (w *Write) inFlight() interval {
	if !w.acknowledged || w.retried {
		return interval{begin: w.begin}
	}
	return w.interval
}

// mustBeHidden reports whether no committed read may return the record yet.
func (w *Write) mustBeHidden() bool {
	return w.transaction != nil && !w.transaction.commitRequested && !w.retried
}

// mustBeVisible reports whether committed reads must return every stored copy of the record. A recovery aborts a
// transaction whose marker was not uploaded.
func (w *Write) mustBeVisible() bool {
	return w.transaction == nil || w.transaction.committed && !w.retried && !w.recovered
}

// book records what the clients were told. It is not safe for concurrent use.
type book struct {
	cfg    Config
	topics map[ID]*incarnation
	// observedAt is the start of the last observation.
	observedAt time.Time
	// tenures is in the order of their beginnings. The last call of noteNames has seen those in current.
	tenures, current []*tenure
	notedAt          time.Time
	writes           []*Write
	byValue          map[string]*Write
	fetches          []fetch
	// restores holds the attempts to restore a topic.
	restores   []*interval
	violations []history.Violation
	counts     map[string]int
}

func newBook(cfg Config) book {
	return book{cfg: cfg, topics: make(map[ID]*incarnation), byValue: make(map[string]*Write), counts: make(map[string]int)}
}

func (b *book) topic(id ID) *incarnation {
	if b.topics[id] == nil {
		b.topics[id] = new(incarnation)
	}
	return b.topics[id]
}

func (b *book) ids() []ID {
	return slices.SortedFunc(maps.Keys(b.topics), func(x, y ID) int { return slices.Compare(x[:], y[:]) })
}

func (b *book) report(kind history.Kind, topic any, partition int32, format string, args ...any) {
	v := history.Violation{
		Kind: kind, Partition: history.Partition{Topic: fmt.Sprint(topic), Number: partition}, Text: fmt.Sprintf(format, args...),
	}
	b.cfg.Logf("%s", v)
	b.violations = append(b.violations, v)
}

func (t *incarnation) keepUntil(at time.Time) {
	if at.After(t.keptUntil) {
		t.keptUntil = at
	}
}

// observe records all topics that existed at some moment since begin.
func (b *book) observe(begin time.Time, topics []Topic) {
	present, names := make(map[ID]bool), make(map[string]ID)
	for _, seen := range topics {
		t := b.topic(seen.ID)
		present[seen.ID] = true
		if other, taken := names[seen.Name]; seen.live() && taken {
			b.report(history.NameShared, seen.Name, -1, "the topics %s and %s are both live", other, seen.ID)
		} else if seen.live() {
			names[seen.Name] = seen.ID
		}
		if !t.goneAt.IsZero() {
			b.report(history.ExpiredAndRestored, seen.ID, -1, "the topic had expired by %s, but exists again", clock(t.goneAt))
		}
		if seen.live() && !t.last.live() { // its next deletion follows the restore
			t.keepUntil(b.observedAt.Add(b.cfg.Window))
		}
		t.keepUntil(seen.Expires)
		t.last, t.goneAt = seen, time.Time{}
	}
	for _, id := range b.ids() {
		t := b.topics[id]
		if present[id] || t.last.Name == "" || !t.goneAt.IsZero() {
			continue
		}
		if t.goneAt = time.Now(); t.permanent {
			continue
		}
		b.counts[Expiries]++
		if b.cfg.Watched && t.last.live() {
			b.report(history.ExpiredAndRestored, id, -1, "the topic was removed while it was live as %s", t.last.Name)
		}
	}
	b.observedAt = begin
}

// noteNames records the live topics that any node knew at some moment since begin. A name may have changed its topic at
// any time between two calls.
func (b *book) noteNames(begin time.Time, topics []Topic) {
	var current []*tenure
	for _, t := range topics {
		same := func(o *tenure) bool { return o.id == t.ID && o.name == t.Name }
		if !t.live() || slices.ContainsFunc(current, same) {
			continue
		}
		if i := slices.IndexFunc(b.current, same); i >= 0 {
			current = append(current, b.current[i])
			continue
		}
		started := &tenure{interval{begin: b.notedAt}, t.ID, t.Name}
		if b.cfg.Watched {
			started.begin = begin
		}
		b.tenures, current = append(b.tenures, started), append(current, started)
	}
	for _, t := range b.current {
		if !slices.Contains(current, t) {
			t.end = time.Now().Add(b.cfg.Lag)
		}
	}
	b.current, b.notedAt = current, begin
}

// candidates returns the topics that may have got a write.
func (b *book) candidates(w *Write) (ids []ID) {
	if w.target != nil {
		return []ID{*w.target}
	}
	for _, t := range b.tenures {
		if t.name == w.Topic && t.overlaps(w.inFlight()) && !slices.Contains(ids, t.id) {
			ids = append(ids, t.id)
		}
	}
	return ids
}

// addRead records the values that a partition had from its start to its end.
func (b *book) addRead(id ID, partition int32, during interval, got contents) {
	if b.mayBeDropped(id) {
		return
	}
	l, compared := &b.topic(id).logs[partition], int64(0)
	for _, r := range l.reads {
		compared = max(compared, min(r.endOffset, got.endOffset))
	}
	all := make(map[int64]string)
	maps.Copy(all, got.values)
	maps.Copy(all, l.values)
	for _, offset := range slices.Sorted(maps.Keys(all)) {
		was, now := l.values[offset], got.values[offset]
		// A node with stale metadata still serves the records that retention has deleted.
		expired := (was == "" || now == "") && b.mayHaveExpired(b.byValue[all[offset]], during.end)
		if offset < compared && was != now && !expired {
			b.report(history.NotRestored, id, partition, "offset %d was %q, and is now %q", offset, was, now)
			break
		}
	}
	if i := slices.IndexFunc(l.reads, func(r read) bool { return r.endOffset > got.endOffset && b.precedes(r.interval, during) }); i >= 0 {
		earlier := l.reads[i]
		b.report(history.NotRestored, id, partition, "it ended at offset %d at %s, and now ends at %d",
			earlier.endOffset, clock(earlier.end), got.endOffset)
	}
	l.values, l.reads = all, append(l.reads, read{during, got.endOffset})
}

// addCommittedRead compares a committed read that has just ended with the outcomes of the transactions.
func (b *book) addCommittedRead(id ID, partition int32, got contents) {
	if b.mayBeDropped(id) {
		return
	}
	stored := b.topic(id).logs[partition].values
	for _, offset := range slices.Sorted(maps.Keys(stored)) {
		switch w, visible := b.byValue[stored[offset]], got.values[offset] != ""; {
		case w == nil || offset >= got.endOffset:
		case visible && w.mustBeHidden():
			b.report(history.AbortedRead, id, partition, "offset %d is %q, whose transaction was not committed", offset, w.Value)
		case !visible && w.mustBeVisible() && !b.mayHaveExpired(w, time.Now()):
			b.report(history.NotRestored, id, partition, "a committed read lacks %q at offset %d", w.Value, offset)
		}
	}
}

// mayHaveExpired reports whether retention may have deleted a record by a given time. w may be nil. The margin covers
// an object that was named before it got the record.
func (b *book) mayHaveExpired(w *Write, at time.Time) bool {
	return w != nil && b.cfg.Retention > 0 && at.Sub(w.begin) >= b.cfg.Retention*3/4
}

// mayBeDropped reports whether the shards may have dropped a topic. A node with stale metadata then finds it empty.
func (b *book) mayBeDropped(id ID) bool {
	t := b.topic(id)
	return !t.goneAt.IsZero() || t.permanent && !b.cfg.Watched
}

// precedes reports whether a read must reflect an earlier operation.
func (b *book) precedes(operation, read interval) bool {
	return !operation.end.IsZero() && operation.end.Add(b.cfg.Lease).Before(read.begin)
}

// recover records a recovery from the bucket; see Workload.Recover.
func (b *book) recover(topics []Topic, ends map[ID][Partitions]int64) {
	for _, w := range b.writes {
		w.recovered, w.subscribed = true, false
	}
	for id, t := range b.topics {
		for number := range t.logs {
			l := &t.logs[number]
			if l.commits = nil; ends != nil {
				end := ends[id][number]
				l.lostFrom = &end
				maps.DeleteFunc(l.values, func(offset int64, _ string) bool { return offset >= end })
				for i := range l.reads {
					l.reads[i].endOffset = min(l.reads[i].endOffset, end)
				}
			}
		}
		if ends != nil {
			t.last, t.goneAt, t.keptUntil = Topic{}, time.Time{}, time.Time{}
		}
	}
	if ends != nil {
		b.observe(time.Now(), topics)
	}
}

func clock(t time.Time) string { return t.UTC().Format("15:04:05.000") }
