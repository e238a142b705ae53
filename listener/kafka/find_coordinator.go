package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/internal/reason"
)

// Coordinator key types.
const (
	groupKey       = 0
	transactionKey = 1
	shareKey       = 2
)

// findCoordinator handles FindCoordinator v0-v6 (KIP-699, KIP-890, KIP-932). The coordinator of a group or
// a transactional id is the leader of its shard.
//
// Unlike Kafka, it rejects the key type of the share coordinator, which only Kafka's brokers look for.
func (c *requestContext) findCoordinator(ctx context.Context, r *kmsg.FindCoordinatorRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrFindCoordinatorResponse()
	if r.Version >= 4 {
		for _, key := range r.CoordinatorKeys {
			res.Coordinators = append(res.Coordinators, c.coordinator(ctx, key, r.CoordinatorType, false))
		}
		return res, nil
	}
	found := c.coordinator(ctx, r.CoordinatorKey, r.CoordinatorType, c.producer.mayNotRetry())
	if found.ErrorCode == codeUnsupportedVersion { // librdkafka retries any other code forever; for this one it stops and shows the message
		found.ErrorCode = codeTransactionalIDAuthorization
	}
	res.ErrorCode, res.ErrorMessage = found.ErrorCode, found.ErrorMessage
	res.NodeID, res.Host, res.Port = found.NodeID, found.Host, found.Port
	return res, nil
}

func (c *requestContext) coordinator(ctx context.Context, key string, kind int8, announce bool) kmsg.FindCoordinatorResponseCoordinator {
	out := kmsg.NewFindCoordinatorResponseCoordinator()
	out.Key, out.NodeID, out.Port = key, -1, -1
	var nodeID string
	var err error
	switch kind {
	case groupKey:
		nodeID, err = c.broker.GroupCoordinator(ctx, key)
	case transactionKey:
		if nodeID, err = c.broker.TransactionCoordinator(ctx, key, announce); err != nil && reason.Of(err).Reason == reason.FeatureLevelTooLow {
			out.ErrorCode, out.ErrorMessage = codeUnsupportedVersion, c.message(ctx, err)
			return out
		}
	case shareKey:
		out.ErrorCode, out.ErrorMessage = codeInvalidRequest, new("there is no share coordinator; use key type 0 (group) for a share group")
		return out
	default:
		out.ErrorCode, out.ErrorMessage = codeInvalidRequest, new(fmt.Sprintf("unsupported key type %d: must be %d (group) or %d (transaction)", kind, groupKey, transactionKey))
		return out
	}
	if code := codeOf(err); code == codeGroupAuthorization || code == codeTransactionalIDAuthorization {
		out.ErrorCode, out.ErrorMessage = code, c.message(ctx, err)
		return out
	}
	node, ok := c.endpoints(c.broker.View())[nodeID]
	if err == nil && !ok {
		err = reason.New(reason.NoLeader, "the coordinator, node %s, has no listener %s", nodeID, c.listener)
	}
	if err != nil {
		out.ErrorCode, out.ErrorMessage = codeCoordinatorNotAvailable, c.message(ctx, err)
		return out
	}
	out.NodeID, out.Host, out.Port = node.number, node.host, node.port
	return out
}
