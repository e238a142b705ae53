package broker

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// listBarrierTimeout limits how long Topics waits for current metadata before it lists the topics that this node knows.
const listBarrierTimeout = time.Second

// CreateTopic creates one topic with the validation rules of the gRPC API, and returns its description.
func (b *Broker) CreateTopic(ctx context.Context, name string, partitions int32, config map[string]string) (*locate.TopicInfo, error) {
	if err := b.CreateTopics(ctx, []NewTopic{{Name: name, Partitions: partitions, Config: config}}, AdminOptions{})[0].Err; err != nil {
		return nil, err
	}
	return b.topicInfo(ctx, name)
}

// Topic describes a topic and its partitions.
func (b *Broker) Topic(ctx context.Context, name string) (*locate.TopicInfo, error) {
	if err := b.auth.Authorize(ctx, access.Describe, access.Topic(name)); err != nil {
		return nil, err
	}
	return b.topicInfo(ctx, name)
}

func (b *Broker) topicInfo(ctx context.Context, name string) (*locate.TopicInfo, error) {
	t, err := b.locator.Topic(ctx, name)
	if err != nil {
		return nil, err
	}
	return b.locator.DescribeTopics(ctx, []*fsm.Topic{t})[0], nil
}

// Topics returns the topics that the caller may describe, sorted by name. If the metadata leader does not respond, the
// list may be stale.
func (b *Broker) Topics(ctx context.Context) ([]*fsm.Topic, error) {
	if err := b.tryBarrier(ctx, listBarrierTimeout); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Collect(b.meta.View().Topics()), func(t *fsm.Topic) bool { return b.locator.IsHidden(ctx, access.Topic(t.Name)) }), nil
}

// tryBarrier waits for current metadata until the timeout. It fails only if ctx is done.
func (b *Broker) tryBarrier(ctx context.Context, timeout time.Duration) error {
	barrierCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := b.meta.Barrier(barrierCtx); err != nil {
		b.log.Debug("failed to reach the metadata leader; the topic list may be stale", "error", err)
	}
	return ctx.Err()
}

// AlterTopic changes one topic with the validation rules of the gRPC API, and returns its description.
func (b *Broker) AlterTopic(ctx context.Context, change TopicChange) (*locate.TopicInfo, error) {
	if err := b.AlterTopics(ctx, []TopicChange{change}, AdminOptions{})[0].Err; err != nil {
		return nil, err
	}
	return b.topicInfo(ctx, change.Name)
}

// DeleteTopic deletes one topic.
func (b *Broker) DeleteTopic(ctx context.Context, name string) error {
	return b.DeleteTopics(ctx, []locate.TopicRef{{Name: &name}})[0].Err
}

// ReplicaNodes returns the nodes that host a topic's partitions, sorted by id.
func (b *Broker) ReplicaNodes(t *locate.TopicInfo) []*fsm.Node {
	ids := make(map[string]bool)
	for _, p := range t.Partitions {
		ids[p.Leader] = true
		for _, id := range p.Replicas {
			ids[id] = true
		}
	}
	view := b.meta.View()
	var out []*fsm.Node
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		if n, ok := view.Node(id); ok {
			out = append(out, n)
		}
	}
	return out
}
