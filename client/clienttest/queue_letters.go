package clienttest

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/deadletter"
	"github.com/streamhouse/streamhouse/internal/duetime"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	rejectedMessage  = deadletter.MessageRejected
	exhaustedMessage = deadletter.MessageExhausted
	// letterPrefix precedes the name of a topic in that of its automatic dead-letter topic.
	letterPrefix = "__dead."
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
	name, automatic := q.config.letterTopic(p.topic), q.config.text(configLetterTopic) == ""
	switch {
	case name == "":
		return true
	case !automatic && c.letterProblemLocked(name) != "":
		return false
	case c.topics[name] == nil:
		c.createTopicLocked(name, 1, nil)
	}
	if !slices.Contains(q.letterTopics, c.topics[name]) {
		q.letterTopics = append(q.letterTopics, c.topics[name])
	}
	logs := c.topics[name].partitions
	log := logs[int(p.partition)%len(logs)]
	letter := deadletter.Encode(&deadletter.Failure{
		Origin:     deadletter.Origin{Queue: q.name, Topic: p.topic, Partition: p.partition, Offset: j.GetOffset()},
		Partitions: len(c.topics[p.topic].partitions), Deliveries: int(j.deliveries), Message: j.failure, Original: p.log.at(j.GetOffset()),
	}, deadletter.Format{Copy: automatic || q.config.text(configLetterCopy) == "true"})
	letter.Offset, letter.TimestampMs = log.end(), c.nowLocked().UnixMilli()
	log.records = append(log.records, letter)
	return true
}

// letterTopicsLocked returns the live topics that may have letters of a queue.
func (c *Cluster) letterTopicsLocked(q *queue) []*topic {
	topics := slices.DeleteFunc(slices.Clone(q.letterTopics), func(t *topic) bool {
		jobs, automatic := strings.CutPrefix(t.info.GetName(), letterPrefix)
		_, consumed := q.topics[c.topics[jobs]]
		return c.topics[t.info.GetName()] != t || automatic && !consumed
	})
	if t, ok := c.topics[q.config.text(configLetterTopic)]; ok && !slices.Contains(topics, t) {
		topics = append(topics, t)
	}
	return topics
}

// countLetters returns how many jobs of the queue have a letter in some topics that no redrive has covered.
func (q *queue) countLetters(topics []*topic) int64 {
	jobs := make(map[deadletter.Job]bool)
	for _, t := range topics {
		for _, log := range t.partitions {
			for offset := log.start; offset < log.end(); offset++ {
				if l, ok := deadletter.Parse(log.at(offset)); ok && l.Queue == q.name && !q.redriven[letterPosition{log, offset}] {
					jobs[l.Job()] = true
				}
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
		var err error
		topics := n.c.letterTopicsLocked(q)
		if name := q.config.text(configLetterTopic); name != "" {
			_, err = n.c.topicLocked(name)
		} else if len(topics) == 0 && q.config.text(configLetterEnable) == "false" {
			err = invalidField("name", "queue %q has no dead-letter topic", q.name)
		}
		if err != nil {
			return err
		}
		rd := redrive{
			c: n.c, q: q, req: r, res: res, seen: make(map[deadletter.Job]bool),
			copiedKeys: make(map[[2]string]bool), heldKeys: make(map[[2]string]error),
		}
		for _, t := range topics {
			for _, log := range t.partitions {
				err = cmp.Or(err, rd.coverLocked(t, log))
			}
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

// coverLocked returns why the first letter waits.
func (r *redrive) coverLocked(letters *topic, log *partition) (obstacle error) {
	for offset := log.start; offset < log.end(); offset++ {
		at := letterPosition{log, offset}
		if r.q.redriven[at] {
			continue
		}
		l, ok := deadletter.Parse(log.at(offset))
		if !ok || l.Queue != r.q.name {
			continue
		}
		if name, automatic := strings.CutPrefix(letters.info.GetName(), letterPrefix); automatic { // The topic may have a new name.
			l.Topic = name
		}
		if r.seen[l.Job()] {
			r.res.Skipped++
		} else if err := r.deliverLocked(&l); err != nil && r.req.GetSkipUndeliverable() {
			r.res.Skipped++
		} else if err != nil {
			obstacle = cmp.Or(obstacle, err)
			continue
		}
		r.seen[l.Job()], r.q.redriven[at] = true, true
	}
	return obstacle
}

// deliverLocked returns why a job cannot be delivered now.
func (r *redrive) deliverLocked(l *deadletter.Letter) error {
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
	delays := r.q.config.text(configDelays) == "true"
	early := delays && wellFormed && dueMs > r.c.nowLocked().UnixMilli()
	switch {
	case err != nil && len(r.c.trashLocked(l.Topic)) > 0:
		return err
	case content == nil:
		r.res.Deleted++
		return nil
	case err != nil:
		return err
	case partitions == nil:
		return invalidField("name", "queue %q does not consume topic %s; add it, or set skip_undeliverable", r.q.name, l.Topic)
	case r.heldKeys[key] != nil:
		return r.heldKeys[key]
	case delays && !wellFormed && !r.req.GetAllowIncomplete():
		err = invalidField("allow_incomplete", "the due time of the job is malformed")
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
	return err
}
