package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// deleteTopics handles DeleteTopics v0-v6 (KIP-4, KIP-516). Version 6 can identify a topic by its id.
//
// Unlike Kafka, it accepts a topic that is listed twice, and an entry that has both a name and the matching id.
func (c *requestContext) deleteTopics(ctx context.Context, r *kmsg.DeleteTopicsRequest) (kmsg.Response, error) {
	ctx, cancel := withAdminTimeout(ctx, r.TimeoutMillis)
	defer cancel()
	refs := make([]locate.TopicRef, 0, len(r.TopicNames)+len(r.Topics))
	for i := range r.TopicNames {
		refs = append(refs, locate.TopicRef{Name: &r.TopicNames[i]})
	}
	for _, t := range r.Topics {
		refs = append(refs, locate.TopicRef{Name: t.Topic, ID: t.TopicID})
	}
	res := kmsg.NewPtrDeleteTopicsResponse()
	for i, result := range c.admin.DeleteTopics(ctx, refs) {
		res.Topics = append(res.Topics, c.deletedTopic(ctx, refs[i], result))
	}
	return res, nil
}

func (c *requestContext) deletedTopic(ctx context.Context, ref locate.TopicRef, result locate.TopicResult) kmsg.DeleteTopicsResponseTopic {
	out := kmsg.NewDeleteTopicsResponseTopic()
	out.Topic, out.TopicID = ref.Name, ref.ID
	out.ErrorCode, out.ErrorMessage = existingTopicCode(result.Err), c.message(ctx, result.Err)
	switch byID := ref.Name == nil; {
	case result.Err == nil:
		out.Topic, out.TopicID = &result.Topic.Name, result.Topic.UUID
	case byID && ref.ID == [16]byte{}:
		out.ErrorCode, out.ErrorMessage = codeInvalidRequest, new("the topic has neither a name nor an ID")
	case byID && out.ErrorCode == codeUnknownTopicOrPartition:
		out.ErrorCode = codeUnknownTopicID
	case byID && out.ErrorCode == codeTopicAuthorization:
		if t, ok := c.broker.View().TopicByUUID(ref.ID); ok && c.auth.Allows(ctx, access.Describe, access.Topic(t.Name)) {
			out.Topic = &t.Name
		} else {
			out.ErrorMessage = nil // the message would reveal the name
		}
	case out.ErrorCode == codeTopicAuthorization:
		if _, exists := c.broker.View().Topic(*ref.Name); !exists && c.auth.Allows(ctx, access.Describe, access.Topic(*ref.Name)) {
			out.ErrorCode, out.ErrorMessage = codeUnknownTopicOrPartition, nil
		}
	}
	return out
}
