package queue

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/deadletter"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/record"
)

// Nobody has asked for the copy in an automatic letter, so it must not defeat a deletion of its original. A log loses
// records only at its start, and the letters of all partitions share one log. An erasure therefore takes three steps:
//
//  1. Find the offset to which the topic must be trimmed. That is its end if an erased letter is behind one that stays.
//  2. Consume the letters below that offset through each queue's helper, as a redrive would. Append those that stay
//     again, and reject the others, which counts them as drops. The letters that a redrive has covered need neither.
//  3. Trim the topic.
//
// No waiting letter is trimmed before its replacement is uploaded, so a failure can only duplicate letters.

// fate says whether an automatic letter stays.
type fate int

const (
	stays fate = iota
	// expired means that retention has deleted the original, and does not keep the letter. That is too frequent to justify
	// moving other letters, and the letter's own age deletes it at the latest.
	expired
	// erased means that a request or compaction has deleted the original.
	erased
)

// wasErased reports whether a request covers a letter whose original is gone. e may be nil.
func wasErased(e *metav1.LetterErasure, l *deadletter.Letter) bool {
	byTime := e.GetTrimmedByTime()[l.Partition]
	purged := e != nil && l.WrittenMs <= e.GetLoweredMs() && (len(e.GetRaisedAt()) == 0 || l.Offset < e.GetRaisedAt()[l.Partition])
	return purged || l.Offset < e.GetTrimmed()[l.Partition] ||
		l.Offset < byTime.GetOffset() && l.Copy.GetTimestampMs() < byTime.GetBeforeMs()
}

// eraser makes one pass over an automatic dead-letter topic.
type eraser struct {
	s             *Service
	view          *fsm.View
	jobs, letters *fsm.Topic
	// search makes the pass read all letters, instead of stopping at the first that stays.
	search bool
	// pending is a result: a letter that stays will be erased when its original expires.
	pending bool
	// staying has the queues of the letters that stay.
	staying map[string]bool
}

func (e *eraser) run(ctx context.Context) error {
	ref, ok := partitionByNumber(e.view, e.letters, 0)
	if !ok {
		return nil
	}
	e.staying = make(map[string]bool)
	until, err := e.findTrimOffset(ctx, ref)
	if err == nil && until > ref.Partition.LogStart {
		err = e.trim(ctx, ref, until)
	}
	if err != nil {
		return fmt.Errorf("erase letters in topic %q: %w", e.letters.Name, err)
	}
	return nil
}

// findTrimOffset returns the start of a batch, or the end of the partition.
func (e *eraser) findTrimOffset(ctx context.Context, ref locate.PartitionRef) (until int64, err error) {
	listCtx, cancel := context.WithTimeout(ctx, routing.DefaultDeadline)
	defer cancel()
	ends, err := e.s.reader.ListOffsets(listCtx, ref.Topic.Name, []int32{0}, fetch.Latest.With(fetch.ReadUncommitted))
	if err != nil {
		return 0, err
	}
	end, blocked, mustMove := ends[0].Offset, false, false
	for from := ref.Partition.LogStart; from < end && (e.search || !blocked); {
		readCtx, cancel := context.WithTimeout(ctx, routing.DefaultDeadline)
		res, err := e.s.ReadBatches(readCtx, share.ReadRequest{PartitionID: ref.Partition.ID, Offset: from, MaxBytes: countReadBytes})
		if cancel(); err != nil {
			return 0, err
		}
		if res.Next <= from {
			return 0, errNotReadable(ref, from)
		}
		for _, b := range res.Batches {
			fates, err := e.fatesOfBatch(ctx, b)
			if err != nil {
				return 0, err
			}
			if blocked = blocked || slices.Contains(fates, stays); !blocked && len(fates) > 0 {
				until = b.NextOffset()
			}
			mustMove = mustMove || blocked && slices.Contains(fates, erased)
		}
		from = res.Next
	}
	if mustMove && e.search {
		return max(end, until), nil
	}
	clear(e.staying) // None of their letters is below the offset.
	return until, nil
}

func (e *eraser) fatesOfBatch(ctx context.Context, b record.Batch) ([]fate, error) {
	if b.Control() {
		return nil, nil
	}
	var records []*streamhousev1.ConsumedRecord
	for r, err := range b.All() {
		if err != nil {
			return nil, err
		}
		records = append(records, consumedRecord(&r))
	}
	return e.fatesOf(ctx, records)
}

// ageLimitMs returns the age up to which a queue's letter stays after retention has deleted its original. A move does
// not restart that age.
func (e *eraser) ageLimitMs(queue string) int64 {
	_, exists := e.view.ShareGroup(queue)
	switch config, limits := groupconfig.ShareOf(e.view.GroupConfig(queue)), e.jobs.EffectiveConfig(); {
	case config.RetainLetters:
		return limits.WaitingRetentionMs()
	// A recovery without a backup loses the queue, which must still find its letters once it has been recreated. A job
	// that has waited may be older than the retention when it fails, and nobody would have time to redrive it.
	case !exists || config.Waits():
		return limits.RetentionMs
	default:
		return 0
	}
}

// fatesOf reads the job topic only where it has been compacted.
func (e *eraser) fatesOf(ctx context.Context, records []*streamhousev1.ConsumedRecord) ([]fate, error) {
	fates := make([]fate, len(records))
	compacted := make(map[int32]map[int64][]int) // the indexes of the letters, by the partition and the offset of their original
	limitsMs, nowMs := make(map[string]int64), clustertime.Now().UnixMilli()
	for i, r := range records {
		l, isLetter := deadletter.Parse(r)
		ref, ok := partitionByNumber(e.view, e.jobs, l.Partition)
		if !isLetter || !ok {
			continue
		}
		limitMs, known := limitsMs[l.Queue]
		if !known {
			limitMs = e.ageLimitMs(l.Queue)
			limitsMs[l.Queue] = limitMs
		}
		switch gone := ref.Partition.IsDeleted(l.Offset); {
		case gone && wasErased(e.letters.Erasure, &l):
			fates[i] = erased
		case gone && limitMs != fsm.Unlimited && max(nowMs-l.WrittenMs, 0) >= limitMs:
			fates[i] = expired
		// A mirror does not learn whether compaction or retention has removed an original at its source.
		case !gone && l.Offset < ref.Partition.CompactedEnd && l.Offset >= e.view.MirroredEnd(ref.Partition):
			if compacted[l.Partition] == nil {
				compacted[l.Partition] = make(map[int64][]int)
			}
			compacted[l.Partition][l.Offset] = append(compacted[l.Partition][l.Offset], i)
		}
		if fates[i] == stays {
			e.pending, e.staying[l.Queue] = e.pending || wasErased(e.letters.Erasure, &l), true
		}
	}
	ctx, cancel := context.WithTimeout(ctx, redriveIOTimeout)
	defer cancel()
	for _, number := range slices.Sorted(maps.Keys(compacted)) {
		ref, _ := partitionByNumber(e.view, e.jobs, number)
		offsets := slices.Sorted(maps.Keys(compacted[number]))
		if err := e.s.visitRecords(ctx, ref, offsets, func(i int, original *record.Record) bool {
			if original == nil {
				for _, index := range compacted[number][offsets[i]] {
					fates[index] = erased
				}
			}
			return true
		}); err != nil {
			return nil, err
		}
		// A record that retention has deleted during the read looks like a compacted one.
		if p, ok := e.s.meta.View().Partition(ref.Partition.ID); !ok || slices.ContainsFunc(offsets, p.IsDeleted) {
			return nil, reason.New(reason.ReplicaNotReady, "partition %d of topic %q was trimmed during the erasure", number, e.jobs.Name)
		}
	}
	return fates, nil
}

// trim deletes the letters below an offset, once no helper waits for them.
func (e *eraser) trim(ctx context.Context, ref locate.PartitionRef, until int64) error {
	view, err := e.findHelpers(ctx)
	if err != nil {
		return err
	}
	for g := range view.ShareGroups("") {
		if !e.hasHelper(view, g.Name) && slices.ContainsFunc(groupconfig.LetterTopics(view, g), e.isLetterTopic) {
			return errNoHelper(g.Name)
		}
		if share.IsRedriveGroup(g.Name) && g.HasTopic(e.letters.UUID) {
			if err := e.drain(ctx, view, g.Name, ref, until); err != nil {
				return err
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, routing.DefaultDeadline)
	defer cancel()
	trim := &metav1.TrimPartition{PartitionId: ref.Partition.ID, LogStartOffset: until, TimeMs: clustertime.Now().UnixMilli()}
	_, err = e.s.cfg.Commands.Propose(ctx, fsm.NewCommand(trim))
	return err
}

// findHelpers returns a view with the helpers of all letters that must move. A queue's helper adds the topic before the
// first letter is written, but a recovery without a backup loses it, and nothing would then append its letters again.
func (e *eraser) findHelpers(ctx context.Context) (*fsm.View, error) {
	ctx, cancel := context.WithTimeout(ctx, routing.DefaultDeadline)
	defer cancel()
	queues := slices.Sorted(maps.Keys(e.staying))
	for _, queue := range queues {
		if _, err := e.s.subscribeHelper(ctx, share.RedriveGroup(queue), e.letters); err != nil {
			return nil, err
		}
	}
	if err := e.s.meta.Barrier(ctx); err != nil {
		return nil, err
	}
	view := e.s.meta.View()
	for _, queue := range queues {
		if !e.hasHelper(view, queue) { // The sweep has deleted it in the meantime.
			return nil, errNoHelper(queue)
		}
	}
	return view, nil
}

func (e *eraser) hasHelper(view *fsm.View, queue string) bool {
	helper, ok := view.ShareGroup(share.RedriveGroup(queue))
	return ok && helper.HasTopic(e.letters.UUID)
}

func errNoHelper(queue string) error {
	return reason.New(reason.ReplicaNotReady, "the redrives of queue %q do not consume the topic yet", queue)
}

func (e *eraser) isLetterTopic(t *fsm.Topic) bool { return t.UUID == e.letters.UUID }

// drain settles the letters of a helper below an offset. It waits for those that a redrive holds, for as long as a lock
// lasts.
func (e *eraser) drain(ctx context.Context, view *fsm.View, helper string, ref locate.PartitionRef, until int64) error {
	for progressAt := time.Now(); time.Since(progressAt) < routing.DefaultDeadline; {
		report := e.s.router.QueuePartitions(ctx, view, []share.Key{{Group: helper, PartitionID: ref.Partition.ID}})[0]
		if !report.GetUnavailable() && report.GetStartOffset() >= until {
			return nil
		}
		lock, err := e.s.lockLetters(ctx, view, helper, ref.Partition, redriveLockLetters)
		if err != nil {
			return err
		}
		found := false
		if lock != nil {
			found, err = e.sift(ctx, helper, ref, lock, until)
			e.s.refund(ctx, helper, lock)
		}
		if found {
			progressAt = time.Now()
		} else if err == nil {
			err = pause.For(ctx, retryDelay)
		}
		if err != nil {
			return err
		}
	}
	return reason.New(reason.ReplicaNotReady, "a redrive holds letters in group %q", helper)
}

// sift settles the locked letters below an offset, and reports whether there were any.
func (e *eraser) sift(ctx context.Context, helper string, ref locate.PartitionRef, lock *nodev1.LockedRecords, until int64) (bool, error) {
	records := slices.DeleteFunc(slices.Clone(lock.GetRecords()), func(r *streamhousev1.ConsumedRecord) bool { return r.GetOffset() >= until })
	fates, err := e.fatesOf(ctx, records)
	if err != nil || len(records) == 0 {
		return false, err
	}
	var (
		done, dropped []int64
		batch         []record.Record
		size          int
	)
	for i, r := range records {
		if l, _ := deadletter.Parse(r); share.RedriveGroup(l.Queue) != helper { // The helper of a deleted queue admits all letters.
			done = append(done, r.GetOffset())
			continue
		}
		if fates[i] != stays {
			dropped = append(dropped, r.GetOffset())
			continue
		}
		letter := storedRecord(r)
		if size += payloadBytes(&letter); size > letterBatchBytes && len(batch) > 0 {
			break
		}
		done, batch = append(done, r.GetOffset()), append(batch, letter)
	}
	if len(batch) > 0 {
		writeCtx, cancel := context.WithTimeout(ctx, redriveIOTimeout)
		defer cancel()
		if err := e.s.broker.RewriteTrusted(writeCtx, ref, batch); err != nil {
			return false, err
		}
	}
	if err := e.s.settleLetters(ctx, helper, lock.GetLock(), streamhousev1.SettleAction_SETTLE_ACTION_ACCEPT, done); err != nil {
		return false, err
	}
	return true, e.s.settleLetters(ctx, helper, lock.GetLock(), streamhousev1.SettleAction_SETTLE_ACTION_REJECT, dropped)
}

// endOfMovedLetters returns the end of the last batch in [from, to) that an erasure has appended again, or from.
func (s *Service) endOfMovedLetters(ctx context.Context, partitionID uint64, from, to int64) (end int64, _ error) {
	ctx, cancel := context.WithTimeout(ctx, routing.DefaultDeadline)
	defer cancel()
	for end = from; from < to; {
		res, err := s.ReadBatches(ctx, share.ReadRequest{PartitionID: partitionID, Offset: from, MaxBytes: countReadBytes})
		if err != nil {
			return 0, err
		}
		if res.Next <= from {
			return 0, reason.New(reason.ReplicaNotReady, "the dead letter at offset %d cannot be read yet", from)
		}
		for _, b := range res.Batches {
			if b.ProducerID() < 0 && b.ProducerEpoch() == share.MovedEpoch {
				end = b.NextOffset()
			}
		}
		from = res.Next
	}
	return end, nil
}
