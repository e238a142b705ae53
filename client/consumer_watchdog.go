package client

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/internal/abandon"
)

// watchFetch returns the context for a fetch from node, which is canceled if the shard gets another leader. A former
// leader forwards fetches, but a sick one does so slowly or never responds. The caller must call stop after the fetch.
func (r *Consumer) watchFetch(ctx context.Context, topic string, shard uint32, node *conn) (_ context.Context, stop func()) {
	started, before := time.Now(), r.c.knownLeader(shard)
	if node.unfit.Load() {
		r.c.recheckLeaders(topic)
	}
	return abandon.When(ctx, func() bool {
		if node.unfit.Load() || time.Since(started) >= r.cfg.FetchMaxWait+abandon.Interval {
			r.c.rotateFrom(node)
			r.c.recheckLeaders(topic)
		}
		leader := r.c.knownLeader(shard)
		return leader != nil && leader != before && leader != node
	})
}
