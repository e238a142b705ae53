package kafka

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/queue"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// The acquire modes of KIP-1206.
const (
	batchOptimized = 0
	recordLimit    = 1
)

// shareErrorDelay delays a response that only repeats errors, because the Java client fetches again without a backoff.
const shareErrorDelay = 100 * time.Millisecond

// shareReport is what the previous fetch of a session has told the client about a partition.
type shareReport uint8

const (
	reportedNothing shareReport = iota
	reportedSuccess
	reportedError
	reportedLeader // an error with a leader hint
)

// shareFetch handles ShareFetch v1-v2 (KIP-932). It acknowledges records, and then locks and returns others from the
// partitions of a share session. It implements acquire modes (KIP-1206), renewal (KIP-1222) and leader hints (KIP-951).
//
// Deviations from Apache Kafka:
//   - MinBytes is ignored, because records that wait for others would either use up their lock or go to another member.
//   - Only the user who opened a session can use or replace it.
//   - Closing a session also releases the records of the partitions that it has forgotten.
//   - A client that is over its quota locks no records. Kafka locks them and omits them from the response.
//   - An unknown acquire mode is rejected.
//   - Large uncompressed batches omit the records that were not acquired.
func (c *requestContext) shareFetch(ctx context.Context, r *kmsg.ShareFetchRequest) (kmsg.Response, error) {
	res := &shareFetchResponse{ShareFetchResponse: kmsg.NewPtrShareFetchResponse(), records: make(map[sharePartitionKey]fetchedRecords)}
	ctx, res.memory = c.responses.WithPooledResponse(ctx)
	c.onWritten = res.memory.End
	req, limits := parseShareFetch(r), queue.Limits{
		MaxRecords: int(r.MaxRecords), MaxBytes: min(int(r.MaxBytes), c.cfg.MaxRequestBytes), BatchSize: int(r.BatchSize),
		Exact: r.ShareAcquireMode == recordLimit, Wait: min(time.Duration(max(r.MaxWaitMillis, 0))*time.Millisecond, maxFetchWait),
	}
	ctx, cancel := context.WithTimeout(ctx, limits.Wait+routing.DefaultDeadline)
	defer cancel()
	defer c.conn.onDisconnect(cancel)() // A fetch without a client would hold its old records, and lock new ones.

	from, err := c.admitShare(ctx, req)
	if res.ErrorCode, res.ErrorMessage = codeOf(err), c.message(ctx, err); res.ErrorCode != 0 {
		return res, nil
	}
	turn, code := c.shareSessions.begin(from, req.epoch, cancel)
	if code == 0 {
		if turn.update(r); c.shareSessions.resize(turn) {
			c.fetchInSession(ctx, turn, req, limits, res)
		} else {
			code = codeShareSessionLimit
		}
		c.shareSessions.end(ctx, turn, time.Duration(res.AcquisitionLockTimeoutMillis)*time.Millisecond)
	}
	if res.ErrorCode = code; code == codeShareSessionLimit {
		c.broker.CountConsumeError("", "", reason.New(reason.GroupFull, "the node has reached a limit on share sessions"))
		_ = pause.For(ctx, limits.Wait) // As in Kafka, this delay is the client's backoff. A cancellation only shortens it.
	}
	return res, nil
}

func parseShareFetch(r *kmsg.ShareFetchRequest) *shareRequest {
	req, listed := newShareRequest(r.GroupID, r.MemberID, r.ShareSessionEpoch, r.IsRenewAck), 0
	for _, t := range r.Topics {
		if listed += len(t.Partitions); !req.checkPartitions(listed) {
			break
		}
		for _, p := range t.Partitions {
			for _, b := range p.AcknowledgementBatches {
				req.acknowledge(sharePartitionKey{t.TopicID, p.Partition}, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch(b))
			}
		}
	}
	switch {
	case r.ShareAcquireMode != batchOptimized && r.ShareAcquireMode != recordLimit:
		req.err = reason.Invalid("share_acquire_mode", "got %d; must be %d or %d", r.ShareAcquireMode, batchOptimized, recordLimit)
	case r.IsRenewAck && (r.MaxBytes != 0 || r.MinBytes != 0 || r.MaxRecords != 0 || r.MaxWaitMillis != 0):
		req.err = reason.Invalid("is_renew_ack", "requires MaxBytes, MinBytes, MaxRecords and MaxWaitMs to be 0")
	case req.epoch == openingEpoch && req.types > 0:
		req.err = reason.Invalid("acknowledgements", "must be empty in a request that opens a session")
	}
	return req
}

// update applies a request to the partitions of the session. The member keeps its locks in those that it removes.
func (t *shareTurn) update(r *kmsg.ShareFetchRequest) {
	if t.closes {
		return
	}
	var replaced map[sharePartitionKey]shareReport
	if r.ShareSessionEpoch == openingEpoch {
		replaced, t.partitions, r.ForgottenTopicsData = t.partitions, make(map[sharePartitionKey]shareReport), nil
	}
	for _, topic := range r.Topics {
		for _, p := range topic.Partitions {
			key := sharePartitionKey{topic.TopicID, p.Partition}
			delete(replaced, key)
			if _, known := t.partitions[key]; !known {
				t.partitions[key] = reportedNothing
			}
		}
	}
	for key := range replaced {
		t.locks.Forget(key.topicID, key.number)
	}
	for _, topic := range r.ForgottenTopicsData {
		for _, number := range topic.Partitions {
			delete(t.partitions, sharePartitionKey{topic.TopicID, number})
			t.locks.Forget(topic.TopicID, number)
		}
	}
}

func (c *requestContext) fetchInSession(ctx context.Context, turn *shareTurn, req *shareRequest, limits queue.Limits, res *shareFetchResponse) {
	if req.epoch == openingEpoch {
		c.locator.CatchUp(ctx) // The group may have just been reset or reconfigured through another node.
	}
	if !turn.closes && limits.MaxRecords > 0 && limits.MaxBytes > 0 {
		for key := range turn.partitions {
			req.partition(key).Acquire = true
		}
	}
	started := time.Now()
	c.runShare(ctx, turn, req, limits)
	res.AcquisitionLockTimeoutMillis = int32(c.lockDuration(req).Milliseconds()) //nolint:gosec // at most an hour
	if news := c.fillShareResponse(ctx, turn, req, res); !news && len(res.Topics) > 0 {
		_ = pause.For(ctx, min(limits.Wait, shareErrorDelay)-time.Since(started)) // A cancellation only shortens the delay.
	}
}

// fillShareResponse adds the partitions that have records, acknowledgements or an error, are new to the session, or have
// recovered. It reports whether the response has more than repeated errors.
func (c *requestContext) fillShareResponse(ctx context.Context, turn *shareTurn, req *shareRequest, res *shareFetchResponse) (news bool) {
	var leaders leaderHints
	bytes := 0
	for i := range req.partitions {
		p := &req.partitions[i]
		changed := p.Acquire && turn.report(p) || len(p.Acquired) > 0 || len(p.Acks) > 0 || p.AckErr != nil
		if !changed && p.Err == nil {
			continue
		}
		news = news || changed
		out := kmsg.ShareFetchResponseTopicPartition{Partition: p.Partition, ErrorCode: shareFetchCode(p.Err)}
		out.AcknowledgeErrorCode, out.AcknowledgeErrorMessage = c.acknowledgeResult(ctx, p.AckErr)
		out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = leaders.leader(c, p.LeaderHint)
		out.AcquiredRecords = slices.Grow(out.AcquiredRecords, len(p.Acquired))
		for _, a := range p.Acquired {
			out.AcquiredRecords = append(out.AcquiredRecords, kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{
				FirstOffset: a.First, LastOffset: a.Last, DeliveryCount: int16(a.Deliveries), //nolint:gosec // the delivery limit is lower
			})
		}
		if p.Records.Bytes > 0 {
			bytes += p.Records.Bytes
			res.records[sharePartitionKey{p.TopicID, p.Partition}] = fetchedRecords{p.Source(), p.Records.Parts, p.Acquired}
		}
		if n := len(res.Topics); n == 0 || res.Topics[n-1].TopicID != p.TopicID {
			res.Topics = append(res.Topics, kmsg.ShareFetchResponseTopic{TopicID: p.TopicID})
		}
		topic := &res.Topics[len(res.Topics)-1]
		topic.Partitions = append(topic.Partitions, out)
	}
	for _, e := range leaders.reported {
		res.NodeEndpoints = append(res.NodeEndpoints, kmsg.ShareFetchResponseNodeEndpoint{NodeID: e.number, Host: e.host, Port: e.port, Rack: e.rack})
	}
	res.memory.Shrink(bytes)
	return news
}

// report records the result of a partition, and reports whether the partition is new, has failed or has recovered.
//
// It removes a leader hint that the client has just ignored. The Java client ignores a hint whose epoch is not higher
// than the one that it knows, and consults its metadata again only after an error without a hint.
func (t *shareTurn) report(p *queue.PartitionFetch) (changed bool) {
	key := sharePartitionKey{p.TopicID, p.Partition}
	before := t.partitions[key]
	switch {
	case p.Err == nil:
		t.partitions[key] = reportedSuccess
		return before != reportedSuccess
	case p.LeaderID == "" || before == reportedLeader:
		t.partitions[key], p.LeaderHint = reportedError, locate.LeaderHint{}
	default:
		t.partitions[key] = reportedLeader
	}
	return before == reportedNothing || before == reportedSuccess
}
