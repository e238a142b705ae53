package broker

import (
	"context"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// listBarrierTimeout limits how long Topics waits for current metadata before it lists the topics that this node knows.
const listBarrierTimeout = time.Second

// CreateTopic creates one topic with the validation rules of the gRPC API, and returns its description.
func (b *Broker) CreateTopic(ctx context.Context, name string, partitions int32, config map[string]string) (*TopicInfo, error) {
	if err := b.CreateTopics(ctx, []NewTopic{{Name: name, Partitions: partitions, Config: config}}, AdminOptions{})[0].Err; err != nil {
		return nil, err
	}
	return b.topicInfo(ctx, name)
}

// Topic describes a topic and its partitions.
func (b *Broker) Topic(ctx context.Context, name string) (*TopicInfo, error) {
	if err := b.auth.Authorize(ctx, access.Describe, access.Topic(name)); err != nil {
		return nil, err
	}
	return b.topicInfo(ctx, name)
}

func (b *Broker) topicInfo(ctx context.Context, name string) (*TopicInfo, error) {
	t, err := b.findTopic(ctx, name)
	if err != nil {
		return nil, err
	}
	return b.DescribeTopics(ctx, []*fsm.Topic{t})[0], nil
}

// Topics returns the topics that the caller may describe, sorted by name. If the metadata leader does not respond, the
// list may be stale.
func (b *Broker) Topics(ctx context.Context) ([]*fsm.Topic, error) {
	if err := b.tryBarrier(ctx, listBarrierTimeout); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Collect(b.meta.View().Topics()), func(t *fsm.Topic) bool { return b.isHidden(ctx, access.Topic(t.Name)) }), nil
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

// isHidden reports whether a resource must be omitted from lists for this caller.
func (b *Broker) isHidden(ctx context.Context, r access.Resource) bool {
	return !b.auth.Allows(ctx, access.Describe, r)
}

// AlterTopic changes one topic with the validation rules of the gRPC API, and returns its description.
func (b *Broker) AlterTopic(ctx context.Context, change TopicChange) (*TopicInfo, error) {
	if err := b.AlterTopics(ctx, []TopicChange{change}, AdminOptions{})[0].Err; err != nil {
		return nil, err
	}
	return b.topicInfo(ctx, change.Name)
}

// DeleteTopic deletes one topic.
func (b *Broker) DeleteTopic(ctx context.Context, name string) error {
	return b.DeleteTopics(ctx, []TopicRef{{Name: &name}})[0].Err
}
