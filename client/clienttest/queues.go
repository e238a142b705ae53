package clienttest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// queuePageSize keeps pages small, so that clients need several requests.
const queuePageSize = 3

// withQueue serves a request about an existing queue. fill runs with the cluster locked.
func withQueue[Res any](n *Node, method, name string, fill func(*queue, *Res) error) (*Res, error) {
	if err := n.beginRequestAndLock(method); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	q, err := n.c.queueLocked(name)
	if err != nil {
		return nil, err
	}
	res := new(Res)
	return res, fill(q, res)
}

// CreateQueue creates a queue.
func (n *Node) CreateQueue(_ context.Context, r *streamhousev1.CreateQueueRequest) (*streamhousev1.CreateQueueResponse, error) {
	if err := n.beginRequestAndLock("CreateQueue"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	switch name := r.GetName(); {
	case name == "" || strings.HasSuffix(name, ".redrive"):
		return nil, invalidField("name", "must not be empty or end with .redrive")
	case len(r.GetTopics()) == 0:
		return nil, invalidField("topics", "a queue needs at least one topic")
	case n.c.queues[name] != nil:
		return nil, Error(codes.AlreadyExists, streamhousev1.ErrorReason_ERROR_REASON_QUEUE_EXISTS, "queue "+strconv.Quote(name)+" already exists", nil)
	case slices.Contains(n.c.groupNamesLocked(), name):
		return nil, groupError(streamhousev1.ErrorReason_ERROR_REASON_WRONG_GROUP_TYPE, strconv.Quote(name)+" is a consumer group")
	}
	q := &queue{
		name: r.GetName(), topics: make(map[*topic][]*sharePartition), redriven: n.c.redrivenLocked(r.GetName()),
		config: queueConfig{
			configStart: "earliest", configIsolation: "read_committed", configDelays: "true", configBackoffMs: "1000", configDeliveryLimit: "10",
			configLetterCopy: "true", configLetterRetain: "true", configBacklogRetain: "true",
		},
	}
	if err := n.c.alterLocked(q, &streamhousev1.AlterQueueRequest{SetConfig: r.GetConfig(), AddTopics: r.GetTopics()}); err != nil {
		return nil, err
	}
	n.c.queues[q.name] = q
	return &streamhousev1.CreateQueueResponse{}, nil
}

// AlterQueue changes the configs and the topics of a queue.
func (n *Node) AlterQueue(_ context.Context, r *streamhousev1.AlterQueueRequest) (*streamhousev1.AlterQueueResponse, error) {
	return withQueue(n, "AlterQueue", r.GetName(), func(q *queue, _ *streamhousev1.AlterQueueResponse) error { return n.c.alterLocked(q, r) })
}

func (c *Cluster) alterLocked(q *queue, r *streamhousev1.AlterQueueRequest) error {
	config, topics := maps.Clone(q.config), maps.Clone(q.topics)
	maps.Copy(config, r.GetSetConfig())
	for _, name := range r.GetUnsetConfig() {
		delete(config, name)
	}
	if err := config.validate(); err != nil {
		return err
	}
	for _, name := range r.GetRemoveTopics() {
		delete(topics, c.topics[name])
	}
	for _, name := range r.GetAddTopics() {
		t, err := c.topicLocked(name)
		if err != nil {
			return err
		}
		for number := len(topics[t]); number < len(t.partitions); number++ {
			p := c.newSharePartitionLocked(t, number, 0)
			if config.text(configStart) == "latest" {
				p.next = p.log.end()
			}
			topics[t] = append(topics[t], p)
		}
	}
	letters := config.text(configLetterTopic)
	if topics[c.topics[letters]] != nil {
		return invalidField("config", "the queue would consume its own dead letters")
	}
	if problem := c.letterProblemLocked(letters); problem != "" && r.GetSetConfig()[configLetterTopic] != "" {
		return invalidField("config", "%s", problem)
	}
	q.config, q.topics = config, topics
	return nil
}

// DeleteQueue deletes a queue.
func (n *Node) DeleteQueue(_ context.Context, r *streamhousev1.DeleteQueueRequest) (*streamhousev1.DeleteQueueResponse, error) {
	return withQueue(n, "DeleteQueue", r.GetName(), func(q *queue, _ *streamhousev1.DeleteQueueResponse) error {
		delete(n.c.queues, q.name)
		return nil
	})
}

// ResetQueue restarts partitions at other offsets.
func (n *Node) ResetQueue(_ context.Context, r *streamhousev1.ResetQueueRequest) (*streamhousev1.ResetQueueResponse, error) {
	return withQueue(n, "ResetQueue", r.GetName(), func(q *queue, res *streamhousev1.ResetQueueResponse) error {
		selected, err := q.selectPartitions(r.GetTopic(), r.GetPartitions())
		for _, p := range selected {
			offset := max(r.GetOffset(), p.log.start)
			for offset < p.log.end() && (r.GetLatest() || p.log.at(offset).GetTimestampMs() < r.GetTimestampMs()) {
				offset++
			}
			if offset > p.log.end() {
				return Error(codes.OutOfRange, streamhousev1.ErrorReason_ERROR_REASON_OFFSET_OUT_OF_RANGE, fmt.Sprintf("offset %d is out of range", offset), nil)
			}
			read, _ := p.find(offset)
			res.Partitions = append(res.Partitions, &streamhousev1.QueueReset{
				Topic: p.topic, Partition: p.partition, PreviousOffset: p.start(), Offset: offset, Skipped: int64(read) + max(offset-p.next, 0),
			})
		}
		if !r.GetDryRun() {
			for i, p := range selected {
				*p = *n.c.newSharePartitionLocked(n.c.topics[p.topic], int(p.partition), res.Partitions[i].GetOffset())
			}
		}
		return err
	})
}

func (q *queue) selectPartitions(topic string, numbers []int32) ([]*sharePartition, error) {
	if topic == "" && len(numbers) == 0 {
		return q.partitions(), nil
	}
	selected := slices.DeleteFunc(q.partitions(), func(p *sharePartition) bool {
		return p.topic != topic || len(numbers) > 0 && !slices.Contains(numbers, p.partition)
	})
	if len(selected) < max(len(numbers), 1) {
		return nil, invalidField("topic", "queue %q does not consume these partitions of topic %q", q.name, topic)
	}
	return selected, nil
}

// page returns the part of all that a request selects, and the token for the rest.
func page[T any](all []T, size int32, token string) (part []T, next string) {
	start, _ := strconv.ParseUint(token, 10, 31) // The first request has no token.
	part = all[min(int(start), len(all)):]
	if n := min(cmp.Or(max(int(size), 0), queuePageSize), queuePageSize); n < len(part) {
		return part[:n], strconv.Itoa(int(start) + n)
	}
	return part, ""
}

// ListQueues returns a page of all queues.
func (n *Node) ListQueues(_ context.Context, r *streamhousev1.ListQueuesRequest) (*streamhousev1.ListQueuesResponse, error) {
	if err := n.beginRequestAndLock("ListQueues"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	names, next := page(slices.Sorted(maps.Keys(n.c.queues)), r.GetPageSize(), r.GetPageToken())
	res := &streamhousev1.ListQueuesResponse{NextPageToken: next}
	for _, name := range names {
		n.c.updateLocked(n.c.queues[name])
		res.Queues = append(res.Queues, n.c.summaryLocked(n.c.queues[name]))
	}
	return res, nil
}

// DescribeQueue returns the state of a queue, without the age of its oldest record, its drops and its deleted topics.
func (n *Node) DescribeQueue(_ context.Context, r *streamhousev1.DescribeQueueRequest) (*streamhousev1.DescribeQueueResponse, error) {
	return withQueue(n, "DescribeQueue", r.GetName(), func(q *queue, res *streamhousev1.DescribeQueueResponse) error {
		res.Summary = n.c.summaryLocked(q)
		for _, name := range slices.Sorted(maps.Keys(queueConfigs)) {
			_, isSet := q.config[name]
			res.Configs = append(res.Configs, &streamhousev1.QueueConfig{Name: name, Value: q.config.text(name), IsSet: isSet})
		}
		letters := q.config.text(configLetterTopic)
		for _, p := range q.partitions() {
			out := &streamhousev1.QueuePartition{Topic: p.topic, Partition: p.partition, StartOffset: p.start(), EndOffset: p.log.end(), Counts: n.c.countLocked(p)}
			if out.GetCounts().GetDead() > 0 {
				out.DeadLetterError = n.c.letterProblemLocked(letters)
			}
			res.Partitions = append(res.Partitions, out)
		}
		res.DeadLetters = res.GetSummary().DeadLetters
		return nil
	})
}

func (c *Cluster) summaryLocked(q *queue) *streamhousev1.QueueSummary {
	s := &streamhousev1.QueueSummary{Name: q.name, Counts: c.countLocked(q.partitions()...), DeadLetterTopic: q.config.text(configLetterTopic)}
	for t := range q.topics {
		s.Topics = append(s.Topics, t.info.GetName())
	}
	slices.Sort(s.Topics)
	topics := c.letterTopicsLocked(q)
	if s.GetDeadLetterTopic() == "" && len(s.GetTopics()) > 0 {
		i := slices.IndexFunc(s.GetTopics(), func(name string) bool { return c.topics[letterPrefix+name] != nil })
		s.DeadLetterTopic = q.config.letterTopic(s.GetTopics()[max(i, 0)])
	}
	if len(topics) > 0 || strings.HasPrefix(s.GetDeadLetterTopic(), letterPrefix) {
		s.DeadLetters = new(q.countLetters(topics))
	}
	return s
}

func (c *Cluster) countLocked(partitions ...*sharePartition) *streamhousev1.QueueCounts {
	counts := &streamhousev1.QueueCounts{}
	byState := []*int64{nil, &counts.Ready, &counts.Locked, &counts.Delayed, &counts.Blocked, &counts.Dead}
	for _, p := range partitions {
		counts.Ready += p.log.end() - p.next
		for _, state := range p.states(c.nowLocked()) {
			*byState[state]++
		}
	}
	return counts
}

// ListUnsettled returns a page of the records that the queue has read but not settled.
func (n *Node) ListUnsettled(_ context.Context, r *streamhousev1.ListUnsettledRequest) (*streamhousev1.ListUnsettledResponse, error) {
	return withQueue(n, "ListUnsettled", r.GetName(), func(q *queue, res *streamhousev1.ListUnsettledResponse) error {
		var numbers []int32
		if r.Partition != nil {
			numbers = []int32{r.GetPartition()}
		}
		selected, err := q.selectPartitions(r.GetTopic(), numbers)
		for _, p := range selected {
			for j, state := range p.states(n.c.nowLocked()) {
				if state != cmp.Or(r.GetState(), state) {
					continue
				}
				u := &streamhousev1.UnsettledRecord{Topic: p.topic, Partition: p.partition, Offset: j.GetOffset(), State: state, DeliveryCount: j.deliveries, Holder: j.holder}
				if j.lock != 0 || state == streamhousev1.UnsettledState_UNSETTLED_STATE_DELAYED {
					u.DueMs = j.due.UnixMilli()
				}
				res.Records = append(res.Records, u)
			}
		}
		res.Records, res.NextPageToken = page(res.Records, r.GetPageSize(), r.GetPageToken())
		return err
	})
}
