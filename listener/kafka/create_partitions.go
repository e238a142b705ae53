package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/admin"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// createPartitions handles CreatePartitions v0-v3 (KIP-195). A topic's Count is its new total number of partitions.
//
// Unlike Kafka, it accepts a topic that is listed twice, and applies the entries in order.
func (c *requestContext) createPartitions(ctx context.Context, r *kmsg.CreatePartitionsRequest) (kmsg.Response, error) {
	ctx = auth.WithDryRun(ctx, r.ValidateOnly)
	ctx, cancel := withAdminTimeout(ctx, r.TimeoutMillis)
	defer cancel()
	refs := make([]locate.TopicRef, len(r.Topics))
	for i := range r.Topics {
		refs[i].Name = &r.Topics[i].Topic
	}
	results := c.findForChange(ctx, access.Alter, refs, r.ValidateOnly)
	brokers := c.brokerIDs()
	counts := make(map[string]int) // partition counts after the preceding entries
	var changes []admin.TopicChange
	var indexes []int
	for i := range r.Topics {
		t, result := &r.Topics[i], &results[i]
		if result.Err == nil {
			result.Err = brokers.checkNewPartitions(t, max(result.Topic.NumPartitions(), counts[t.Topic]))
		}
		if result.Err == nil {
			counts[t.Topic] = int(t.Count)
			changes, indexes = append(changes, admin.TopicChange{Name: t.Topic, Partitions: t.Count}), append(indexes, i)
		}
	}
	options := admin.TopicOptions{KafkaRules: true, ValidateOnly: r.ValidateOnly, AfterBarrier: true}
	for i, result := range c.admin.AlterTopics(ctx, changes, options) {
		results[indexes[i]] = result
	}
	res := kmsg.NewPtrCreatePartitionsResponse()
	for i, result := range results {
		out := kmsg.NewCreatePartitionsResponseTopic()
		out.Topic, out.ErrorCode, out.ErrorMessage = r.Topics[i].Topic, existingTopicCode(result.Err), c.message(ctx, result.Err)
		res.Topics = append(res.Topics, out)
	}
	return res, nil
}
