package clienttest

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

const (
	// letterPrefix starts the keys of a dead letter's headers.
	letterPrefix     = "__dlq.errors."
	rejectedMessage  = "Offset rejected by client."
	exhaustedMessage = "Offset delivery count exceeded the threshold."
)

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
	letter := &streamhousev1.ConsumedRecord{Offset: log.end(), TimestampMs: c.nowLocked().UnixMilli()}
	add := func(key string, value any) {
		letter.Headers = append(letter.Headers, &streamhousev1.Header{Key: letterPrefix + key, Value: fmt.Append(nil, value)})
	}
	add("topic", p.topic)
	add("partition", p.partition)
	add("offset", j.GetOffset())
	add("group", q.name)
	add("delivery.count", j.deliveries)
	add("message", j.failure)
	if q.config.text(configLetterCopy) == "true" {
		letter.Key, letter.Value = j.Key, j.Value
	}
	log.records = append(log.records, letter)
	return true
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
		for _, log := range t.partitions {
			for ; q.redriven[log] < log.end(); q.redriven[log]++ {
				if letter := log.at(q.redriven[log]); letter != nil {
					n.c.requeueLocked(q, letter, res)
				}
			}
		}
		return nil
	})
}

func (c *Cluster) requeueLocked(q *queue, letter *streamhousev1.ConsumedRecord, res *streamhousev1.RedriveQueueResponse) {
	number, numberErr := strconv.ParseUint(header(letter, letterPrefix+"partition"), 10, 31)
	offset, offsetErr := strconv.ParseInt(header(letter, letterPrefix+"offset"), 10, 64)
	switch partitions := q.topics[c.topics[header(letter, letterPrefix+"topic")]]; {
	case header(letter, letterPrefix+"group") != q.name || numberErr != nil || offsetErr != nil:
		res.Skipped++
	case int(number) >= len(partitions) || partitions[number].log.at(offset) == nil:
		res.Deleted++
	default:
		res.Requeued++
		p := partitions[number]
		if i, found := p.find(offset); !found && offset < p.next {
			p.jobs = slices.Insert(p.jobs, i, &job{ConsumedRecord: p.log.at(offset)})
		}
	}
}
