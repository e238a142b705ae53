package kafka

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// clusterError returns the error code and message for an administrative request; err may be nil. Admin clients do not
// expect NOT_LEADER_OR_FOLLOWER, so an unavailable cluster is reported as a timeout.
func (c *requestContext) clusterError(ctx context.Context, err error) (int16, *string) {
	code := codeOf(err)
	if code == codeNotLeader {
		code = codeRequestTimedOut
	}
	return code, c.message(ctx, err)
}

// clusterView authorizes op on the cluster and returns the newest metadata that this node can obtain.
func (c *requestContext) clusterView(ctx context.Context, op access.Operation) (*fsm.View, error) {
	if err := c.auth.Authorize(ctx, op, access.Cluster); err != nil {
		return nil, err
	}
	view, _ := c.locator.CurrentView(ctx)
	return view, nil
}

// minAdminTimeout is the minimum timeout of an administrative request. Clients send a timeout of 0 or 1 ms to mean "do
// not wait for the leaders", and Kafka still commits the requested change.
const minAdminTimeout = 5 * time.Second

func withAdminTimeout(ctx context.Context, millis int32) (context.Context, context.CancelFunc) {
	if millis <= 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, max(time.Duration(millis)*time.Millisecond, minAdminTimeout))
}

// topicAdminCode returns the error code for requests that change topics. Admin clients retry after NOT_CONTROLLER, and
// do not expect the errors of partition leaders.
func topicAdminCode(err error) int16 {
	if err == nil {
		return 0
	}
	switch e := reason.Of(err); {
	case e.Reason == reason.NoLeader || e.Reason == reason.NotLeader: // The node has retried until the deadline.
		return codeRequestTimedOut
	case e.Reason == reason.ShuttingDown || e.Reason == reason.Unauthenticated:
		return codeNotController
	case e.Reason == reason.FeatureLevelTooLow:
		return codeInvalidConfig
	case e.Reason == reason.InvalidField && e.Metadata["field"] == fieldAssignments:
		return codeInvalidReplicaAssignment
	default:
		return codeOf(err)
	}
}

// existingTopicCode is like topicAdminCode, but reports an invalid name as an unknown topic, as Kafka does for some
// requests.
func existingTopicCode(err error) int16 {
	if code := topicAdminCode(err); code != codeInvalidTopic {
		return code
	}
	return codeUnknownTopicOrPartition
}

// findForChange looks up the topics that a request is about to change. Unless validateOnly is set, it reads the latest
// metadata, because a change based on stale metadata could undo a recent change.
func (c *requestContext) findForChange(ctx context.Context, op access.Operation, refs []locate.TopicRef, validateOnly bool) []locate.TopicResult {
	if validateOnly {
		return c.locator.FindTopics(ctx, op, refs)
	}
	return c.locator.FindLatestTopics(ctx, op, refs)
}
