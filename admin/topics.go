package admin

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/precondition"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Topics creates, changes, describes and deletes topics.
type Topics struct {
	*core
	topicIndex topicIndex
}

// listBarrierTimeout limits how long VisibleTopics waits for current metadata before it lists the topics that this node
// knows.
const listBarrierTimeout = time.Second

// CreateTopic creates a topic and describes its partitions.
func (a *Topics) CreateTopic(ctx context.Context, r *streamhousev1.CreateTopicRequest) (*streamhousev1.CreateTopicResponse, error) {
	t, err := a.CreateOneTopic(ctx, NewTopic{Name: r.GetName(), Partitions: r.GetPartitions(), Config: r.GetConfig()})
	if err != nil {
		return nil, err
	}
	return &streamhousev1.CreateTopicResponse{Topic: topicToProto(a.topicInfo(ctx, t))}, nil
}

// CreateOneTopic creates a topic with the validation rules of the gRPC and HTTP APIs, and returns it.
func (a *Topics) CreateOneTopic(ctx context.Context, t NewTopic) (*fsm.Topic, error) {
	if err := a.CreateTopics(ctx, []NewTopic{t}, TopicOptions{})[0].Err; err != nil {
		return nil, err
	}
	return a.locator.Topic(ctx, t.Name)
}

// GetTopic describes a topic and its partitions.
func (a *Topics) GetTopic(ctx context.Context, r *streamhousev1.GetTopicRequest) (*streamhousev1.GetTopicResponse, error) {
	found, err := a.locator.FindTopic(ctx, access.Describe, r.GetName())
	if err != nil {
		return nil, err
	}
	t, limits := a.topicInfo(ctx, found), a.broker.Limits(found)
	res := &streamhousev1.GetTopicResponse{
		Topic: topicToProto(t), MaxRecordBytes: int64(limits.RecordBytes), MaxRequestBytes: int64(limits.RequestBytes),
		Outdated: a.locator.Outdated(),
	}
	if r.GetIncludeCompaction() {
		for i, c := range a.describeCompaction(ctx, t) {
			res.Topic.Partitions[i].Compaction = c
		}
	}
	res.Nodes = a.replicaAddresses(t)
	return res, nil
}

func (a *Topics) topicInfo(ctx context.Context, t *fsm.Topic) *locate.TopicInfo {
	return a.locator.DescribeTopics(ctx, []*fsm.Topic{t})[0]
}

// ListTopics summarizes the VisibleTopics.
func (a *Topics) ListTopics(ctx context.Context, r *streamhousev1.ListTopicsRequest) (*streamhousev1.ListTopicsResponse, error) {
	topics, err := a.VisibleTopics(ctx)
	if err != nil {
		return nil, err
	}
	res := &streamhousev1.ListTopicsResponse{Topics: make([]*streamhousev1.TopicSummary, len(topics)), Outdated: a.locator.Outdated()}
	for i, t := range topics {
		res.Topics[i] = &streamhousev1.TopicSummary{
			Name: t.Name, Uuid: t.UUID[:], Partitions: int32(len(t.PartitionIDs)), Config: t.Config, CreatedMs: t.CreatedMs, Mirror: copyingMirror(t),
		}
	}
	if r.GetIncludeSizes() {
		a.addSizes(ctx, res.Topics)
	}
	return res, nil
}

// VisibleTopics returns the topics that the caller may describe, sorted by name. If the metadata leader does not
// respond, the list may be stale.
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

// AlterTopic changes a topic and describes its partitions.
func (a *Topics) AlterTopic(ctx context.Context, r *streamhousev1.AlterTopicRequest) (*streamhousev1.AlterTopicResponse, error) {
	t, err := a.AlterOneTopic(ctx, TopicChange{
		Name: r.GetName(), Partitions: r.GetPartitions(), Set: r.GetSetConfig(), Unset: r.GetUnsetConfig(),
		EnableCompaction: r.GetEnableCompaction(), Confirm: r.GetConfirm(),
	})
	if err != nil {
		return nil, err
	}
	return &streamhousev1.AlterTopicResponse{Topic: topicToProto(a.topicInfo(ctx, t)), CompactionEnabled: r.GetEnableCompaction()}, nil
}

// AlterOneTopic changes a topic with the validation rules of the gRPC and HTTP APIs, and returns the changed topic.
func (a *Topics) AlterOneTopic(ctx context.Context, c TopicChange) (*fsm.Topic, error) {
	if err := a.AlterTopics(ctx, []TopicChange{c}, TopicOptions{})[0].Err; err != nil {
		return nil, err
	}
	return a.locator.Topic(ctx, c.Name)
}

// DeleteTopic deletes one topic, and says until when it can be restored.
func (a *Topics) DeleteTopic(ctx context.Context, r *streamhousev1.DeleteTopicRequest) (*streamhousev1.DeleteTopicResponse, error) {
	ref := locate.TopicRef{Name: new(r.GetName())}
	if len(r.GetUuid()) > 0 {
		id, err := uuid.FromBytes(r.GetUuid())
		switch {
		case err != nil:
			return nil, reason.Invalid("uuid", "got %d bytes; expected 16", len(r.GetUuid()))
		case r.GetName() == "":
			ref = locate.TopicRef{ID: id}
		default:
			ctx = precondition.With(ctx, precondition.Topic, r.GetName(), id.String())
		}
	}
	deleted := a.DeleteTopics(ctx, []locate.TopicRef{ref})[0]
	if deleted.Err != nil {
		return nil, deleted.Err
	}
	res := &streamhousev1.DeleteTopicResponse{Uuid: deleted.Topic.UUID[:]}
	if t, ok := a.meta.View().StoredTopic(deleted.Topic.UUID); ok && t.Trashed() {
		res.ExpiresMs = t.Deletion.ExpiresMs
	}
	return res, nil
}

// replicaAddresses returns the nodes that host a topic's partitions, sorted by id.
func (a *Topics) replicaAddresses(t *locate.TopicInfo) []*streamhousev1.NodeAddress {
	ids := make(map[string]bool)
	for _, p := range t.Partitions {
		ids[p.Leader] = true
		for _, id := range p.Replicas {
			ids[id] = true
		}
	}
	view := a.meta.View()
	var out []*streamhousev1.NodeAddress
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		if n, ok := view.Node(id); ok {
			out = append(out, &streamhousev1.NodeAddress{NodeId: n.ID, GrpcAddr: n.Listeners[fsm.ListenerGRPC]})
		}
	}
	return out
}

// copyingMirror returns the name of the mirror that makes a topic read-only, or "".
func copyingMirror(t *fsm.Topic) string {
	if !t.Mirrored() {
		return ""
	}
	return t.Mirror.GetMirror()
}

func topicToProto(t *locate.TopicInfo) *streamhousev1.Topic {
	out := &streamhousev1.Topic{
		Name: t.Name, Uuid: t.UUID[:], Config: t.Config, CreatedMs: t.CreatedMs, CompactionHeld: t.CompactionHeld, Mirror: copyingMirror(t.Topic),
		Incarnation: t.Incarnation(), Partitions: make([]*streamhousev1.Partition, len(t.Partitions)),
	}
	for i, p := range t.Partitions {
		out.Partitions[i] = &streamhousev1.Partition{
			Partition: p.Number, Id: p.ID, Shard: p.Shard, LogStartOffset: p.LogStart, UploadedEndOffset: p.UploadedEnd,
			Segments: p.NumSegments(), SegmentBytes: p.SegmentBytes(), Leader: p.Leader, Replicas: p.Replicas, Pinned: p.Pinned,
		}
	}
	return out
}
