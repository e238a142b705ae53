package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/admin"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// isInternalTopic reports whether a name is reserved for an internal topic of Kafka, or for automatic dead letters.
func isInternalTopic(name string) bool {
	return name == "__consumer_offsets" || name == "__transaction_state" || name == "__share_group_state" || fsm.IsLetterTopic(name)
}

// canAutoCreate reports whether a topic may be created automatically. Kafka's internal topics are excluded, because a
// tool such as Burrow would read the empty topic and report that there are no groups.
func canAutoCreate(name string) bool { return !isInternalTopic(name) && name != metadataTopic }

// topicLookup is the outcome for one topic of a Metadata request.
type topicLookup struct {
	topic *fsm.Topic
	err   error
}

// findOrCreateTopics returns one result for each topic of the request. It creates the missing topics if the client and
// the node allow it.
func (c *requestContext) findOrCreateTopics(ctx context.Context, r *kmsg.MetadataRequest) []topicLookup {
	refs := make([]locate.TopicRef, len(r.Topics))
	for i, t := range r.Topics {
		refs[i] = locate.TopicRef{Name: t.Topic, ID: t.TopicID}
	}
	lookupCtx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	results := make([]topicLookup, len(refs))
	for i, found := range c.locator.FindTopics(lookupCtx, access.Describe, refs) {
		results[i] = topicLookup{found.Topic, found.Err}
	}
	if c.cfg.AutoCreatePartitions > 0 && (r.AllowAutoTopicCreation || r.Version < 4) { // versions below 4 lack the field and always allow creation
		c.createMissing(ctx, refs, results)
	}
	if r.AllowAutoTopicCreation {
		c.explainMissing(ctx, refs, results)
	}
	return results
}

// explainMissing reports a missing topic as an error of the client. A client allows the creation of a topic that it
// wants to use, rather than to check. It sends no write or read until the topic exists, so nothing else would show a
// misspelled name. It may also be waiting for the topic on purpose, which is no reason for a finding.
func (c *requestContext) explainMissing(ctx context.Context, refs []locate.TopicRef, results []topicLookup) {
	for i, ref := range refs {
		if err := results[i].err; err != nil && reason.Of(err).Reason == reason.TopicNotFound && ref.Name != nil {
			c.explained = failure{auth.FailureOf(ctx, err, *ref.Name, ""), codeUnknownTopicOrPartition, -1}
			c.explained.Kind, c.explained.Expected = auth.Rejection, true
			return
		}
	}
}

// createMissing creates the topics that were not found, in a single metadata command, and updates their results. A name
// that a mirror reserves gets its copy instead, or remains unknown, so that the client retries.
func (c *requestContext) createMissing(ctx context.Context, refs []locate.TopicRef, results []topicLookup) {
	var names []string
	var missing []int
	for i, ref := range refs {
		if err := results[i].err; err != nil && reason.Of(err).Reason == reason.TopicNotFound && ref.Name != nil && canAutoCreate(*ref.Name) {
			names, missing = append(names, *ref.Name), append(missing, i)
		}
	}
	var topics []admin.NewTopic
	var indexes []int
	reserved := c.admin.ReserveMirroredNames(ctx, names)
	for i, name := range names {
		if !reserved[name] {
			topics, indexes = append(topics, admin.NewTopic{Name: name, Partitions: c.cfg.AutoCreatePartitions}), append(indexes, missing[i])
		} else if t, copied := c.broker.View().Topic(name); copied {
			results[missing[i]] = topicLookup{topic: t}
		}
	}
	if len(topics) == 0 {
		return
	}
	for i, created := range c.admin.CreateTopics(ctx, topics, admin.TopicOptions{KafkaRules: true}) {
		switch t, exists := c.broker.View().Topic(topics[i].Name); {
		case exists: // This request or a concurrent one created it.
			results[indexes[i]] = topicLookup{topic: t}
		case created.Err != nil && !slices.Contains(retriableCreationCodes, topicAdminCode(created.Err)):
			results[indexes[i]].err = created.Err
		}
	}
}

// retriableCreationCodes lists the topic creation errors that clients do not expect in a Metadata response. After one
// of these errors, the topic is reported as unknown, so that the client retries.
var retriableCreationCodes = []int16{codeTopicExists, codeQuotaExceeded, codeRequestTimedOut, codeNotController, codeInvalidRequest}
