package locate

import (
	"context"
	"strconv"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/precondition"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// FindTopicByID returns the topic with the given UUID, if the caller may perform op on it.
func (l *Locator) FindTopicByID(ctx context.Context, op access.Operation, id [16]byte) (*fsm.Topic, error) {
	return l.NewTopicFinder().FindAuthorized(ctx, op, TopicRef{ID: id})
}

// PartitionRef is a partition and its topic in this node's view of the metadata.
type PartitionRef struct {
	Topic     *fsm.Topic
	Partition *fsm.Partition
}

// PartitionWithID is like Partition, but fails if the partition has a different id, which means that the topic was
// recreated. An id of 0 matches any partition. Unless the id is known to be deleted permanently, this node may have
// missed the creation or the restore of its topic, so PartitionWithID waits for a barrier before it fails.
func (l *Locator) PartitionWithID(ctx context.Context, name string, number int32, id uint64) (PartitionRef, error) {
	ref, err := l.Partition(ctx, name, number)
	if err == nil && id != 0 && id != ref.Partition.ID && !l.meta.View().PartitionDeleted(id) {
		ref, err = l.RefreshPartition(ctx, ref)
	}
	if err == nil && id != 0 && id != ref.Partition.ID {
		err = TopicNotFound(name)
	}
	return ref, err
}

// FindTopic returns the named topic, if the caller may perform op on it. An unauthorized caller does not learn whether
// the topic exists.
func (l *Locator) FindTopic(ctx context.Context, op access.Operation, name string) (*fsm.Topic, error) {
	if err := l.auth.Authorize(ctx, op, access.Topic(name)); err != nil {
		return nil, err
	}
	return l.Topic(ctx, name)
}

// Topic returns the named topic. It waits for a barrier before it reports a topic as missing, so it finds a topic
// that was just created through another node.
func (l *Locator) Topic(ctx context.Context, name string) (*fsm.Topic, error) {
	if t, ok := l.meta.View().Topic(name); ok {
		return t, nil
	}
	nameCopy := name // Only this copy escapes, so the lookup of a known topic does not allocate.
	return l.NewTopicFinder().Find(ctx, TopicRef{Name: &nameCopy})
}

// Partition returns one partition of a topic. Like Topic, it waits for a barrier before it reports the partition
// as missing.
func (l *Locator) Partition(ctx context.Context, name string, number int32) (PartitionRef, error) {
	if number < 0 {
		return PartitionRef{}, reason.Invalid("partition", "got %d; must not be negative", number)
	}
	t, err := l.Topic(ctx, name)
	if err != nil {
		return PartitionRef{}, err
	}
	if int(number) < len(t.PartitionIDs) {
		if p, ok := l.meta.View().Partition(t.PartitionIDs[number]); ok {
			return PartitionRef{t, p}, nil
		}
	}
	// The topic may have gained partitions or been recreated.
	if err := l.meta.Barrier(ctx); err != nil {
		return PartitionRef{}, err
	}
	view := l.meta.View()
	t, ok := view.Topic(name)
	if !ok {
		return PartitionRef{}, TopicNotFound(name)
	}
	if int(number) >= len(t.PartitionIDs) {
		return PartitionRef{}, PartitionNotFound(name, number)
	}
	p, _ := view.Partition(t.PartitionIDs[number])
	return PartitionRef{t, p}, nil
}

// RefreshPartition waits for a barrier and reloads the partition. The error is NOT_FOUND if the partition was deleted.
func (l *Locator) RefreshPartition(ctx context.Context, ref PartitionRef) (PartitionRef, error) {
	if err := l.meta.Barrier(ctx); err != nil {
		return PartitionRef{}, err
	}
	return l.Partition(ctx, ref.Topic.Name, ref.Partition.Number)
}

// CheckTopic returns an error if the request means another topic by the name of t.
func CheckTopic(ctx context.Context, t *fsm.Topic) error {
	if p := precondition.For(ctx, precondition.Topic, t.Name); p.ID != "" {
		return p.Check(t.ID())
	}
	return nil
}

// TopicNotFound returns the error for a missing topic. It truncates a name that is too long to exist, because a Kafka
// request has the name once, and gets an error for each partition.
func TopicNotFound(name string) *reason.Error {
	return reason.New(reason.TopicNotFound, "topic %.255q does not exist", name).With("topic", name)
}

// PartitionNotFound returns the error for a missing partition.
func PartitionNotFound(topic string, partition int32) *reason.Error {
	return reason.New(reason.PartitionNotFound, "topic %q has no partition %d", topic, partition).
		With("topic", topic).With("partition", strconv.Itoa(int(partition)))
}

// FindPartition returns a partition, if the caller may perform op on its topic.
func (l *Locator) FindPartition(ctx context.Context, op access.Operation, topic string, number int32) (PartitionRef, error) {
	if err := l.auth.Authorize(ctx, op, access.Topic(topic)); err != nil {
		return PartitionRef{}, err
	}
	return l.Partition(ctx, topic, number)
}

// ErrUnknownPartition means that a Kafka request names a partition that this node does not know.
var ErrUnknownPartition = reason.Sentinel(reason.PartitionNotFound, "the partition does not exist")
