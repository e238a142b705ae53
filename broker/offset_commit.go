package broker

import (
	"cmp"
	"context"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/precondition"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// maxCommitOffsets limits the number of offsets in a gRPC commit.
const maxCommitOffsets = 10_000

// ErrMetadataTooLarge means that the metadata of an offset in a Kafka commit exceeds the limit.
var ErrMetadataTooLarge = reason.Invalid("metadata", "exceeds the limit of %d characters", group.MaxCommitMetadata)

// OffsetCommit is a request to store offsets of a consumer group. The gRPC listener uses the default options. The Kafka
// listener sets AllowPartial, SkipRangeCheck and KafkaMember to behave like a Kafka broker.
type OffsetCommit struct {
	Group  string
	Topics []TopicCommit
	// Member identifies the committing member, unless KafkaMember is set. The zero value commits from outside the group.
	Member group.Committer
	// Reset is set if the client is known to be a tool rather than a consumer. It has no effect for a member.
	Reset bool

	// AllowPartial stores the valid offsets even if others are rejected. By default, one rejection fails the request.
	AllowPartial bool
	// SkipRangeCheck accepts any offset, as Kafka does. By default, an offset must be between 0 and the high watermark.
	SkipRangeCheck bool
	// KafkaMember identifies the committing member and selects Kafka's rules:
	//   - This node must be the coordinator; the request is not forwarded.
	//   - Partitions are looked up in this node's metadata, without a barrier.
	//   - Metadata is measured in UTF-16 code units instead of bytes. It must be valid UTF-8.
	//   - group.Coordinator.CommitKafka validates the group name, the member and the size of the commit.
	KafkaMember *classic.MemberRef
	// KafkaTransaction makes the offsets take effect when the producer's transaction commits. It requires KafkaMember.
	KafkaTransaction *KafkaProducer
}

// TopicCommit holds the offsets to commit for one topic.
type TopicCommit struct {
	Topic      string
	Partitions []PartitionCommit
}

// PartitionCommit holds the offset to commit for one partition, and receives the result.
type PartitionCommit struct {
	Partition int32
	// Offset is the value to store. CommitOffsets fills in its PartitionID. A gRPC client may set the id itself, so that
	// the commit fails if the topic was recreated.
	Offset group.Offset
	// Err is set by CommitOffsets, and is nil if the offset was stored.
	Err error
}

// CommitOffsets checks permissions and offsets, stores the accepted offsets atomically, and sets Err for every
// partition. It returns the error that failed the request as a whole, if any.
func (b *Broker) CommitOffsets(ctx context.Context, c *OffsetCommit) error {
	err := b.commitOffsets(ctx, c)
	for _, t := range c.Topics {
		for i := range t.Partitions {
			t.Partitions[i].Err = cmp.Or(t.Partitions[i].Err, err)
		}
	}
	return err
}

func (b *Broker) commitOffsets(ctx context.Context, c *OffsetCommit) error {
	if c.KafkaTransaction != nil {
		if err := b.auth.Authorize(ctx, access.Write, access.TransactionalID(c.KafkaTransaction.ID)); err != nil {
			return err
		}
	}
	if c.Group != "" || c.KafkaMember != nil { // checkCommitTopic rejects a gRPC commit without a group
		if err := b.auth.Authorize(ctx, access.Read, access.Group(c.Group)); err != nil {
			return err
		}
	}
	if c.KafkaMember == nil {
		offsets, err := b.acceptedOffsets(ctx, c)
		if err != nil {
			return err
		}
		if n := len(offsets); n == 0 || n > maxCommitOffsets {
			return errOffsetCount(n)
		}
		return b.forwardCommit(ctx, c, offsets)
	}
	// Find the coordinator before checking the offsets. On a node that has just started, the lookup also waits for the
	// metadata that the checks need.
	coordinator, coordinatorErr := b.localCoordinator(ctx, c.Group)
	offsets, err := b.acceptedOffsets(ctx, c)
	if err = cmp.Or(err, coordinatorErr); err != nil || len(offsets) == 0 {
		return err
	}
	if c.KafkaTransaction != nil {
		return b.commitPending(ctx, c, offsets)
	}
	if c.KafkaMember.Generation >= 0 {
		return coordinator.CommitKafka(ctx, c.Group, *c.KafkaMember, offsets)
	}
	previous, err := coordinator.CommitExternal(ctx, c.Group, group.ExternalCommit{Offsets: offsets, Reset: c.Reset, Kafka: c.KafkaMember})
	return b.auditCommit(ctx, err, c, previous)
}

// acceptedOffsets returns the offsets that pass all checks, and sets Err for the others. Without AllowPartial, it
// returns the first rejection instead.
func (b *Broker) acceptedOffsets(ctx context.Context, c *OffsetCommit) ([]group.Offset, error) {
	var accepted []group.Offset
	for _, t := range c.Topics {
		topicErr := b.checkCommitTopic(ctx, c, t)
		if topicErr != nil && !c.AllowPartial {
			return nil, topicErr
		}
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if p.Err = topicErr; p.Err == nil {
				p.Err = b.checkCommitPartition(ctx, c, t.Topic, p)
			}
			switch {
			case p.Err == nil:
				accepted = append(accepted, p.Offset)
			case !c.AllowPartial:
				return nil, p.Err
			}
		}
	}
	return accepted, nil
}

// checkCommitTopic authorizes the topic. For a gRPC commit, it also validates the group name and the number of offsets.
func (b *Broker) checkCommitTopic(ctx context.Context, c *OffsetCommit, t TopicCommit) error {
	if err := b.auth.Authorize(ctx, access.Read, access.Topic(t.Topic)); err != nil || c.KafkaMember != nil {
		return err
	}
	if err := locate.CheckGroupName(c.Group); err != nil {
		return err
	}
	if n := len(t.Partitions); n == 0 || n > maxCommitOffsets {
		return errOffsetCount(n)
	}
	return nil
}

func errOffsetCount(n int) error {
	return reason.Invalid("offsets", "got %d offsets; must be between 1 and %d", n, maxCommitOffsets)
}

// checkCommitPartition validates one offset and fills in its partition id.
func (b *Broker) checkCommitPartition(ctx context.Context, c *OffsetCommit, topic string, p *PartitionCommit) error {
	if p.Offset.Offset < 0 && !c.SkipRangeCheck {
		return reason.Invalid("offsets.offset", "got %d; must not be negative", p.Offset.Offset)
	}
	partition, err := b.commitTarget(ctx, c, topic, p)
	if err != nil {
		return err
	}
	p.Offset.PartitionID = partition.ID
	if c.SkipRangeCheck {
		return nil
	}
	return b.reader.CheckHighWatermark(ctx, partition, p.Offset.Offset)
}

// commitTarget returns the partition that an offset belongs to, and checks the size of the offset's metadata. Both
// steps differ between gRPC and Kafka commits.
func (b *Broker) commitTarget(ctx context.Context, c *OffsetCommit, topic string, p *PartitionCommit) (*fsm.Partition, error) {
	if c.KafkaMember == nil {
		if n := len(p.Offset.Metadata); n > group.MaxCommitMetadata {
			return nil, reason.Invalid("offsets.metadata", "got %d bytes; the limit is %d", n, group.MaxCommitMetadata)
		}
		ref, err := b.locator.PartitionWithID(ctx, topic, p.Partition, p.Offset.PartitionID)
		if err == nil {
			err = locate.CheckTopic(ctx, ref.Topic)
		}
		return ref.Partition, err
	}
	view := b.meta.View()
	id, ok := view.PartitionID(topic, p.Partition)
	if !ok {
		return nil, locate.ErrUnknownPartition
	}
	if !group.MetadataFits(p.Offset.Metadata, view.FeatureLevel()) {
		return nil, ErrMetadataTooLarge
	}
	partition, _ := view.Partition(id)
	return partition, nil
}

// GuardGroup returns the group.Command.Revision that enforces the request's precondition for a group. While a replica
// could ignore that field, GuardGroup checks the precondition itself.
func (b *Broker) GuardGroup(ctx context.Context, name string) (revision string, err error) {
	p := precondition.For(ctx, precondition.Group, name)
	if p.ID == "" || b.meta.View().FeatureLevel() >= fsm.FeatureLevelSafeDefaults {
		return p.ID, nil
	}
	offsets, err := b.FetchCommitted(ctx, name, nil)
	if err != nil {
		return "", err
	}
	return "", p.Check(group.Revision(offsets))
}

// forwardCommit stores offsets on the group's coordinator, which may be another node.
func (b *Broker) forwardCommit(ctx context.Context, c *OffsetCommit, offsets []group.Offset) error {
	number, err := b.locator.GroupShard(ctx, c.Group)
	if err != nil {
		return err
	}
	// A commit whose outcome is unknown is not retried, because the retry could overwrite a newer commit.
	call := routing.Call{Shard: number, Locate: routing.GroupShard(c.Group)}
	if !c.Member.IsExternal() {
		return b.router.OnLeader(ctx, call, func(ctx context.Context, t routing.Target) error {
			return t.CommitOffsets(ctx, c.Group, c.Member, offsets)
		})
	}
	revision, err := b.GuardGroup(ctx, c.Group)
	if err != nil {
		return err
	}
	var previous []group.Offset
	err = b.router.OnLeader(ctx, call, func(ctx context.Context, t routing.Target) (err error) {
		previous, err = t.CommitExternal(ctx, c.Group, group.ExternalCommit{Offsets: offsets, Reset: c.Reset, Revision: revision})
		return err
	})
	return b.auditCommit(ctx, err, c, previous)
}
