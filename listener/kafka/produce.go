package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// minProduceTimeoutMillis is the minimum timeout of a produce request. A shorter one would gain nothing, because a
// timeout does not cancel a write that is in flight.
const minProduceTimeoutMillis = 1000

// maxExplainedPartitions limits how many malformed partitions of a request get a permission check and an error message.
// The limit is needed because a malformed partition can take as little as 6 bytes of a request.
const maxExplainedPartitions = 1000

// producedBatch links a write to its partition in the response.
type producedBatch struct {
	response *kmsg.ProduceResponseTopicPartition
	position trackedBatch
	// follows is set if the batch directly follows an unresolved batch, or may follow one on another connection.
	follows bool
}

// produce handles Produce v3-v12 (KIP-98, KIP-110, KIP-467, KIP-890, KIP-951). It starts storing the batches of a request, and
// returns a function that waits for the response.
//
// Unlike in Kafka, every nonzero value of acks has the same meaning: the batch is durable on a majority of the replicas.
func (c *requestContext) produce(ctx context.Context, r *kmsg.ProduceRequest) func(context.Context) (kmsg.Response, error) {
	res := kmsg.NewPtrProduceResponse()
	res.Version = r.Version
	writes, batches := c.planProduce(ctx, r, res)
	wait := c.beginWrites(ctx, r, writes)
	timeout := produceTimeout(r)
	return func(waitCtx context.Context) (kmsg.Response, error) { // Only the outer context identifies the caller.
		waitCtx, cancel := context.WithTimeout(waitCtx, timeout)
		defer cancel()
		wait(waitCtx)
		var leaders leaderHints
		for i, b := range batches {
			w, out := &writes[i], b.response
			out.LogStartOffset = w.LogStart // after UNKNOWN_PRODUCER_ID, clients compare the log start offset with their last acknowledged offset
			out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = leaders.leader(c, w.LeaderHint)
			if w.Err == nil {
				out.BaseOffset, out.LogAppendTime = w.Stored[0].BaseOffset, w.AppendTimeMs
			} else {
				out.ErrorMessage = c.message(ctx, w.Err)
				setProduceError(out, r, w, b.follows)
				if !c.redirects(w.LeaderHint) {
					c.broker.CountProduceError(w.Topic, w.Err)
				}
			}
			if out.ErrorCode == codeUnknownProducerID && w.Rules == shard.TrackedRules {
				c.gaps.noteWaiting(b.position, c.mayHoldBatches(w.Topic, w.Partition))
				setRetryInOrder(out)
			} else {
				c.gaps.noteOutcome(b.position, out.ErrorCode)
			}
			c.explain(ctx, out.ErrorCode, c.unlessRedirect(w.Err, w.LeaderHint), w.Topic, w.Partition)
			// A rejected batch that follows an unresolved batch stays unresolved. Otherwise the next batch could
			// overtake the earlier, unresolved one.
			if w.Err == nil || !producerRetries(out.ErrorCode) && !b.follows {
				c.unresolved.resolve(b.position)
			}
		}
		for _, e := range leaders.reported {
			res.Brokers = append(res.Brokers, kmsg.ProduceResponseBroker{NodeID: e.number, Host: e.host, Port: e.port, Rack: e.rack})
		}
		c.report(ctx, res)
		if r.Acks == 0 {
			return nil, unackedProduceError(res)
		}
		return res, nil
	}
}

func produceTimeout(r *kmsg.ProduceRequest) time.Duration {
	return time.Duration(max(r.TimeoutMillis, minProduceTimeoutMillis)) * time.Millisecond
}

// produceStartTimeout limits how long a request may delay the later requests of its connection before its writes start.
func (c *requestContext) produceStartTimeout(r *kmsg.ProduceRequest) time.Duration {
	timeout := lookupTimeout
	if r.TransactionID != nil {
		timeout = min(produceTimeout(r), broker.JoinTransactionTimeout)
	}
	view := c.broker.View()
	for i := range r.Topics {
		if t, ok := view.Topic(r.Topics[i].Topic); ok {
			if _, validates := t.SchemaValidation(); validates {
				return timeout + min(produceTimeout(r), maxValidationTime)
			}
		}
	}
	return timeout
}

// maxValidationTime limits the additional time that a request gets if it writes to a topic with schema validation.
const maxValidationTime = 10 * time.Second

func (c *requestContext) beginWrites(ctx context.Context, r *kmsg.ProduceRequest, writes []broker.PartitionWrite) (wait func(context.Context)) {
	if r.TransactionID == nil {
		return c.broker.BeginWrites(ctx, writes)
	}
	return c.broker.BeginTransactionalWrites(ctx, broker.KafkaProducer{ID: *r.TransactionID, V2: r.Version >= produceV2Version}, writes)
}

// planProduce adds every partition of a request to the response, and returns a write for each partition that contains
// exactly one well-formed batch.
func (c *requestContext) planProduce(ctx context.Context, r *kmsg.ProduceRequest, res *kmsg.ProduceResponse) (writes []broker.PartitionWrite, batches []producedBatch) {
	malformedCount, transactions, view := 0, c.transactionsEnabled(), c.broker.View()
	for i := range r.Topics {
		t := &r.Topics[i]
		topic := kmsg.NewProduceResponseTopic()
		topic.Topic, topic.TopicID, topic.Partitions = t.Topic, t.TopicID, make([]kmsg.ProduceResponseTopicPartition, len(t.Partitions))
		for j := range t.Partitions {
			p, out := &t.Partitions[j], &topic.Partitions[j]
			out.Default()
			out.Partition, out.BaseOffset = p.Partition, -1
			if code, err := checkFraming(r, p.Records, transactions); err != nil {
				if malformedCount++; malformedCount > maxExplainedPartitions {
					out.ErrorCode = code
					continue
				}
				// As in Kafka, an authorization error or an unknown partition takes precedence over a framing error.
				if writableErr := c.broker.CheckWritable(ctx, t.Topic, p.Partition); writableErr != nil {
					code, err = partitionCode(writableErr), writableErr
				}
				out.ErrorCode, out.ErrorMessage = code, c.message(ctx, err)
				c.broker.CountProduceError(t.Topic, err)
				c.explain(ctx, code, err, t.Topic, p.Partition)
				continue
			}
			w := broker.Write{Topic: t.Topic, Partition: p.Partition, Batches: p.Records, Rules: shard.KafkaRules}
			position, follows := c.unresolved.track(t.Topic, p.Partition, p.Records)
			follows = follows || mayFollowAcrossMove(view, t.Topic, p.Partition, p.Records)
			// In the second transaction protocol, every transaction starts at sequence 0. A batch with another sequence
			// must not create the producer's state, or the transaction could commit without its first records.
			if follows || r.Version >= produceV2Version && record.Batch(p.Records).Transactional() {
				w.Rules = shard.KafkaPipelinedRules
			} else if position.tracked && view.FeatureLevel() >= fsm.FeatureLevelSafeguards && !c.gaps.isAbandoned(position) {
				w.Rules = shard.TrackedRules
			}
			writes, batches = append(writes, broker.PartitionWrite{Write: w}), append(batches, producedBatch{out, position, follows})
		}
		res.Topics = append(res.Topics, topic)
	}
	return writes, batches
}

// unackedProduceError returns errUnackedProduceFailed if any write of a request with acks=0 failed.
func unackedProduceError(res *kmsg.ProduceResponse) error {
	for _, t := range res.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				return errUnackedProduceFailed
			}
		}
	}
	return nil
}
