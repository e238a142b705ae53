package broker

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// Write is a request to write to one topic. It carries either whole record batches, or individual records that the
// broker puts into batches.
type Write struct {
	Topic string
	// Partition is the partition to write to. With Records it may be AnyPartition, which chooses each record's
	// partition by its key.
	Partition int32
	// Batches holds record batches that the client built.
	Batches []byte
	// Records is used if Batches is nil. The records of each partition keep their order and get consecutive offsets.
	Records []record.Record
	// Partitions may override AnyPartition for individual records. It is nil, or has one element for each record.
	Partitions []int32
	// Producer identifies the idempotent producer of Records, if there is one.
	Producer *Producer
	// Condition makes the write of Records conditional. It may be nil.
	Condition *Condition
	// Durable writes are acknowledged once they are in the object store.
	Durable bool
	// Rules selects how Batches and their sequence numbers are validated. Any value other than shard.NativeRules
	// follows Apache Kafka, and may modify Batches in place.
	Rules shard.Rules
}

// AnyPartition leaves the choice of the partition to the broker.
const AnyPartition = -1

// Producer holds the id and epoch of an idempotent producer, and the sequence number of the first record of a write.
type Producer struct {
	ID           int64
	Epoch        int32
	BaseSequence int32
}

// StoredBatch describes a batch that was stored.
type StoredBatch struct {
	Partition  int32
	BaseOffset int64
	Records    int32
	// Duplicate means that an earlier attempt had already stored the batch. Forwarded means that another node leads the
	// partition.
	Duplicate, Forwarded bool
}

// plannedWrite is a validated Write, converted to record batches and assigned to partitions.
type plannedWrite struct {
	batches  []*partitionBatch
	durable  bool
	rules    shard.Rules
	bytes    int               // total size of the batches that the broker built
	builders []*record.Builder // the builders that own the memory of those batches
	assigned []int32           // the partition of each record, if the write has AnyPartition

	client     *clients.Row  // counts the stored batches; nil for a write of the node itself
	quotaTime  time.Duration // see auth.Charge
	batchEpoch int32         // see batchLeaderEpoch

	validator *registry.Validator // nil until the request reaches a topic with schema validation
}

// builders pools record builders. Reuse is safe because a leader copies the batches before it responds.
var builders = sync.Pool{New: func() any { return record.NewBuilder(record.BuilderConfig{ProducerID: -1}) }}

// maxPooledBytes is the size above which a builder is not returned to the pool.
const maxPooledBytes = 4 << 20

// release returns the builders to the pool. It must not be called while an append of the write is in flight.
func (w *plannedWrite) release() {
	for _, bl := range w.builders {
		if bl.SizeBytes() > maxPooledBytes {
			continue
		}
		bl.Reset(record.BuilderConfig{ProducerID: -1})
		builders.Put(bl)
	}
	w.builders, w.batches = nil, nil
}

// Write stores a write and returns its batches in order.
func (b *Broker) Write(ctx context.Context, w *Write) ([]StoredBatch, error) {
	planned, err := b.store(ctx, w)
	if err != nil {
		return nil, err
	}
	defer planned.release()
	return planned.outcome()
}

// store plans and appends a write. The caller must release the result. If the partitions turn out to be deleted, store
// looks them up again and retries once, because the topic may have been recreated.
func (b *Broker) store(ctx context.Context, w *Write) (*plannedWrite, error) {
	for retried := false; ; retried = true {
		planned, err := b.plan(ctx, w)
		if err != nil {
			return nil, err
		}
		b.append(ctx, planned)
		if retried || !planned.allDeleted() {
			return planned, nil
		}
		planned.release()
		if err := b.meta.Barrier(ctx); err != nil {
			return nil, err
		}
	}
}

// allDeleted reports whether every batch was rejected because its partition is deleted. In that case nothing was
// written.
func (w *plannedWrite) allDeleted() bool {
	for _, p := range w.batches {
		if p.err != nil || p.result.Reason != reason.PartitionNotFound {
			return false
		}
	}
	return true
}

// plan authorizes and validates a write, and converts it to record batches.
func (b *Broker) plan(ctx context.Context, w *Write) (*plannedWrite, error) {
	var validator *registry.Validator
	return b.planWith(ctx, w, &validator)
}

// planWith is like plan for a request with several writes, which share a validator. It sets *validator if it needs one.
func (b *Broker) planWith(ctx context.Context, w *Write, validator **registry.Validator) (*plannedWrite, error) {
	if err := b.auth.Authorize(ctx, access.Write, access.Topic(w.Topic)); err != nil {
		return nil, err
	}
	if err := fsm.CheckNotLetterTopic(w.Topic); err != nil {
		return nil, err
	}
	planned := &plannedWrite{durable: w.Durable, rules: w.Rules, batchEpoch: batchLeaderEpoch(b.meta.View()), validator: *validator}
	planned.client = auth.ClientRow(ctx)
	var err error
	switch {
	case w.Condition != nil:
		err = b.planConditional(ctx, planned, w)
	case w.Batches != nil:
		err = b.planBatches(ctx, planned, w)
	default:
		err = b.planRecords(ctx, planned, w)
	}
	*validator, planned.validator = planned.validator, nil
	planned.quotaTime = b.auth.Charge(ctx, access.ProduceBytes, len(w.Batches)+planned.bytes)
	if err != nil {
		planned.release()
		return nil, err
	}
	return planned, nil
}

// planBatches validates the record batches that a client built.
func (b *Broker) planBatches(ctx context.Context, planned *plannedWrite, w *Write) error {
	ref, err := b.locator.Partition(ctx, w.Topic, w.Partition)
	if err != nil {
		return err
	}
	batches, err := record.Split(w.Batches)
	if err != nil {
		return reason.Of(err).With("field", "record_batches")
	}
	planned.batches = make([]*partitionBatch, 0, len(batches))
	limits := record.Limits{
		MaxRecordBytes: b.maxRecordBytes(ref.Topic), MaxBatchBytes: b.cfg.MaxRequestBytes, RequireKeys: ref.Topic.EffectiveConfig().Compacted,
	}
	for _, batch := range batches {
		if w.Rules != shard.NativeRules {
			if err := b.planKafkaBatch(ctx, planned, ref, batch, clustertime.Now().UnixMilli()); err != nil {
				return err
			}
			continue
		}
		limits.Inspector = b.beginValidation(ctx, planned, ref.Topic)
		stats, err := batch.Check(limits)
		if tooLarge, ok := errors.AsType[*record.TooLargeError](err); ok && tooLarge.What == "record" {
			err = b.withRecordLimit(reason.Of(err), ref.Topic)
		}
		if err != nil {
			return reason.Of(err).With("field", "record_batches")
		}
		if limits.Inspector != nil {
			if err := b.endValidation(planned, ref, batch); err != nil {
				return err
			}
		}
		if err := planned.add(ref, batch, stats, clustertime.Now().UnixMilli()); err != nil {
			return err
		}
	}
	return nil
}

// planRecords builds one batch for each partition that the records go to.
func (b *Broker) planRecords(ctx context.Context, planned *plannedWrite, w *Write) error {
	config, err := builderConfig(w)
	if err != nil {
		return err
	}
	build := func(number int32, records []record.Record) error {
		ref, err := b.locator.Partition(ctx, w.Topic, number)
		if err != nil {
			return err
		}
		if err := locate.CheckTopic(ctx, ref.Topic); err != nil {
			return err
		}
		return b.buildBatch(ctx, planned, ref, config, records)
	}
	if w.Partition != AnyPartition {
		return build(w.Partition, w.Records)
	}
	t, err := b.locator.Topic(ctx, w.Topic)
	if err != nil {
		return err
	}
	planned.assigned = assignPartitions(w, int32(len(t.PartitionIDs)))
	numbers, byNumber := groupByPartition(w.Records, planned.assigned)
	for _, number := range numbers {
		if err := build(number, byNumber[number]); err != nil {
			return withRequestIndexes(err, planned.assigned, number)
		}
	}
	return nil
}

// assignPartitions returns the partition of each record. Unless the write names it, the key determines it. All other
// records go to one partition, which is chosen at random for each call.
func assignPartitions(w *Write, partitions int32) []int32 {
	sticky := rand.Int32N(partitions)
	assigned := make([]int32, len(w.Records))
	for i := range w.Records {
		switch key := w.Records[i].Key; {
		case w.Partitions != nil && w.Partitions[i] != AnyPartition:
			assigned[i] = w.Partitions[i]
		case key != nil:
			assigned[i] = record.PartitionForKey(key, partitions)
		default:
			assigned[i] = sticky
		}
	}
	return assigned
}

// groupByPartition groups records by their assigned partitions. numbers lists the partitions in the order of their
// first records.
func groupByPartition(records []record.Record, assigned []int32) (numbers []int32, byNumber map[int32][]record.Record) {
	if len(assigned) > 0 && slices.Min(assigned) == slices.Max(assigned) {
		return assigned[:1], map[int32][]record.Record{assigned[0]: records}
	}
	counts := make(map[int32]int) // Growing slices would allocate several times the size of the records.
	for _, number := range assigned {
		if counts[number]++; counts[number] == 1 {
			numbers = append(numbers, number)
		}
	}
	byNumber = make(map[int32][]record.Record, len(numbers))
	for _, number := range numbers {
		byNumber[number] = make([]record.Record, 0, counts[number])
	}
	for i, number := range assigned {
		byNumber[number] = append(byNumber[number], records[i])
	}
	return numbers, byNumber
}

// builderConfig validates the producer's id, epoch and sequence, and returns them as a builder configuration.
func builderConfig(w *Write) (record.BuilderConfig, error) {
	p := w.Producer
	if p == nil {
		return record.BuilderConfig{ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1}, nil
	}
	switch {
	case w.Partition == AnyPartition:
		return record.BuilderConfig{}, reason.Invalid("partition", "must be set if producer is set")
	case p.ID < 0:
		return record.BuilderConfig{}, reason.Invalid("producer.producer_id", "got %d; must not be negative", p.ID)
	case p.Epoch < 0 || p.Epoch > math.MaxInt16:
		return record.BuilderConfig{}, reason.Invalid("producer.producer_epoch", "got %d; must be between 0 and %d", p.Epoch, math.MaxInt16)
	case p.BaseSequence < 0:
		return record.BuilderConfig{}, reason.Invalid("producer.base_sequence", "got %d; must not be negative", p.BaseSequence)
	}
	return record.BuilderConfig{ProducerID: p.ID, ProducerEpoch: int16(p.Epoch), BaseSequence: p.BaseSequence}, nil
}

// buildBatch validates the records of one partition, and adds them to the write as one batch.
func (b *Broker) buildBatch(ctx context.Context, planned *plannedWrite, ref locate.PartitionRef, c record.BuilderConfig, records []record.Record) error {
	bl := builders.Get().(*record.Builder)
	planned.builders = append(planned.builders, bl)
	bl.Reset(c)
	limit, compacted := b.maxRecordBytes(ref.Topic), ref.Topic.EffectiveConfig().Compacted
	stats := record.Stats{Records: int32(len(records)), OldestMs: math.MaxInt64}
	for i := range records {
		r := &records[i]
		bytes, err := b.checkRecord(r, ref.Topic, limit, compacted)
		if err == nil { // checkRecord omits this, because it also checks the dead letters of records that are already stored.
			err = record.CheckHeaderCost(len(r.Headers), bytes)
		}
		if err != nil {
			return err
		}
		bl.Append(*r)
		stats.PayloadBytes += int64(bytes)
		stats.OldestMs, stats.NewestMs = min(stats.OldestMs, r.TimestampMs), max(stats.NewestMs, r.TimestampMs)
	}
	batch, err := bl.Build()
	if err != nil {
		return reason.Invalid("records", "%s", err)
	}
	planned.bytes += len(batch)
	if planned.bytes > b.cfg.MaxRequestBytes {
		return reason.TooLarge(reason.RequestTooLarge, "the request, encoded as record batches,", planned.bytes, b.cfg.MaxRequestBytes)
	}
	if b.beginValidation(ctx, planned, ref.Topic) != nil {
		for i := range records {
			planned.validator.InspectRecord(int32(i), &records[i]) //nolint:contextcheck // beginValidation has passed the context
		}
		if err := b.endValidation(planned, ref, batch); err != nil {
			return err
		}
	}
	return planned.add(ref, batch, stats, clustertime.Now().UnixMilli())
}

// checkRecord validates a record for a topic with the given size limit and policy, and returns its size.
func (b *Broker) checkRecord(r *record.Record, t *fsm.Topic, limit int, compacted bool) (bytes int, err error) {
	bytes = len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		bytes += len(h.Key) + len(h.Value)
	}
	switch {
	case bytes > limit:
		return 0, b.withRecordLimit(reason.TooLarge(reason.RecordTooLarge, "a record", bytes, limit), t)
	case r.Key == nil && compacted:
		return 0, reason.Invalid("records.key", "must be set, because the topic is compacted")
	case r.TimestampMs < 0:
		return 0, reason.Invalid("records.timestamp_ms", "got %d; must not be negative", r.TimestampMs)
	}
	return bytes, nil
}

// add applies the topic's timestamp rules to a validated batch, and adds the batch to the write.
func (w *plannedWrite) add(ref locate.PartitionRef, batch record.Batch, stats record.Stats, nowMs int64) error {
	if err := applyTimestampRules(ref.Topic, batch, stats, nowMs); err != nil {
		return err
	}
	w.addBatch(ref, batch, stats)
	return nil
}

// addBatch adds a batch that has passed all checks.
func (w *plannedWrite) addBatch(ref locate.PartitionRef, batch record.Batch, stats record.Stats) {
	batch.SetLeaderEpoch(w.batchEpoch)
	w.batches = append(w.batches, &partitionBatch{
		number: ref.Partition.Number, shard: ref.Partition.Shard, records: stats.Records,
		batch: shard.AppendBatch{
			PartitionID: ref.Partition.ID, Topic: ref.Topic.Name, Data: batch, PayloadBytes: stats.PayloadBytes, Rules: w.rules,
			Mirrored: fsm.EverMirrored(ref.Topic, ref.Partition),
		},
	})
}

// applyTimestampRules stamps a batch with the current time if the topic uses LogAppendTime. Otherwise it rejects timestamps
// outside the topic's limits.
func applyTimestampRules(t *fsm.Topic, batch record.Batch, s record.Stats, nowMs int64) error {
	if len(t.Config) == 0 {
		return nil
	}
	c := t.EffectiveConfig()
	switch {
	case c.AppendTime:
		batch.SetAppendTime(nowMs)
	case c.TimestampBeforeMs != fsm.Unlimited && s.OldestMs < nowMs && nowMs-s.OldestMs > c.TimestampBeforeMs:
		return reason.Invalid("records.timestamp_ms", "%d is more than %d ms in the past, the limit set by the topic's %s", s.OldestMs, c.TimestampBeforeMs, fsm.ConfigTimestampBefore)
	case c.TimestampAfterMs != fsm.Unlimited && s.NewestMs > nowMs && s.NewestMs-nowMs > c.TimestampAfterMs:
		return reason.Invalid("records.timestamp_ms", "%d is more than %d ms in the future, the limit set by the topic's %s", s.NewestMs, c.TimestampAfterMs, fsm.ConfigTimestampAfter)
	}
	return nil
}

// batchLeaderEpoch returns the leader epoch to store in a batch. Leaders never truncate readable records, so all
// batches can use the same epoch.
//
// The epoch is 0 rather than -1, because franz-go 1.7 to 1.20 sorts a position with epoch -1 before offset 0 of epoch
// 0, and then commits offset 0 when it closes. Older nodes store -1, and clients expect that epochs never decrease
// within a partition, so the epoch stays -1 until the upgrade is complete.
func batchLeaderEpoch(view *fsm.View) int32 {
	if view.FeatureLevel() < fsm.FeatureLevelKafkaRules {
		return -1
	}
	return 0
}
