package admin

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// Topics creates, changes, describes and deletes topics.
type Topics struct {
	*core
	topicIndex topicIndex
}

// listBarrierTimeout limits how long VisibleTopics waits for current metadata before it lists the topics that this node knows.
const listBarrierTimeout = time.Second

// CreateTopic creates one topic with the validation rules of the gRPC API, and returns its description.
func (a *Topics) CreateTopic(ctx context.Context, name string, partitions int32, config map[string]string) (*locate.TopicInfo, error) {
	if err := a.CreateTopics(ctx, []NewTopic{{Name: name, Partitions: partitions, Config: config}}, TopicOptions{})[0].Err; err != nil {
		return nil, err
	}
	return a.topicInfo(ctx, name)
}

// Topic describes a topic and its partitions.
func (a *Topics) Topic(ctx context.Context, name string) (*locate.TopicInfo, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Topic(name)); err != nil {
		return nil, err
	}
	return a.topicInfo(ctx, name)
}

func (a *Topics) topicInfo(ctx context.Context, name string) (*locate.TopicInfo, error) {
	t, err := a.locator.Topic(ctx, name)
	if err != nil {
		return nil, err
	}
	return a.locator.DescribeTopics(ctx, []*fsm.Topic{t})[0], nil
}

// VisibleTopics returns the topics that the caller may describe, sorted by name. If the metadata leader does not respond, the
// list may be stale.
func (a *Topics) VisibleTopics(ctx context.Context) ([]*fsm.Topic, error) {
	if err := a.tryBarrier(ctx, listBarrierTimeout); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Collect(a.meta.View().Topics()), func(t *fsm.Topic) bool { return a.locator.IsHidden(ctx, access.Topic(t.Name)) }), nil
}

// tryBarrier waits for current metadata until the timeout. It fails only if ctx is done.
func (a *Topics) tryBarrier(ctx context.Context, timeout time.Duration) error {
	barrierCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := a.meta.Barrier(barrierCtx); err != nil {
		a.log.Debug("failed to reach the metadata leader; the topic list may be stale", "error", err)
	}
	return ctx.Err()
}

// AlterTopic changes one topic with the validation rules of the gRPC API, and returns its description.
func (a *Topics) AlterTopic(ctx context.Context, change TopicChange) (*locate.TopicInfo, error) {
	if err := a.AlterTopics(ctx, []TopicChange{change}, TopicOptions{})[0].Err; err != nil {
		return nil, err
	}
	return a.topicInfo(ctx, change.Name)
}

// DeleteTopic deletes one topic.
func (a *Topics) DeleteTopic(ctx context.Context, name string) error {
	return a.DeleteTopics(ctx, []locate.TopicRef{{Name: &name}})[0].Err
}

// ReplicaNodes returns the nodes that host a topic's partitions, sorted by id.
func (a *Topics) ReplicaNodes(t *locate.TopicInfo) []*fsm.Node {
	ids := make(map[string]bool)
	for _, p := range t.Partitions {
		ids[p.Leader] = true
		for _, id := range p.Replicas {
			ids[id] = true
		}
	}
	view := a.meta.View()
	var out []*fsm.Node
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		if n, ok := view.Node(id); ok {
			out = append(out, n)
		}
	}
	return out
}
