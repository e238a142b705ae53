package broker

import (
	"context"
	"errors"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// beginValidation starts the schema validation of a batch, and returns nil if the topic has none. Otherwise the caller
// must pass the records to the result, which is planned.validator, and then call endValidation.
func (b *Broker) beginValidation(ctx context.Context, planned *plannedWrite, t *fsm.Topic) record.Inspector {
	rules, ok := t.SchemaValidation()
	if !ok {
		return nil
	}
	if planned.validator == nil {
		planned.validator = b.cfg.Registry.NewValidator()
	}
	planned.validator.Begin(ctx, t, rules)
	return planned.validator
}

// endValidation counts the results of a well-formed batch, and returns an error if the batch must not be stored.
//
// A retry must not be rejected if an earlier attempt was stored before the config or the registry changed. The producer
// would report stored records as failed, and would send the batches after them again with new sequence numbers. Such a
// batch therefore passes, and the shard responds to it as to any duplicate.
func (b *Broker) endValidation(planned *plannedWrite, ref locate.PartitionRef, batch record.Batch) error {
	counts, err := planned.validator.End()
	if err != nil && batch.ProducerID() >= 0 {
		number := ref.Partition.Shard
		// This check comes before the lookup, because it means that all acknowledged batches are applied.
		leads := b.leadsWithLease(ref.Partition)
		if local, ok := b.router.Local(number); ok && local.HasBatch(ref.Partition.ID, batch) {
			return nil
		}
		// A Kafka client does not remember that an attempt may have succeeded, so only the leader may reject its batch.
		if planned.rules != shard.NativeRules && (!leads || !b.leadsWithLease(ref.Partition)) {
			return &shard.NotLeaderError{Shard: number}
		}
	}
	b.metrics.countValidated(b.metrics.addTopic(ref.Topic.Name, b.meta.View), counts)
	return err
}

// leadsWithLease reports whether this node leads a partition, and no other leader or shard can have stored its batches.
func (b *Broker) leadsWithLease(p *fsm.Partition) bool {
	local, ok := b.router.Local(p.Shard)
	if !ok {
		return false
	}
	_, err := local.LeaderBounds(p.ID)
	return err == nil
}

// withRequestIndexes converts the indexes in a validation error from positions in the batch of one partition to
// positions in the request. assigned holds the partition of each record of the request.
func withRequestIndexes(err error, assigned []int32, partition int32) error {
	invalid, ok := errors.AsType[*registry.InvalidRecordsError](err)
	if !ok {
		return err
	}
	var positions []int32
	for i, number := range assigned {
		if number == partition {
			positions = append(positions, int32(i))
		}
	}
	for i := range invalid.Records {
		invalid.Records[i].Index = positions[invalid.Records[i].Index]
	}
	return invalid
}
