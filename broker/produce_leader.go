package broker

import (
	"cmp"
	"context"
	"time"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
)

// PartitionWrite is the part of a produce request that concerns one partition.
type PartitionWrite struct {
	Write
	// The outcome, which is valid once the wait function from BeginWrites has returned. Stored lists the batches in
	// order.
	Stored []StoredBatch
	Err    error
	locate.LeaderHint
	// LogStart is the partition's log start offset, or -1 if it is unknown.
	LogStart int64
	// AppendTimeMs is the timestamp that the broker gave the first batch, or -1 if the records keep the producer's
	// timestamps.
	AppendTimeMs int64

	planned *plannedWrite
}

// BeginWrites starts writes to partitions that this node leads. The returned function waits for their outcomes and must
// be called exactly once. The writes of consecutive calls are stored in call order. The batches must not be modified
// until wait returns.
func (b *Broker) BeginWrites(ctx context.Context, writes []PartitionWrite) (wait func(context.Context)) {
	b.planWrites(ctx, writes)
	return b.beginPlanned(ctx, writes)
}

func (b *Broker) planWrites(ctx context.Context, writes []PartitionWrite) {
	var validator *registry.Validator
	for i := range writes {
		w := &writes[i]
		w.planned, w.Err = b.planWith(ctx, &w.Write, &validator)
		w.LogStart, w.AppendTimeMs = b.logStartOf(w), -1
	}
	b.awaitArrivals(ctx, writes)
}

// beginPlanned starts to append the batches that have not failed yet.
func (b *Broker) beginPlanned(ctx context.Context, writes []PartitionWrite) (wait func(context.Context)) {
	byShard := make(map[uint32]*appendRequest)
	var order []*appendRequest
	now := time.Now()
	for i := range writes {
		w := &writes[i]
		if w.Err != nil {
			continue
		}
		for _, p := range w.planned.batches {
			if p.err != nil {
				continue
			}
			r, size := byShard[p.shard], len(p.batch.Data)
			if ref := p.batch.Transaction; ref != nil {
				size += len(ref.ID)
			}
			if r == nil || r.bytes+size > shard.MaxEntryBytes { // Raft replicates large entries more slowly
				r = &appendRequest{b: b, shard: p.shard}
				byShard[p.shard], order = r, append(order, r)
			}
			p.queued = now
			r.batches = append(r.batches, p)
			r.bytes += size
			r.durable = r.durable || w.Durable
		}
	}
	started := make([]startedAppend, 0, len(order))
	for _, r := range order {
		started = r.beginOnLeader(ctx, started, 0)
	}
	return func(ctx context.Context) {
		for _, a := range started {
			a.setOutcome(a.wait(ctx))
		}
		hints := make(locate.LeaderHints)
		for i := range writes {
			if w := &writes[i]; w.Err == nil {
				w.Stored, w.Err = w.planned.outcome()
				if first := w.planned.batches[0]; first.batch.Data.HasAppendTime() {
					w.AppendTimeMs = cmp.Or(first.result.MaxTimestampMs, first.batch.Data.MaxTimestamp()) // a duplicate reports the time of the original
				}
				hints.Add(w.planned.batches[0].batch.PartitionID, &w.LeaderHint, w.Err)
				w.planned.release()
			}
		}
		b.locator.FillLeaderHints(ctx, hints)
	}
}

// logStartOf returns the log start offset of a planned write's partition, or -1 if the partition does not exist. It
// also returns -1 after any planning error other than CORRUPT_BATCH and INVALID_RECORD, because such an error may mean
// that the caller is not authorized to see the offset.
func (b *Broker) logStartOf(w *PartitionWrite) int64 {
	if e := reason.Of(w.Err); e != nil && e.Reason != reason.CorruptBatch && e.Reason != reason.InvalidRecord {
		return -1
	}
	view := b.meta.View()
	if t, ok := view.Topic(w.Topic); ok && int(w.Partition) < len(t.PartitionIDs) {
		if p, ok := view.Partition(t.PartitionIDs[w.Partition]); ok {
			return p.LogStart
		}
	}
	return -1
}

// CheckWritable returns an error unless the partition exists and the caller may write to it.
func (b *Broker) CheckWritable(ctx context.Context, topic string, number int32) error {
	_, err := b.locator.FindPartition(ctx, access.Write, topic, number)
	return err
}
