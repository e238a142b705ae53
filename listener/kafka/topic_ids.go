package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm/access"
)

// These versions differ from their predecessors only in that they identify topics by id (KIP-516, KIP-848). They are
// translated to their predecessors, so that the handlers, and the nodes that receive forwarded requests, see only names.
const (
	produceByIDVersion = 13
	offsetsByIDVersion = 10
)

// topicIDs maps the names of a request's topics back to their ids.
type topicIDs map[string][16]byte

// resolveTopic returns the name of a topic and adds it to ids. It returns an error code if the topic does not exist or
// the caller may not perform op on it.
func (c *requestContext) resolveTopic(ctx context.Context, ids topicIDs, op access.Operation, id [16]byte) (name string, code int16) {
	t, err := c.locator.FindTopicByID(ctx, op, id)
	switch {
	case err == nil:
		ids[t.Name] = id
		return t.Name, 0
	case codeOf(err) == codeTopicAuthorization:
		return "", codeTopicAuthorization
	default:
		return "", codeUnknownTopicID
	}
}

// produceByID handles Produce v13.
func (c *requestContext) produceByID(ctx context.Context, r *kmsg.ProduceRequest) func(context.Context) (kmsg.Response, error) {
	lookupCtx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var rejected []kmsg.ProduceResponseTopic
	topics, ids := r.Topics, topicIDs{}
	r.Topics = nil
	for _, t := range topics {
		var code int16
		if t.Topic, code = c.resolveTopic(lookupCtx, ids, access.Write, t.TopicID); code == 0 {
			r.Topics = append(r.Topics, t)
			continue
		}
		c.explainID(ctx, code, t.TopicID)
		out := kmsg.ProduceResponseTopic{TopicID: t.TopicID}
		for _, p := range t.Partitions {
			partition := kmsg.NewProduceResponseTopicPartition()
			partition.Partition, partition.ErrorCode, partition.BaseOffset = p.Partition, code, -1
			out.Partitions = append(out.Partitions, partition)
		}
		rejected = append(rejected, out)
	}
	respond := c.startProduce(ctx, r)
	return func(ctx context.Context) (kmsg.Response, error) {
		res, err := respond(ctx)
		if out, ok := res.(*kmsg.ProduceResponse); ok {
			out.Topics = append(out.Topics, rejected...)
		} else if len(rejected) > 0 {
			err = errUnackedProduceFailed
		}
		return res, err
	}
}

// routeByName is like route, but also accepts the offset requests that identify topics by id.
func (c *requestContext) routeByName(ctx context.Context, a api, req kmsg.Request) (kmsg.Response, error) {
	if req.GetVersion() >= offsetsByIDVersion {
		switch r := req.(type) {
		case *kmsg.OffsetCommitRequest:
			return c.offsetCommitByID(ctx, a, r)
		case *kmsg.OffsetFetchRequest:
			return c.offsetFetchByID(ctx, a, r)
		}
	}
	return c.route(ctx, a, req)
}

// offsetCommitByID handles OffsetCommit v10.
func (c *requestContext) offsetCommitByID(ctx context.Context, a api, r *kmsg.OffsetCommitRequest) (kmsg.Response, error) {
	lookupCtx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var rejected []kmsg.OffsetCommitResponseTopic
	topics, ids := r.Topics, topicIDs{}
	r.Version, r.Topics = offsetsByIDVersion-1, nil
	for _, t := range topics {
		var code int16
		if t.Topic, code = c.resolveTopic(lookupCtx, ids, access.Read, t.TopicID); code == 0 {
			r.Topics = append(r.Topics, t)
			continue
		}
		out := kmsg.OffsetCommitResponseTopic{TopicID: t.TopicID}
		for _, p := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.OffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
		}
		rejected = append(rejected, out)
	}
	res, err := c.route(ctx, a, r)
	if out, ok := res.(*kmsg.OffsetCommitResponse); ok {
		for i := range out.Topics {
			out.Topics[i].TopicID = ids[out.Topics[i].Topic]
		}
		out.Topics = append(out.Topics, rejected...)
	}
	return res, err
}

// offsetFetchByID handles OffsetFetch v10.
func (c *requestContext) offsetFetchByID(ctx context.Context, a api, r *kmsg.OffsetFetchRequest) (kmsg.Response, error) {
	lookupCtx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	results, ids := make([][]kmsg.OffsetFetchResponseGroupTopic, len(r.Groups)), topicIDs{}
	r.Version = offsetsByIDVersion - 1
	for i := range r.Groups {
		g := &r.Groups[i]
		topics := g.Topics
		g.Topics = topics[:0] // stays nil for a request for all topics
		for _, t := range topics {
			var code int16
			if t.Topic, code = c.resolveTopic(lookupCtx, ids, access.Describe, t.TopicID); code == 0 {
				g.Topics = append(g.Topics, t)
				continue
			}
			out := kmsg.OffsetFetchResponseGroupTopic{TopicID: t.TopicID}
			for _, number := range t.Partitions {
				out.Partitions = append(out.Partitions, kmsg.OffsetFetchResponseGroupTopicPartition{
					Partition: number, Offset: -1, LeaderEpoch: -1, Metadata: new(string), ErrorCode: code,
				})
			}
			results[i] = append(results[i], out)
		}
	}
	res, err := c.route(ctx, a, r)
	out, ok := res.(*kmsg.OffsetFetchResponse)
	for i := 0; ok && i < len(out.Groups); i++ {
		for _, t := range out.Groups[i].Topics {
			if id, requested := ids[t.Topic]; requested {
				t.TopicID = id
			} else if topic, exists := c.broker.View().Topic(t.Topic); exists {
				t.TopicID = topic.UUID
			} else {
				continue
			}
			results[i] = append(results[i], t)
		}
		out.Groups[i].Topics = results[i]
	}
	return res, err
}
