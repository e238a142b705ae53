package broker

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// listBarrierTimeout bounds the wait for the newest topics before a list is made of those that are known here.
const listBarrierTimeout = time.Second

// TopicInfo describes a topic and its partitions.
type TopicInfo struct {
	*fsm.Topic
	Partitions []PartitionInfo
}

// PartitionInfo describes a partition.
type PartitionInfo struct {
	*fsm.Partition
	// Leader is the node that leads the partition's shard, "" if none is known.
	Leader string
	// LeaderEpoch grows with every leader, also over a recovery of the cluster. It is -1 if it is not known.
	LeaderEpoch int32
	// Replicas are the nodes that are to hold one.
	Replicas []string
}

// Limits are the largest record and the largest request that a node takes.
type Limits struct{ RecordBytes, RequestBytes int }

// CheckTopic checks the description of a topic that is to be created.
func (b *Broker) CheckTopic(name string, partitions int32, given map[string]string) error {
	_, err := b.checkTopic(name, partitions, given)
	return err
}

// checkTopic returns the configs as they are stored.
func (b *Broker) checkTopic(name string, partitions int32, given map[string]string) (map[string]string, error) {
	if err := fsm.ValidateName(name); err != nil {
		return nil, reason.Invalid("name", "%s", err)
	}
	if partitions < 1 || partitions > fsm.MaxPartitions {
		return nil, reason.Invalid("partitions", "%d is not from 1 to %d", partitions, fsm.MaxPartitions)
	}
	if name == "." || name == ".." {
		return nil, reason.Invalid("name", "%q is no name of a topic: programs that keep files by topic take it for a directory", name)
	}
	return b.topicConfig("config", given)
}

// CreateTopic creates a topic. Its UUID is the same for every try, so a try whose answer was lost counts.
func (b *Broker) CreateTopic(ctx context.Context, name string, partitions int32, given map[string]string) (*TopicInfo, error) {
	if err := b.auth.Authorize(ctx, access.Create, access.Topic(name)); err != nil {
		return nil, err
	}
	config, err := b.checkTopic(name, partitions, given)
	if err != nil {
		return nil, err
	}
	id, err := uuid.NewRandom()
	if err != nil {
		return nil, err
	}
	added := int(partitions)
	if _, exists := b.meta.View().Topic(name); exists { // programs create their topics at each start
		added = 0
	}
	err = b.auth.ChargePartitions(ctx, added, func() error {
		err := b.cfg.Commands.CreateTopic(ctx, name, id, partitions, config)
		return b.auth.AuditChange(ctx, err, "create topic %s with %d partitions and %v", name, partitions, config)
	})
	if err != nil {
		return nil, err
	}
	b.metrics.add(name, b.meta.View)
	return b.topicInfo(ctx, name)
}

// topicConfig returns configs as they are stored, after it has checked them.
func (b *Broker) topicConfig(field string, given map[string]string) (map[string]string, error) {
	config := fsm.NormalizeConfig(given)
	if err := fsm.ValidateConfig(config); err != nil {
		return nil, reason.Invalid(field, "%s", err)
	}
	level := b.meta.View().FeatureLevel()
	for key := range config {
		if need := fsm.ConfigLevel(key); level < need {
			return nil, reason.New(reason.FeatureLevelTooLow, "the cluster is at feature level %d, %s needs %d: upgrade all nodes", level, key, need)
		}
	}
	return config, nil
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

// FindTopicByID returns a topic by its UUID, to a caller that may do an operation on it.
func (b *Broker) FindTopicByID(ctx context.Context, op access.Operation, id [16]byte) (*fsm.Topic, error) {
	t, ok := b.meta.View().TopicByUUID(id)
	if !ok {
		if err := b.meta.Barrier(ctx); err != nil {
			return nil, err
		}
		if t, ok = b.meta.View().TopicByUUID(id); !ok {
			return nil, reason.New(reason.TopicNotFound, "there is no topic with the id %s", uuid.UUID(id))
		}
	}
	if err := b.auth.Authorize(ctx, op, access.Topic(t.Name)); err != nil {
		return nil, err
	}
	return t, nil
}

// Limits returns the limits of a topic on this node.
func (b *Broker) Limits(t *fsm.Topic) Limits {
	return Limits{RecordBytes: b.maxRecordBytes(t), RequestBytes: b.cfg.MaxRequestBytes}
}

// Topics returns the topics that the caller may describe, by name: the newest if the metadata leader answers, else those that this node knows.
func (b *Broker) Topics(ctx context.Context) ([]*fsm.Topic, error) {
	barrier, cancel := context.WithTimeout(ctx, listBarrierTimeout)
	defer cancel()
	if err := b.meta.Barrier(barrier); err != nil {
		b.log.Debug("list of topics may miss the newest", "error", err)
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Collect(b.meta.View().Topics()), func(t *fsm.Topic) bool { return b.hidden(ctx, access.Topic(t.Name)) }), nil
}

// hidden reports whether a resource is left out of the caller's lists.
func (b *Broker) hidden(ctx context.Context, r access.Resource) bool {
	return !b.auth.Allows(ctx, access.Describe, r)
}

// AlterTopic sets and unsets configs, and changes the number of partitions unless that is 0. It only grows.
func (b *Broker) AlterTopic(ctx context.Context, name string, partitions int32, set map[string]string, unset []string) (*TopicInfo, error) {
	if partitions != 0 {
		if err := b.auth.Authorize(ctx, access.Alter, access.Topic(name)); err != nil {
			return nil, err
		}
	}
	if partitions == 0 || len(set)+len(unset) > 0 {
		if err := b.auth.Authorize(ctx, access.AlterConfigs, access.Topic(name)); err != nil {
			return nil, err
		}
	}
	t, err := b.findTopic(ctx, name)
	if err != nil {
		return nil, err
	}
	if partitions < 0 || partitions > fsm.MaxPartitions {
		return nil, reason.Invalid("partitions", "%d is not from 0 to %d", partitions, fsm.MaxPartitions)
	}
	config, err := b.topicConfig("set_config", set)
	if err != nil {
		return nil, err
	}
	for _, key := range unset {
		if _, set := t.Config[key]; set {
			continue // a newer node may know it
		}
		if err := fsm.ValidateConfigKey(key); err != nil {
			return nil, reason.Invalid("unset_config", "%s", err)
		}
	}
	err = b.auth.ChargePartitions(ctx, int(partitions)-len(t.PartitionIDs), func() error {
		err := b.cfg.Commands.AlterTopic(ctx, name, partitions, config, unset)
		return b.auth.AuditChange(ctx, err, "alter topic %s: partitions %d, set %v, unset %v", name, partitions, config, unset)
	})
	if err != nil {
		return nil, err
	}
	return b.topicInfo(ctx, name)
}

// DeleteTopic deletes the topic that has the name when the call comes, and not one that is created anew meanwhile. A node that is
// behind may know an earlier topic of that name, which is gone, so the call waits for all that was committed.
func (b *Broker) DeleteTopic(ctx context.Context, name string) error {
	if err := b.auth.Authorize(ctx, access.Delete, access.Topic(name)); err != nil {
		return err
	}
	if err := fsm.ValidateName(name); err != nil {
		return reason.Invalid("topic", "%s", err)
	}
	if err := b.meta.Barrier(ctx); err != nil {
		return err
	}
	t, err := b.findTopic(ctx, name)
	if err != nil {
		return err
	}
	return b.auth.AuditChange(ctx, b.cfg.Commands.DeleteTopic(ctx, t.Name, t.UUID), "delete topic %s", name)
}

// DescribeTopics finds the leaders of the topics' partitions, all shards at once.
func (b *Broker) DescribeTopics(ctx context.Context, topics []*fsm.Topic) []*TopicInfo {
	view := b.meta.View()
	out := make([]*TopicInfo, len(topics))
	leaders := make(map[uint32]*routing.Led)
	for i, t := range topics {
		out[i] = describePartitions(view, t, leaders)
	}
	b.findLeaders(ctx, leaders)
	for _, t := range out {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			led := leaders[p.Shard]
			p.Leader, p.LeaderEpoch = led.NodeID, leaderEpoch(view, *led)
		}
	}
	return out
}

// findLeaders fills in the leaders of shards, all at once.
func (b *Broker) findLeaders(ctx context.Context, leaders map[uint32]*routing.Led) {
	var wg sync.WaitGroup
	for number, leader := range leaders {
		wg.Go(func() { *leader = b.router.LiveLeader(ctx, number) })
	}
	wg.Wait()
}

// leaderEpoch returns Kafka's number for the term of a leader.
func leaderEpoch(view *fsm.View, led routing.Led) int32 {
	if led.NodeID == "" {
		return -1
	}
	return view.EpochBase() + int32(led.Term) //nolint:gosec // an election a second for 60 years
}

// describePartitions describes partitions but for their leaders, and adds their shards to leaders.
func describePartitions(view *fsm.View, t *fsm.Topic, leaders map[uint32]*routing.Led) *TopicInfo {
	out := &TopicInfo{Topic: t, Partitions: make([]PartitionInfo, 0, len(t.PartitionIDs))}
	for _, id := range t.PartitionIDs {
		p, ok := view.Partition(id)
		if !ok {
			continue // deleted meanwhile
		}
		info := PartitionInfo{Partition: p}
		if sh, ok := view.Shard(p.Shard); ok {
			for _, r := range sh.Replicas {
				info.Replicas = append(info.Replicas, r.GetNodeId())
			}
		}
		if leaders[p.Shard] == nil {
			leaders[p.Shard] = new(routing.Led)
		}
		out.Partitions = append(out.Partitions, info)
	}
	return out
}

// Holders returns the nodes that hold a topic's partitions, in order of their ids.
func (b *Broker) Holders(t *TopicInfo) []*fsm.Node {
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

// partitionRef is a partition and its topic, as this node knows them.
type partitionRef struct {
	topic     *fsm.Topic
	partition *fsm.Partition
}

// partitionWithID is partitionOf with an error if the caller means another partition: one of a topic that had the name before. 0 is any.
// Ids only grow, so a newer one may be of a topic that this node has not heard of.
func (b *Broker) partitionWithID(ctx context.Context, name string, number int32, id uint64) (partitionRef, error) {
	at, err := b.partitionOf(ctx, name, number)
	if err == nil && id > at.partition.ID {
		at, err = b.refresh(ctx, at)
	}
	if err == nil && id != 0 && id != at.partition.ID {
		err = topicNotFound(name)
	}
	return at, err
}

// FindTopic returns a topic by its name, to a caller that may do an operation on it. Others do not learn whether it exists.
func (b *Broker) FindTopic(ctx context.Context, op access.Operation, name string) (*fsm.Topic, error) {
	if err := b.auth.Authorize(ctx, op, access.Topic(name)); err != nil {
		return nil, err
	}
	return b.findTopic(ctx, name)
}

// findTopic returns a topic by its name. Before it returns that there is none, it waits for all that was committed, so that a topic
// that was created through any node is found.
func (b *Broker) findTopic(ctx context.Context, name string) (*fsm.Topic, error) {
	if t, ok := b.meta.View().Topic(name); ok {
		return t, nil
	}
	if err := fsm.ValidateName(name); err != nil {
		return nil, reason.Invalid("topic", "%s", err)
	}
	if err := b.meta.Barrier(ctx); err != nil {
		return nil, err
	}
	if t, ok := b.meta.View().Topic(name); ok {
		return t, nil
	}
	return nil, topicNotFound(name)
}

// partitionOf returns one partition of a topic, with the same care.
func (b *Broker) partitionOf(ctx context.Context, name string, number int32) (partitionRef, error) {
	if number < 0 {
		return partitionRef{}, reason.Invalid("partition", "%d is below 0", number)
	}
	t, err := b.findTopic(ctx, name)
	if err != nil {
		return partitionRef{}, err
	}
	if int(number) < len(t.PartitionIDs) {
		if p, ok := b.meta.View().Partition(t.PartitionIDs[number]); ok {
			return partitionRef{t, p}, nil
		}
	}
	// The topic may have grown, or be another one by now.
	if err := b.meta.Barrier(ctx); err != nil {
		return partitionRef{}, err
	}
	view := b.meta.View()
	t, ok := view.Topic(name)
	if !ok {
		return partitionRef{}, topicNotFound(name)
	}
	if int(number) >= len(t.PartitionIDs) {
		return partitionRef{}, partitionNotFound(name, number)
	}
	p, _ := view.Partition(t.PartitionIDs[number])
	return partitionRef{t, p}, nil
}

// refresh returns the partition as it is now, after a barrier; the error is NOT_FOUND if it is gone.
func (b *Broker) refresh(ctx context.Context, at partitionRef) (partitionRef, error) {
	if err := b.meta.Barrier(ctx); err != nil {
		return partitionRef{}, err
	}
	return b.partitionOf(ctx, at.topic.Name, at.partition.Number)
}

// maxRecordBytes bounds one record of the topic, by the topic's config and this node's setting.
func (b *Broker) maxRecordBytes(t *fsm.Topic) int {
	if n := t.EffectiveConfig().MaxMessageBytes; n > 0 {
		return int(min(n, int64(b.cfg.MaxRecordBytes)))
	}
	return b.cfg.MaxRecordBytes
}

func topicNotFound(name string) *reason.Error {
	return reason.New(reason.TopicNotFound, "topic %q does not exist", name).With("topic", name)
}

func partitionNotFound(topic string, partition int32) *reason.Error {
	return reason.New(reason.PartitionNotFound, "topic %q has no partition %d", topic, partition).
		With("topic", topic).With("partition", strconv.Itoa(int(partition)))
}
