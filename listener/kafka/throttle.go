package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// awaitQuota delays a request of the given size if its user has exceeded a quota on other connections. The request is
// still in the socket, so it holds no memory. Fetches need no such delay, because they return no records while the user
// is over quota.
func (c *conn) awaitQuota(ctx context.Context, size int) error {
	head, err := c.in.Peek(2)
	if err != nil {
		return err
	}
	key := keyOf(head)
	if !c.quotaCharged && !c.server.apis[key].rules.AllowAnonymous {
		c.quotaCharged = true // for later requests, the delay after each response enforces this quota
		if err := c.server.auth.WaitForQuota(ctx, access.Requests, 1); err != nil {
			return err
		}
	}
	if key == kmsg.Produce {
		return c.server.auth.WaitForQuota(ctx, access.ProduceBytes, size)
	}
	return nil
}

// withMutationQuota applies KIP-599 to the requests that create or delete partitions. A request that exceeds the quota
// is rejected with THROTTLING_QUOTA_EXCEEDED if its version supports that code. Otherwise it is served, and the client
// is then throttled. Topics that a Metadata request creates are charged too, but its connection is not throttled,
// because the connection also carries records.
func withMutationQuota(ctx context.Context, r *request) context.Context {
	switch r.key {
	case kmsg.CreateTopics:
		return auth.WithMutationQuota(ctx, r.version >= 6)
	case kmsg.DeleteTopics:
		return auth.WithMutationQuota(ctx, r.version >= 5)
	case kmsg.CreatePartitions:
		return auth.WithMutationQuota(ctx, r.version >= 3)
	default:
		return ctx
	}
}

// throttleMillis converts d to milliseconds. It rounds up, so that a throttled client never sees 0.
func throttleMillis(d time.Duration) int32 {
	return int32((d + time.Millisecond - 1) / time.Millisecond) //nolint:gosec // a throttle lasts minutes at most
}
