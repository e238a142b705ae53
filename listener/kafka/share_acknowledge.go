package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker/queue"
)

// shareAcknowledge handles ShareAcknowledge v1-v2 (KIP-932, KIP-1222). It acknowledges records in an open share session,
// and closes the session if the epoch is -1. The deviations of shareFetch apply.
func (c *requestContext) shareAcknowledge(ctx context.Context, r *kmsg.ShareAcknowledgeRequest) (kmsg.Response, error) {
	res, req := kmsg.NewPtrShareAcknowledgeResponse(), parseShareAcknowledge(r)
	from, err := c.admitShare(ctx, req)
	if res.ErrorCode, res.ErrorMessage = codeOf(err), c.message(ctx, err); res.ErrorCode != 0 {
		return res, nil
	}
	if req.epoch == openingEpoch {
		res.ErrorCode = codeInvalidShareSessionEpoch
		return res, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	turn, code := c.shareSessions.begin(from, req.epoch, cancel)
	if res.ErrorCode = code; code != 0 {
		return res, nil
	}
	c.runShare(ctx, turn, req, queue.Limits{})
	lockDuration := c.lockDuration(req)
	c.shareSessions.end(ctx, turn, lockDuration)
	res.AcquisitionLockTimeoutMillis = int32(lockDuration.Milliseconds()) //nolint:gosec // at most an hour
	var leaders leaderHints
	for i := range req.partitions {
		p := &req.partitions[i]
		out := kmsg.ShareAcknowledgeResponseTopicPartition{Partition: p.Partition}
		out.ErrorCode, out.ErrorMessage = c.acknowledgeResult(ctx, p.AckErr)
		out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = leaders.leader(c, p.LeaderHint)
		if i == 0 || req.partitions[i-1].TopicID != p.TopicID {
			res.Topics = append(res.Topics, kmsg.ShareAcknowledgeResponseTopic{TopicID: p.TopicID})
		}
		topic := &res.Topics[len(res.Topics)-1]
		topic.Partitions = append(topic.Partitions, out)
	}
	for _, e := range leaders.reported {
		res.NodeEndpoints = append(res.NodeEndpoints, kmsg.ShareAcknowledgeResponseNodeEndpoint{NodeID: e.number, Host: e.host, Port: e.port, Rack: e.rack})
	}
	return res, nil
}

func parseShareAcknowledge(r *kmsg.ShareAcknowledgeRequest) *shareRequest {
	req, listed := newShareRequest(r.GroupID, r.MemberID, r.ShareSessionEpoch, r.IsRenewAck), 0
	for _, t := range r.Topics {
		if listed += len(t.Partitions); !req.checkPartitions(listed) {
			break
		}
		for _, p := range t.Partitions {
			key := sharePartitionKey{t.TopicID, p.Partition}
			req.partition(key)
			for _, b := range p.AcknowledgementBatches {
				req.acknowledge(key, b)
			}
		}
	}
	return req
}
