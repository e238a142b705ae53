package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// maxPagePartitions limits the partitions of one DescribeTopicPartitions response, like Kafka's
// max.request.partition.size.limit.
const maxPagePartitions = 2000

// describeTopicPartitions handles DescribeTopicPartitions v0 (KIP-966). It returns topics sorted by name, one page of
// partitions at a time, and never creates a topic. The lists of eligible leader replicas are empty, because Raft does
// not need them.
func (c *requestContext) describeTopicPartitions(ctx context.Context, r *kmsg.DescribeTopicPartitionsRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrDescribeTopicPartitionsResponse()
	view, current := c.locator.CurrentView(ctx)
	names, valid := c.topicsFromCursor(ctx, view, r)
	if !valid {
		for _, t := range r.Topics {
			res.Topics = append(res.Topics, newPageTopic(t.Topic, codeInvalidRequest))
		}
		return res, nil
	}
	type span struct{ first, end int32 }
	spans := make(map[string]span)
	remaining := min(max(r.ResponsePartitionLimit, 1), maxPagePartitions)
	for _, name := range names {
		if remaining == 0 && res.NextCursor == nil {
			res.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name}
		}
		if res.NextCursor != nil {
			break
		}
		if err := c.auth.Authorize(ctx, access.Describe, access.Topic(name)); err != nil {
			res.Topics = append(res.Topics, newPageTopic(name, metadataCode(&name, err)))
			continue
		}
		out := newPageTopic(name, 0)
		out.AuthorizedOperations = c.authorizedOperations(ctx, access.Topic(name))
		if t, ok := view.Topic(name); ok {
			var s span
			count := int32(len(t.PartitionIDs)) //nolint:gosec // at most fsm.MaxPartitions
			if r.Cursor != nil && r.Cursor.Topic == name {
				s.first = min(r.Cursor.Partition, count)
			}
			if s.end = min(s.first+remaining, count); s.end < count {
				res.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name, Partition: s.end}
			}
			out.TopicID, spans[name], remaining = t.UUID, s, remaining-(s.end-s.first)
		} else {
			out.ErrorCode = missingTopicCode(name, current)
		}
		res.Topics = append(res.Topics, out)
	}
	layout := c.placements(ctx, view, sortedKeys(spans))
	for i := range res.Topics {
		out := &res.Topics[i]
		for s := spans[*out.Topic]; s.first < s.end; s.first++ {
			if p := layout.partition(*out.Topic, s.first); p != nil { // nil if the topic was just deleted
				out.Partitions = append(out.Partitions, newPagePartition(p))
			}
		}
	}
	return res, nil
}

// topicsFromCursor returns the sorted names of the requested topics, starting at the cursor, and reports whether the
// cursor is valid. A request without topics selects every topic that the caller may describe.
func (c *requestContext) topicsFromCursor(ctx context.Context, view *fsm.View, r *kmsg.DescribeTopicPartitionsRequest) (names []string, valid bool) {
	var cursor kmsg.DescribeTopicPartitionsRequestCursor
	if r.Cursor != nil {
		cursor = *r.Cursor
	}
	if len(r.Topics) == 0 {
		for t := range view.Topics() {
			if len(names) > maxPagePartitions+1 { // enough for a page and the next cursor
				break
			}
			if t.Name >= cursor.Topic && c.auth.Allows(ctx, access.Describe, access.Topic(t.Name)) {
				names = append(names, t.Name)
			}
		}
		return names, cursor.Partition >= 0
	}
	for _, t := range r.Topics {
		if t.Topic >= cursor.Topic {
			names = append(names, t.Topic)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), cursor.Partition >= 0 && (r.Cursor == nil || slices.Contains(names, cursor.Topic))
}

// missingTopicCode returns the code for a topic that is missing from a view. Only an up-to-date view proves that the
// topic does not exist.
func missingTopicCode(name string, current bool) int16 {
	switch {
	case fsm.ValidateName(name) != nil:
		return codeInvalidTopic
	case current:
		return codeUnknownTopicOrPartition
	default:
		return codeLeaderNotAvailable
	}
}

func newPageTopic(name string, code int16) kmsg.DescribeTopicPartitionsResponseTopic {
	out := kmsg.NewDescribeTopicPartitionsResponseTopic()
	out.Topic, out.ErrorCode, out.IsInternal = &name, code, isInternalTopic(name)
	return out
}

func newPagePartition(p *kmsg.MetadataResponseTopicPartition) kmsg.DescribeTopicPartitionsResponseTopicPartition {
	return kmsg.DescribeTopicPartitionsResponseTopicPartition{
		Partition: p.Partition, LeaderID: p.Leader, LeaderEpoch: p.LeaderEpoch, Replicas: p.Replicas, ISR: p.ISR, OfflineReplicas: p.OfflineReplicas,
		EligibleLeaderReplicas: []int32{}, LastKnownELR: []int32{},
	}
}
