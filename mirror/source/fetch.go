package source

import (
	"context"
	"errors"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm"
)

const (
	// fetchTimeout limits one fetch, including its wait behind other fetches on the same connection.
	fetchTimeout = 30 * time.Second
	// backlogWait is how long a broker gets to load records that it is known to have. Some abandon the read after that.
	backlogWait = 2 * time.Second
	// lastFetchByName is the last version of Fetch that identifies topics by their names.
	lastFetchByName = 12
)

// ErrOtherTopic means that the source's topic was deleted and created again.
var ErrOtherTopic = errors.New("the source's topic was deleted and created again")

// FetchTarget is a partition in one leader epoch. Its fetches fail once the partition has another epoch.
type FetchTarget struct {
	TopicPartition

	TopicID             [16]byte
	Leader, LeaderEpoch int32
	// Offset is the first offset to fetch.
	Offset int64
	// MayEndEmpty means that compaction may have removed all batches before the partition's last stable offset. Only an
	// operator can confirm that. It is false for StreamHouse, which keeps a last batch.
	MayEndEmpty bool
	// MayExpire means that retention may have deleted records behind a job that waits in a queue.
	MayExpire bool
}

// IsStreamHouse reports whether the source is a StreamHouse cluster, judging by the form of its ID.
func (m *Metadata) IsStreamHouse() bool {
	_, err := ulid.ParseStrict(m.ClusterID)
	return err == nil
}

// FetchTarget finds the source of a mirrored topic's partition. The error wraps ErrOtherTopic if the topic's ID has changed.
func (m *Metadata) FetchTarget(t *fsm.Topic, partition int32) (FetchTarget, error) {
	found, want := m.Topics[t.Name], t.Mirror.GetSourceTopicId()
	switch {
	case found.Err != nil:
		return FetchTarget{}, found.Err
	case found.Replaces(t):
		return FetchTarget{}, Errorf("%w: its ID is %x; expected %x", ErrOtherTopic, found.ID, want)
	case int(partition) >= len(found.Partitions):
		return FetchTarget{}, Errorf("the source's topic %s has no partition %d", t.Name, partition)
	}
	p := found.Partitions[partition]
	if p.Leader < 0 {
		return FetchTarget{}, Errorf("partition %d of the source's topic %s has no leader", partition, t.Name)
	}
	return FetchTarget{
		TopicPartition: TopicPartition{t.Name, partition}, TopicID: found.ID, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch,
		MayEndEmpty: !m.IsStreamHouse() && t.EffectiveConfig().Compacted,
		MayExpire:   m.IsStreamHouse() && t.EffectiveConfig().RetentionMs != fsm.Unlimited,
	}, nil
}

// Fetched is the response to a fetch.
type Fetched struct {
	// Partitions has one element for each target. An element is nil if the broker has omitted it, as it does to throttle.
	Partitions []*kmsg.FetchResponseTopicPartition
	// ByName means that the broker did not check the topics' IDs.
	ByName bool
}

// fetchByName is a request for topics without IDs, which exist even on new brokers until their cluster is upgraded.
type fetchByName struct{ *kmsg.FetchRequest }

// MaxVersion implements kmsg.Request.
func (fetchByName) MaxVersion() int16 { return lastFetchByName }

// Fetch reads the committed batches of partitions that have the same leader. The broker fills maxBytes in the order of the
// targets, and exceeds it only for the first batch. Fetch does not retry. It does not wait for records either, because
// these fetches share one connection, on which the broker serves one at a time.
func (c *Client) Fetch(ctx context.Context, targets []FetchTarget, maxBytes int) (Fetched, error) {
	return c.fetch(ctx, targets, maxBytes, maxBytes, 0)
}

// FetchBacklog is like Fetch for partitions that are known to have more records, and reads at most partitionBytes of each.
// It gives the broker time to load them, on a connection that Fetch does not use.
func (c *Client) FetchBacklog(ctx context.Context, targets []FetchTarget, maxBytes, partitionBytes int) (Fetched, error) {
	reader, release, err := c.borrowReader(targets[0].Leader)
	if err != nil {
		return Fetched{}, err
	}
	defer release()
	return reader.fetch(ctx, targets, maxBytes, min(partitionBytes, maxBytes), backlogWait)
}

func (c *Client) fetch(ctx context.Context, targets []FetchTarget, maxBytes, partitionBytes int, wait time.Duration) (Fetched, error) {
	r := kmsg.NewPtrFetchRequest()
	r.IsolationLevel, r.MinBytes, r.MaxBytes, r.MaxWaitMillis = 1, 1, int32(maxBytes), int32(wait.Milliseconds())
	req := kmsg.Request(r)
	index, names := make(map[TopicPartition]int, len(targets)), make(map[[16]byte]string)
	for i, t := range targets {
		if i == 0 || t.Topic != targets[i-1].Topic {
			r.Topics = append(r.Topics, kmsg.FetchRequestTopic{Topic: t.Topic, TopicID: t.TopicID})
		}
		if t.TopicID == [16]byte{} {
			req = fetchByName{r}
		}
		p, topic := kmsg.NewFetchRequestTopicPartition(), &r.Topics[len(r.Topics)-1]
		p.Partition, p.CurrentLeaderEpoch, p.FetchOffset, p.PartitionMaxBytes = t.Partition, t.LeaderEpoch, t.Offset, int32(partitionBytes)
		topic.Partitions = append(topic.Partitions, p)
		index[t.TopicPartition], names[t.TopicID] = i, t.Topic
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	sentAt := time.Now()
	raw, err := c.Broker(targets[0].Leader).Request(ctx, req)
	if err != nil {
		if until, ok := c.throttledUntil.Load(targets[0].Leader); ok && ctx.Err() != nil && until.(time.Time).After(sentAt) {
			err = Errorf("%w: %w", ErrThrottled, ctx.Err())
		}
		return Fetched{}, err
	}
	res := raw.(*kmsg.FetchResponse)
	if res.ThrottleMillis > 0 {
		c.throttledUntil.Store(targets[0].Leader, time.Now().Add(time.Duration(res.ThrottleMillis)*time.Millisecond))
	}
	f := Fetched{Partitions: make([]*kmsg.FetchResponseTopicPartition, len(targets)), ByName: res.Version <= lastFetchByName}
	for _, t := range res.Topics {
		if !f.ByName {
			t.Topic = names[t.TopicID]
		}
		for k := range t.Partitions {
			if i, ok := index[TopicPartition{t.Topic, t.Partitions[k].Partition}]; ok {
				f.Partitions[i] = &t.Partitions[k]
			}
		}
	}
	return f, CodeError(res.ErrorCode, "fetch")
}

// LogStarts is like Offsets for partitions that have the same leader. It asks only that broker, so no other can delay it.
// A partition fails if it no longer has its target's topic ID and leader epoch.
func (c *Client) LogStarts(ctx context.Context, targets ...FetchTarget) (map[TopicPartition]Offset, error) {
	var topics []string
	var partitions []TopicPartition
	for _, t := range targets {
		topics, partitions = append(topics, t.Topic), append(partitions, t.TopicPartition)
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	m, err := c.BrokerMetadata(ctx, targets[0].Leader, topics...)
	if err != nil {
		return nil, err
	}
	starts := listOffsets(ctx, c.Broker(targets[0].Leader), m, LogStart, partitions)
	for _, t := range targets {
		if starts[t.TopicPartition].Err == nil && (m.Topics[t.Topic].ID != t.TopicID || m.partition(t.TopicPartition).LeaderEpoch != t.LeaderEpoch) {
			starts[t.TopicPartition] = Offset{-1, Errorf("the leader of %s has changed at the source", t.describe())}
		}
	}
	return starts, nil
}
