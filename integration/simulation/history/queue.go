package history

import (
	"fmt"
	"sync"
	"time"
)

// Queues records what the writers, workers and operators of queues do. Unlike a History, it spans recoveries. Its checks
// compare the clients' times with the nodes' timers, so all must use the same clock.
type Queues struct {
	start time.Time

	mu     sync.Mutex // guards the fields below, and those of all queues, jobs and deliveries
	queues []*Queue
	jobs   map[string]*Job
	// recoveries holds the time at which each recovery epoch but the first one started.
	recoveries []time.Duration
	// logs holds the committed records that remain at the end.
	logs map[Partition][]Record
	// copies names the queue for which a redrive has written a record of logs.
	copies map[Partition]map[int64]string
}

// NewQueues returns an empty history that starts now.
func NewQueues() *Queues {
	return &Queues{start: time.Now(), jobs: make(map[string]*Job), logs: make(map[Partition][]Record), copies: make(map[Partition]map[int64]string)}
}

// never is later than every event. Adding a delay to it does not overflow.
const never = time.Duration(1 << 60)

func (h *Queues) now() time.Duration { return time.Since(h.start) }

func (h *Queues) update(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

// Job is a record for the queues. Its value must be unique, and an empty key stands for null.
type Job struct {
	Write
	// Due is the time in the record's header, if it has one.
	Due time.Time
	// Removable is set if retention or compaction may remove the record. Compacted is set if compaction may.
	Removable, Compacted bool

	sent, committing time.Duration
	// stored is set if the job was acknowledged at offset, and no recovery may have lost it since.
	stored bool
	offset int64
}

// Send records that jobs are about to be written. They count as undecided until Committing is called.
func (h *Queues) Send(jobs ...*Job) {
	h.update(func() {
		for _, j := range jobs {
			j.sent, j.committing, h.jobs[j.Value] = h.now(), never, j
		}
	})
}

// Committing records that the request that makes jobs visible is about to be sent.
func (h *Queues) Committing(jobs ...*Job) {
	h.update(func() {
		for _, j := range jobs {
			j.committing = h.now()
		}
	})
}

// InTransaction stands for the base offset of committed jobs, which a recovery may abort even if they were uploaded.
const InTransaction = 1 << 60

// Acknowledged records that a batch or a commit has succeeded.
func (h *Queues) Acknowledged(base int64, jobs ...*Job) {
	h.update(func() {
		for i, j := range jobs {
			j.stored, j.offset = true, base+int64(i)
		}
	})
}

// Recover records a recovery that has kept the records below ends. All requests must have ended.
func (h *Queues) Recover(ends map[Partition]int64) {
	h.update(func() {
		h.recoveries = append(h.recoveries, h.now())
		for _, j := range h.jobs {
			j.stored = j.stored && j.offset < ends[j.Partition]
		}
		for _, q := range h.queues {
			q.redrivenBelow = 0
			for p, r := range q.resets {
				r.offset = min(r.offset, ends[p])
			}
		}
	})
}

// ReadBack records the committed records of a partition after the queues have drained.
func (h *Queues) ReadBack(p Partition, records []Record) { h.update(func() { h.logs[p] = records }) }

// Copied records that a redrive has written one of the records that were read back. Other queues must ignore it.
func (h *Queues) Copied(p Partition, offset int64, queue string) {
	h.update(func() {
		if h.copies[p] == nil {
			h.copies[p] = make(map[int64]string)
		}
		h.copies[p][offset] = queue
	})
}

// QueueRules holds the configs of a queue, which must not change.
type QueueRules struct {
	Name                                       string
	Lock, Backoff, MaxBackoff                  time.Duration
	Limit                                      int
	Committed, Delays, Ordered, HasDeadLetters bool
	// Automatic is set if the letters go to the automatic topics. Those of a Removable job are then deleted after their
	// redrive, and those of a Compacted job also with their original.
	Automatic bool
}

// Queue is the history of one queue, which consumes all jobs from the start.
type Queue struct {
	QueueRules
	h *Queues

	deliveries []*Delivery
	// failures holds the requests that may have locked records without returning them.
	failures []interval
	resets   map[Partition]*queueReset
	letters  []Letter
	// firstRedrive is when the first redrive started. A complete redrive of the last recovery epoch has covered the letters
	// below redrivenBelow.
	firstRedrive  time.Duration
	redrivenBelow int64
	// drained is nil unless the queue has reported that nothing is left.
	drained   Sample
	drainedAt time.Duration
	// dropped holds the totals of the drops that the drained queue has reported.
	dropped map[Partition]int64
}

type interval struct{ begin, end time.Duration }

type queueReset struct {
	at     time.Duration
	offset int64
	// after is the generation before the reset.
	after uint64
}

// Add adds a queue.
func (h *Queues) Add(rules QueueRules) *Queue {
	q := &Queue{
		QueueRules: rules, h: h, resets: make(map[Partition]*queueReset), dropped: make(map[Partition]int64), firstRedrive: never, drainedAt: never,
	}
	h.update(func() { h.queues = append(h.queues, q) })
	return q
}

// Sample holds what a client cannot see of a queue's partitions at one moment.
type Sample map[Partition]PartitionSample

// PartitionSample is a partition's entry in a Sample.
type PartitionSample struct {
	// Oldest and Newest are the lowest and the highest generation that any node considers current.
	Oldest, Newest uint64
	// Leadership changes whenever the partition may have a new leader.
	Leadership int
}

// ShareSession is the session of a Kafka worker. No other session may have its member id.
type ShareSession struct {
	// alive is when the last request that found the session was sent.
	alive time.Duration
	// closed is set if the worker has asked to close the session.
	closed bool
}

// Closing records that a worker is about to close its session, as opposed to losing it.
func (q *Queue) Closing(s *ShareSession) { q.h.update(func() { s.closed = true }) }

// Receive is a request for records.
type Receive struct {
	interval
	q             *Queue
	worker        string
	session       *ShareSession
	epoch         int
	before, after Sample
}

// Receive records the start of a request. session is nil for a native worker.
func (q *Queue) Receive(worker string, session *ShareSession, s Sample) *Receive {
	r := &Receive{q: q, worker: worker, session: session, before: s}
	q.h.update(func() { r.begin, r.epoch = q.h.now(), len(q.h.recoveries) })
	return r
}

// Unknown records that the request has failed, at least for one partition.
func (r *Receive) Unknown() {
	r.q.h.update(func() { r.q.failures = append(r.q.failures, interval{r.begin, r.q.h.now()}) })
}

// OK records the response.
func (r *Receive) OK(s Sample, deliveries ...*Delivery) {
	r.q.h.update(func() {
		r.end, r.after = r.q.h.now(), s
		if r.session != nil {
			r.session.alive = r.begin
		}
		for _, d := range deliveries {
			d.by = r
		}
		r.q.deliveries = append(r.q.deliveries, deliveries...)
	})
}

// Delivery is a record that a worker has received.
type Delivery struct {
	Partition Partition
	Record
	Count int

	by          *Receive
	settlements []*Settlement
}

// String identifies the record and the delivery.
func (d *Delivery) String() string {
	return fmt.Sprintf("%s@%d (%s, delivery %d)", d.Partition, d.Offset, d.Value, d.Count)
}

// Action is what a worker does with a delivery. The values are those of both protocols.
type Action int8

// The actions of a worker.
const (
	Accept Action = iota + 1
	Release
	Reject
	Renew
)

// String returns the name of the action.
func (a Action) String() string { return [...]string{"gap", "accept", "release", "reject", "renew"}[a] }

// Settlement is one attempt of an action. Its outcome is unknown unless OK or LockLost is called.
type Settlement struct {
	interval
	h       *Queues
	action  Action
	delay   time.Duration
	outcome outcome
}

// Settle records the start of an attempt. A positive delay replaces the queue's backoff.
func (d *Delivery) Settle(action Action, delay time.Duration) *Settlement {
	h := d.by.q.h
	s := &Settlement{interval: interval{h.now(), never}, h: h, action: action, delay: delay}
	h.update(func() { d.settlements = append(d.settlements, s) })
	return s
}

// OK records that the attempt has succeeded.
func (s *Settlement) OK() { s.h.update(func() { s.end, s.outcome = s.h.now(), succeeded }) }

// LockLost records the response that the worker does not hold the record.
func (s *Settlement) LockLost() { s.h.update(func() { s.end, s.outcome = s.h.now(), failed }) }

// Resetting records that a partition is about to be reset. That may happen once, and only before any recovery.
func (q *Queue) Resetting(p Partition, offset int64, s Sample) {
	q.h.update(func() { q.resets[p] = &queueReset{q.h.now(), offset, s[p].Newest} })
}

// Redriving records that a redrive is about to start.
func (q *Queue) Redriving() { q.h.update(func() { q.firstRedrive = min(q.firstRedrive, q.h.now()) }) }

// Redriven records that a redrive is complete, and that the letters below a position existed before it started.
func (q *Queue) Redriven(below int64) { q.h.update(func() { q.redrivenBelow = below }) }

// Letter is a dead letter. Partition and Record describe its original.
type Letter struct {
	Partition Partition
	Record
	// Position is the letter's own offset, and Written is its timestamp.
	Position int64
	Written  time.Time
}

// Dropped records how many records of a partition the drained queue reports as dropped.
func (q *Queue) Dropped(p Partition, records int64) { q.h.update(func() { q.dropped[p] = records }) }

// Drained records that the queue has reported no lag after all writes, and lists its letters in their order.
func (q *Queue) Drained(s Sample, letters []Letter) {
	q.h.update(func() { q.drained, q.drainedAt, q.letters = s, q.h.now(), letters })
}
