package clienttest

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/duetime"
)

const malformedFormat = "The due time %.80q in the header %s is malformed. It must be %s."

// queue has no background work. Each request first brings it up to date with updateLocked.
type queue struct {
	name   string
	config queueConfig
	// topics has the state of each partition, by number. A recreated topic is another key.
	topics map[*topic][]*sharePartition
	// redriven has the records of dead-letter topics that a redrive has covered.
	redriven map[letterPosition]bool
	// letterTopics has the topics to which the queue has written letters.
	letterTopics []*topic
	// turn selects the partition from which the next records come.
	turn int
}

// sharePartition is the state of a queue in one partition.
type sharePartition struct {
	topicPartition

	log *partition
	// generation is unique in the cluster, and changes with a reset.
	generation uint64
	// jobs holds the unsettled records below next, sorted by offset.
	jobs []*job
	next int64
}

type job struct {
	*streamhousev1.ConsumedRecord

	deliveries int32
	ordered    bool
	// suspect is set if the last delivery that has ended has expired.
	suspect bool
	// lock is 0 unless the record is locked. due is the end of the lock or of a delay.
	lock   uint64
	holder string
	due    time.Time
	// failure is the message of the dead letter, or empty if the record is not dead.
	failure string
}

// AdvanceQueues moves the clock of all queues forward, so that a test need not wait for delays, backoffs and locks to end.
func (c *Cluster) AdvanceQueues(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queueClockOffset += d
}

func (c *Cluster) nowLocked() time.Time { return time.Now().Add(c.queueClockOffset) }

func (p *partition) end() int64 { return p.start + int64(len(p.records)) }

// at returns the record at an offset, or nil if there is none.
func (p *partition) at(offset int64) *streamhousev1.ConsumedRecord {
	if offset < p.start || offset >= p.end() {
		return nil
	}
	return p.records[offset-p.start]
}

func (c *Cluster) newSharePartitionLocked(t *topic, number int, start int64) *sharePartition {
	c.lastQueueID++
	return &sharePartition{
		topicPartition: topicPartition{t.info.GetName(), int32(number)}, log: t.partitions[number], generation: c.lastQueueID, next: start,
	}
}

// queueLocked returns a queue that is up to date.
func (c *Cluster) queueLocked(name string) (*queue, error) {
	q, ok := c.queues[name]
	if !ok {
		return nil, Error(codes.NotFound, streamhousev1.ErrorReason_ERROR_REASON_GROUP_NOT_FOUND, "queue "+strconv.Quote(name)+" does not exist", nil)
	}
	c.updateLocked(q)
	return q, nil
}

// updateLocked follows the changes of the queue's topics, ends expired locks, and writes dead letters.
func (c *Cluster) updateLocked(q *queue) {
	maps.DeleteFunc(q.topics, func(t *topic, _ []*sharePartition) bool { return c.topics[t.info.GetName()] != t })
	for t, known := range q.topics {
		for number := len(known); number < len(t.partitions); number++ {
			q.topics[t] = append(q.topics[t], c.newSharePartitionLocked(t, number, 0))
		}
	}
	now := c.nowLocked()
	for _, p := range q.partitions() {
		p.next = max(p.next, p.log.start)
		p.jobs = slices.DeleteFunc(p.jobs, func(j *job) bool {
			if j.lock != 0 && !now.Before(j.due) {
				q.expire(j, len(p.jobs) == 1)
			}
			if j.failure != "" {
				return c.writeLetterLocked(q, p, j)
			}
			return j.lock == 0 && p.log.at(j.GetOffset()) == nil
		})
	}
}

// partitions returns the queue's partitions, sorted by topic and number.
func (q *queue) partitions() []*sharePartition {
	all := slices.Concat(slices.Collect(maps.Values(q.topics))...)
	slices.SortFunc(all, func(a, b *sharePartition) int { return compareTopicPartitions(a.topicPartition, b.topicPartition) })
	return all
}

// isolatedFrom returns the delivery count from which a suspect record is isolated.
func (q *queue) isolatedFrom() int64 { return max(q.config.number(configDeliveryLimit), 2) }

// expire ends a lock. A last delivery that was not isolated is repeated, because another record may have crashed the worker.
// That does not apply to a record that is alone in its partition.
func (q *queue) expire(j *job, alone bool) {
	if !alone && !j.suspect && int64(j.deliveries) >= q.isolatedFrom() {
		j.deliveries = int32(q.isolatedFrom()) - 1
	}
	q.release(j, j.due.Add(q.config.backoff(j.deliveries)), true)
}

func (q *queue) release(j *job, due time.Time, suspect bool) {
	j.lock, j.holder, j.due, j.suspect = 0, "", due, suspect
	if int64(j.deliveries) >= q.config.number(configDeliveryLimit) {
		j.failure = exhaustedMessage
	}
}

// admit turns the unread records of a partition into jobs.
func (q *queue) admit(p *sharePartition) {
	for ; p.next < p.log.end(); p.next++ {
		r := p.log.at(p.next)
		if only := header(r, redriveHeader); r == nil || only != "" && only != q.name {
			continue
		}
		j := &job{ConsumedRecord: r, ordered: r.Key != nil && q.config.text(configOrdering) == "key"}
		if q.config.text(configDelays) == "true" {
			q.schedule(j)
		}
		p.jobs = append(p.jobs, j)
	}
}

// schedule applies the due time of a new job. A malformed one fails the job, unless a redrive has written it.
func (q *queue) schedule(j *job) {
	for _, h := range slices.Backward(j.GetHeaders()) {
		if h.GetKey() != "streamhouse-deliver-at" {
			continue
		}
		if ms, ok := duetime.Parse(h.GetValue(), j.GetTimestampMs()); ok {
			j.due = time.UnixMilli(ms)
		} else if header(j.ConsumedRecord, redriveHeader) == "" {
			j.failure, j.ordered = fmt.Sprintf(malformedFormat, h.GetValue(), h.GetKey(), duetime.Forms), false
		}
		return
	}
}

// header returns the value of the last header with a key.
func header(r *streamhousev1.ConsumedRecord, key string) string {
	for _, h := range slices.Backward(r.GetHeaders()) {
		if h.GetKey() == key {
			return string(h.GetValue())
		}
	}
	return ""
}

func (p *sharePartition) find(offset int64) (index int, found bool) {
	return slices.BinarySearchFunc(p.jobs, offset, func(j *job, offset int64) int { return cmp.Compare(j.GetOffset(), offset) })
}

func (p *sharePartition) start() int64 {
	if len(p.jobs) > 0 {
		return p.jobs[0].GetOffset()
	}
	return p.next
}

// states yields each job with its state.
func (p *sharePartition) states(now time.Time) iter.Seq2[*job, streamhousev1.UnsettledState] {
	return func(yield func(*job, streamhousev1.UnsettledState) bool) {
		earlier := make(map[string]bool)
		for _, j := range p.jobs { // A redriven record waits for a later one of its key that is in flight.
			if j.ordered && (j.lock != 0 || j.failure != "") {
				earlier[string(j.GetKey())] = true
			}
		}
		for _, j := range p.jobs {
			state := streamhousev1.UnsettledState_UNSETTLED_STATE_READY
			switch {
			case j.failure != "":
				state = streamhousev1.UnsettledState_UNSETTLED_STATE_DEAD
			case j.lock != 0:
				state = streamhousev1.UnsettledState_UNSETTLED_STATE_LOCKED
			case j.ordered && earlier[string(j.GetKey())]:
				state = streamhousev1.UnsettledState_UNSETTLED_STATE_BLOCKED
			case j.due.After(now):
				state = streamhousev1.UnsettledState_UNSETTLED_STATE_DELAYED
			}
			if j.ordered {
				earlier[string(j.GetKey())] = true
			}
			if !yield(j, state) {
				return
			}
		}
	}
}
