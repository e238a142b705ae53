package source

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
)

// Position selects one of a partition's offsets.
type Position int

// The positions.
const (
	LogStart Position = iota
	HighWatermark
	// LastStable is the first offset of the oldest open transaction, or the high watermark if there is none.
	LastStable
)

// The special values of a ListOffsets request.
const (
	latestTimestamp   = -1
	earliestTimestamp = -2
	readCommitted     = 1
)

// TopicPartition identifies a partition of a source.
type TopicPartition struct {
	Topic     string
	Partition int32
}

func (tp TopicPartition) describe() string {
	return fmt.Sprintf("partition %d of topic %.255q", tp.Partition, tp.Topic)
}

// Offset is an offset, or the reason why it is unknown.
type Offset struct {
	Offset int64
	Err    error
}

// Offsets returns an entry for each partition. A broker that is unavailable fails only the partitions that it leads.
func (c *Client) Offsets(ctx context.Context, pos Position, partitions []TopicPartition) (map[TopicPartition]Offset, error) {
	offsets := make(map[TopicPartition]Offset, len(partitions))
	if len(partitions) == 0 {
		return offsets, nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	topics := make([]string, len(partitions))
	for i, tp := range partitions {
		topics[i] = tp.Topic
	}
	m, err := c.Metadata(ctx, topics...)
	if err != nil {
		return nil, err
	}
	byLeader := make(map[int32][]TopicPartition)
	for _, tp := range partitions {
		if _, repeated := offsets[tp]; repeated { // Kafka rejects a partition that is listed twice.
			continue
		}
		p := m.partition(tp)
		if offsets[tp] = (Offset{-1, p.Err}); p.Err == nil {
			byLeader[p.Leader] = append(byLeader[p.Leader], tp)
		}
	}
	results := make([]map[TopicPartition]Offset, len(byLeader))
	var group errgroup.Group
	group.SetLimit(concurrentBrokers)
	for i, id := range slices.Sorted(maps.Keys(byLeader)) {
		group.Go(func() error {
			results[i] = listOffsets(ctx, c.Broker(id), m, pos, byLeader[id])
			return nil
		})
	}
	_ = group.Wait() // the results hold the errors
	for _, result := range results {
		maps.Copy(offsets, result)
	}
	return offsets, nil
}

func (m *Metadata) partition(tp TopicPartition) Partition {
	switch t := m.Topics[tp.Topic]; {
	case t.Err != nil:
		return Partition{Err: t.Err}
	case tp.Partition < 0 || int(tp.Partition) >= len(t.Partitions):
		return Partition{Err: CodeError(kerr.UnknownTopicOrPartition.Code, "describe "+tp.describe())}
	default:
		return t.Partitions[tp.Partition]
	}
}

func listOffsets(ctx context.Context, leader kmsg.Requestor, m *Metadata, pos Position, partitions []TopicPartition) map[TopicPartition]Offset {
	res, err := offsetsRequest(m, pos, partitions).RequestWith(ctx, leader)
	var topics []kmsg.ListOffsetsResponseTopic
	if err == nil {
		topics, err = res.Topics, Errorf("the source did not report the partition's offset")
	}
	offsets := make(map[TopicPartition]Offset, len(partitions))
	for _, tp := range partitions {
		offsets[tp] = Offset{-1, err}
	}
	for _, t := range topics {
		for _, p := range t.Partitions {
			tp := TopicPartition{t.Topic, p.Partition}
			switch _, requested := offsets[tp]; {
			case requested && p.ErrorCode != 0:
				offsets[tp] = Offset{-1, CodeError(p.ErrorCode, "list the offsets of "+tp.describe())}
			case requested && p.Offset >= 0:
				offsets[tp] = Offset{Offset: p.Offset}
			}
		}
	}
	return offsets
}

func offsetsRequest(m *Metadata, pos Position, partitions []TopicPartition) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	if pos == LastStable {
		req.IsolationLevel = readCommitted
	}
	byTopic := make(map[string][]kmsg.ListOffsetsRequestTopicPartition)
	for _, tp := range partitions {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.CurrentLeaderEpoch, p.Timestamp = tp.Partition, m.partition(tp).LeaderEpoch, latestTimestamp
		if pos == LogStart {
			p.Timestamp = earliestTimestamp
		}
		byTopic[tp.Topic] = append(byTopic[tp.Topic], p)
	}
	for _, name := range slices.Sorted(maps.Keys(byTopic)) {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: name, Partitions: byTopic[name]})
	}
	return req
}
