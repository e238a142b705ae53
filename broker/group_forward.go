package broker

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Coordinates reports whether this node leads the shard of a slot and is ready to serve its requests.
func (b *Broker) Coordinates(slot uint32) bool {
	number, ok := b.meta.View().SlotShard(slot)
	return ok && b.locator.Leads(number)
}

// OnCoordinatorNode calls attempt with the id of the node that leads the shard of a slot. It retries until attempt
// succeeds or fails permanently, or until ctx is done. attempt must be idempotent.
func (b *Broker) OnCoordinatorNode(ctx context.Context, slot uint32, attempt func(ctx context.Context, nodeID string) error) error {
	locate := func(v *fsm.View) (uint32, bool) { return v.SlotShard(slot) }
	return b.router.OnLeader(ctx, routing.Call{Locate: locate, Idempotent: true}, func(ctx context.Context, t routing.Target) error {
		return attempt(ctx, t.NodeID)
	})
}

// ForwardKafka forwards a Kafka client's request to another node and returns the response body. That node checks the
// permissions of the caller in ctx.
func (b *Broker) ForwardKafka(ctx context.Context, nodeID string, r routing.KafkaRequest) ([]byte, error) {
	if n, ok := b.meta.View().Node(nodeID); !ok || n.FeatureLevel < fsm.FeatureLevelKafkaRules {
		return nil, reason.New(reason.FeatureLevelTooLow, "node %s does not serve forwarded Kafka requests", nodeID)
	}
	r.User, r.Host = b.auth.Identify(ctx)
	return b.router.ForwardKafka(ctx, nodeID, r)
}
