package clienttest

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/deadletter"
	"github.com/streamhouse/streamhouse/internal/duetime"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	rejectedMessage  = deadletter.MessageRejected
	exhaustedMessage = deadletter.MessageExhausted
	// redriveHeader names the only queue that delivers a job that a redrive has written to its topic again.
	redriveHeader = "streamhouse-redrive-queue"
)

// letterPosition identifies a record of a dead-letter topic.
type letterPosition struct {
	log    *partition
	offset int64
}

// letterProblemLocked says why a topic cannot store dead letters, or returns "".
func (c *Cluster) letterProblemLocked(name string) string {
	const enable = "errors.deadletterqueue.group.enable"
	if t, ok := c.topics[name]; !ok || !slices.Contains([]string{"true", "t", "1"}, strings.ToLower(t.info.GetConfig()[enable])) {
		return "dead-letter topic " + name + " must exist and have the config " + enable + "=true"
	}
	return ""
}

// writeLetterLocked stores the letter of a dead record if the queue has a topic for it, and reports whether the record
// is settled.
func (c *Cluster) writeLetterLocked(q *queue, p *sharePartition, j *job) bool {
	name := q.config.text(configLetterTopic)
	if c.letterProblemLocked(name) != "" {
		return name == ""
	}
	logs := c.topics[name].partitions
	log := logs[int(p.partition)%len(logs)]
	letter := deadletter.Encode(&deadletter.Failure{
		Origin:     deadletter.Origin{Queue: q.name, Topic: p.topic, Partition: p.partition, Offset: j.GetOffset()},
		Partitions: len(c.topics[p.topic].partitions), Deliveries: int(j.deliveries), Message: j.failure, Original: p.log.at(j.GetOffset()),
	}, deadletter.Format{Copy: q.config.text(configLetterCopy) == "true"})
	letter.Offset, letter.TimestampMs = log.end(), c.nowLocked().UnixMilli()
	log.records = append(log.records, letter)
	return true
}

// countLetters returns how many jobs of the queue have a letter in a topic that no redrive has covered.
func (q *queue) countLetters(t *topic) int64 {
	jobs := make(map[deadletter.Job]bool)
	for _, log := range t.partitions {
		for offset := log.start; offset < log.end(); offset++ {
			if l, ok := deadletter.Parse(log.at(offset)); ok && l.Queue == q.name && !q.redriven[letterPosition{log, offset}] {
				jobs[l.Job()] = true
			}
		}
	}
	return int64(len(jobs))
}

// redrivenLocked returns the progress of a queue's redrives, which outlives the queue.
func (c *Cluster) redrivenLocked(name string) map[letterPosition]bool {
	if c.redriven == nil {
		c.redriven = make(map[string]map[letterPosition]bool)
	}
	if c.redriven[name] == nil {
		c.redriven[name] = make(map[letterPosition]bool)
	}
	return c.redriven[name]
}

// RedriveQueue covers all new letters in one response.
func (n *Node) RedriveQueue(_ context.Context, r *streamhousev1.RedriveQueueRequest) (*streamhousev1.RedriveQueueResponse, error) {
	return withQueue(n, "RedriveQueue", r.GetName(), func(q *queue, res *streamhousev1.RedriveQueueResponse) error {
		name := q.config.text(configLetterTopic)
		if name == "" {
			return invalidField("name", "queue %q has no dead-letter topic", q.name)
		}
		t, err := n.c.topicLocked(name)
		if err != nil {
			return err
		}
		rd := redrive{
			c: n.c, q: q, req: r, res: res, seen: make(map[deadletter.Job]bool),
			copiedKeys: make(map[[2]string]bool), heldKeys: make(map[[2]string]error),
		}
		for _, log := range t.partitions {
			err = cmp.Or(err, rd.coverLocked(log))
		}
		if err != nil && res.GetRequeued()+res.GetSkipped()+res.GetDeleted() > 0 { // The next request reports the error.
			res.NextPageToken, err = "more", nil
		}
		return err
	})
}

// redrive is one call of RedriveQueue.
type redrive struct {
	c    *Cluster
	q    *queue
	res  *streamhousev1.RedriveQueueResponse
	req  *streamhousev1.RedriveQueueRequest
	seen map[deadletter.Job]bool
	// copiedKeys has the topic and the key of each job of an ordered queue that was written again.
	copiedKeys map[[2]string]bool
	// heldKeys says why a letter of an ordered queue waits, by its topic and key. The later letters of that key wait too.
	heldKeys map[[2]string]error
}

// coverLocked returns why the first letter waits if the redrive is strict.
func (r *redrive) coverLocked(log *partition) (obstacle error) {
	for offset := log.start; offset < log.end(); offset++ {
		at := letterPosition{log, offset}
		if r.q.redriven[at] {
			continue
		}
		l, ok := deadletter.Parse(log.at(offset))
		if !ok || l.Queue != r.q.name || r.seen[l.Job()] {
			r.res.Skipped++
		} else if gone, err := r.deliverLocked(&l); err != nil && r.req.GetSkipUndeliverable() {
			r.res.Skipped++
		} else if err != nil {
			obstacle = cmp.Or(obstacle, r.hold(gone, err))
			continue
		}
		r.seen[l.Job()], r.q.redriven[at] = true, true
	}
	return obstacle
}

// hold counts a letter that must wait, or returns the cause if the redrive is strict.
func (r *redrive) hold(gone bool, cause error) error {
	switch {
	case r.req.GetStrict():
		return cause
	case gone:
		r.res.Deleted++
	default:
		r.res.Skipped++
	}
	r.res.Waiting, r.res.WaitingCause = r.res.GetWaiting()+1, cmp.Or(r.res.GetWaitingCause(), status.Convert(cause).Message())
	return nil
}

// deliverLocked returns why a job cannot be delivered now, and whether it then counts as deleted.
func (r *redrive) deliverLocked(l *deadletter.Letter) (gone bool, err error) {
	t, err := r.c.topicLocked(l.Topic)
	var original *streamhousev1.ConsumedRecord
	if err == nil && int(l.Partition) < len(t.partitions) {
		if stored := t.partitions[l.Partition].at(l.Offset); stored != nil && l.Matches(stored) {
			original = stored
		}
	}
	content, partitions := cmp.Or(original, l.Copy), r.q.topics[t]
	key, ordered := [2]string{l.Topic, string(content.GetKey())}, content.GetKey() != nil && r.q.config.text(configOrdering) == "key"
	dueMs, wellFormed := duetime.Parse([]byte(header(content, "streamhouse-deliver-at")), r.c.nowLocked().UnixMilli())
	early := wellFormed && dueMs > r.c.nowLocked().UnixMilli() && r.q.config.text(configDelays) == "true"
	switch {
	case content == nil, err != nil && !r.req.GetStrict() && !r.req.GetSkipUndeliverable():
		r.res.Deleted++
		return true, nil
	case err != nil:
		return true, err
	case partitions == nil:
		return false, invalidField("name", "queue %q does not consume topic %s; add it, or set skip_undeliverable", r.q.name, l.Topic)
	case r.heldKeys[key] != nil:
		return original == nil, r.heldKeys[key]
	case original == nil && l.Legacy && !r.req.GetAllowIncomplete():
		err = invalidField("allow_incomplete", "the original is gone, and the letter's copy lacks the headers of the job")
	case original != nil && !early && (!ordered || !r.copiedKeys[key]):
		p := partitions[l.Partition]
		if i, found := p.find(l.Offset); !found && l.Offset < p.next {
			p.jobs = slices.Insert(p.jobs, i, &job{ConsumedRecord: original, ordered: ordered})
		}
	case strings.Contains(t.info.GetConfig()["cleanup.policy"], "compact"):
		err = invalidField("name", "topic %s is compacted, so a copy could replace a newer record; produce the job yourself, and set skip_undeliverable", l.Topic)
	default:
		number := int(l.Partition) % len(t.partitions)
		if content.Key != nil && l.Partitions != len(t.partitions) {
			number = int(record.PartitionForKey(content.GetKey(), int32(len(t.partitions))))
		}
		log, again := t.partitions[number], proto.CloneOf(content)
		again.Headers = slices.DeleteFunc(again.GetHeaders(), func(h *streamhousev1.Header) bool { return h.GetKey() == redriveHeader })
		again.Offset, again.Headers = log.end(), append(again.Headers, &streamhousev1.Header{Key: redriveHeader, Value: []byte(r.q.name)})
		log.records, r.copiedKeys[key] = append(log.records, again), true
		r.res.Copied++
	}
	if err == nil {
		r.res.Requeued++
	} else if ordered && !r.req.GetSkipUndeliverable() {
		r.heldKeys[key] = err
	}
	return original == nil, err
}
