package queue

import (
	"context"
	"maps"
	"slices"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/record"
)

// maxClockSkew is by how much a letter may seem older than its original's topic. An older letter is about a deleted topic
// of the same name.
const maxClockSkew = time.Minute

// originals lists the letters that name one partition, and the offsets that they name.
type originals struct {
	ref              locate.PartitionRef
	letters, offsets []int64
}

// cover requeues the originals of the locked letters below end. It accepts and counts the letters that it has dealt with,
// even if it fails for others.
func (r *redrive) cover(ctx context.Context, lock *nodev1.LockedRecords, end int64) error {
	// A view from before the letters were written could lack their partitions, and they would be skipped permanently.
	if err := r.s.meta.Barrier(ctx); err != nil {
		return err
	}
	view, g, err := r.s.Find(ctx, r.queue)
	if err != nil {
		return err
	}
	var done []int64
	counts, byPartition := &streamhousev1.RedriveQueueResponse{}, make(map[uint64]*originals)
	for _, letter := range lock.GetRecords() {
		if letter.GetOffset() >= end {
			break
		}
		ref, offset, deleted := findOriginal(view, g, letter)
		switch {
		case deleted:
			counts.Deleted++
		case ref.Partition == nil:
			counts.Skipped++
		default:
			o := byPartition[ref.Partition.ID]
			if o == nil {
				o = &originals{ref: ref}
				byPartition[ref.Partition.ID] = o
			}
			o.letters, o.offsets = append(o.letters, letter.GetOffset()), append(o.offsets, offset)
			continue
		}
		done = append(done, letter.GetOffset())
	}
	for i, id := range slices.Sorted(maps.Keys(byPartition)) {
		if i > 0 && r.pageFull() { // The locks of the letters must outlast the work.
			break
		}
		if err = r.requeue(ctx, byPartition[id], counts); err != nil {
			break
		}
		done = append(done, byPartition[id].letters...)
	}
	if err := r.accept(ctx, lock.GetLock(), done); err != nil {
		return err
	}
	r.res.Requeued += counts.GetRequeued()
	r.res.Skipped += counts.GetSkipped()
	r.res.Deleted += counts.GetDeleted()
	return err
}

// findOriginal returns the position that a letter names. The partition is nil if the queue has no such partition.
func findOriginal(view *fsm.View, g *fsm.ShareGroup, letter *streamhousev1.ConsumedRecord) (ref locate.PartitionRef, offset int64, deleted bool) {
	o, ok := parseOrigin(letter.GetHeaders())
	if !ok || o.queue != g.Name {
		return ref, 0, false
	}
	t, ok := view.Topic(o.topic)
	if !ok || !g.HasTopic(t.UUID) || int(o.partition) >= len(t.PartitionIDs) {
		return ref, 0, !ok
	}
	ref, _ = partitionByID(view, t.PartitionIDs[o.partition])
	recreated := letter.GetTimestampMs() < t.CreatedMs-maxClockSkew.Milliseconds() && !fsm.EverMirrored(t, ref.Partition)
	return ref, o.offset, recreated || o.offset < ref.Partition.LogStart
}

// requeue requeues the originals in one partition, and adds their letters to counts.
func (r *redrive) requeue(ctx context.Context, o *originals, counts *streamhousev1.RedriveQueueResponse) error {
	if err := r.s.auth.Authorize(ctx, access.Read, access.Topic(o.ref.Topic.Name)); err != nil {
		return err
	}
	slices.Sort(o.offsets)
	distinct := slices.Compact(o.offsets)
	offsets, err := r.s.withoutCompacted(ctx, o.ref, distinct)
	if err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	var res *nodev1.RequeueRecordsResponse
	if p := o.ref.Partition; len(offsets) > 0 {
		// A caller that hangs up must not separate a requeue from the acceptance of its letters.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lockTimeout)
		defer cancel()
		call := routing.Call{Shard: p.Shard, Locate: routing.PartitionShard(p.ID), Idempotent: true}
		if err := r.s.router.OnLeader(ctx, call, func(ctx context.Context, t routing.Target) (err error) {
			res, err = t.RequeueRecords(ctx, share.Key{Group: r.queue, PartitionID: p.ID}, offsets)
			return err
		}); err != nil {
			return err
		}
	}
	deleted := res.GetDeleted() + int64(len(distinct)-len(offsets))
	counts.Requeued += res.GetRequeued()
	counts.Deleted += deleted
	counts.Skipped += int64(len(o.letters)) - res.GetRequeued() - deleted // duplicates and unknown offsets
	return nil
}

// withoutCompacted returns the sorted offsets whose records compaction has not removed.
func (s *Service) withoutCompacted(ctx context.Context, ref locate.PartitionRef, offsets []int64) (kept []int64, err error) {
	n, _ := slices.BinarySearch(offsets, ref.Partition.CompactedEnd)
	readCtx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	checked := 0
	err = s.visitRecords(readCtx, ref, offsets[:n], func(i int, r *record.Record) bool {
		if checked++; r != nil {
			kept = append(kept, offsets[i])
		}
		return true
	})
	if readCtx.Err() != nil { // The check only improves the counts. The leader also drops a record that it cannot find.
		err = ctx.Err()
	}
	return append(kept, offsets[checked:]...), err
}

// accept settles letters in the helper queue, even if ctx is done.
func (r *redrive) accept(ctx context.Context, lock *nodev1.RecordLock, offsets []int64) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), maxSettleTimeout)
	defer cancel()
	open := make([]*settlement, len(offsets))
	for i, offset := range offsets {
		open[i] = &settlement{RecordSettlement: &nodev1.RecordSettlement{
			PartitionId: lock.GetPartitionId(), Generation: lock.GetGeneration(), LockId: lock.GetId(), Offset: offset,
			Action: streamhousev1.SettleAction_SETTLE_ACTION_ACCEPT,
		}}
	}
	for {
		r.s.settle(ctx, r.helper, open)
		open = slices.DeleteFunc(open, func(st *settlement) bool { return st.err() == nil || hasReason(st.err(), reason.AlreadySettled) })
		if len(open) == 0 {
			return nil
		}
		if err := open[0].err(); !hasReason(err, reason.OutcomeUnknown) || pause.For(ctx, retryDelay) != nil {
			return err
		}
	}
}
