package shard

import (
	"bytes"
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/hosted"
)

const (
	// moveTimeout limits the steps before the fence, during which the source still serves the partitions.
	moveTimeout = time.Minute
	// fenceTimeout limits the steps after the fence. It allows for an election in the destination or the metadata group.
	fenceTimeout = 8 * time.Second
	// maxCopiedBacklog is the most that the source copies without uploading first. A move therefore needs the object
	// store only if its partitions have a larger backlog.
	maxCopiedBacklog = 64 << 20
	// The source fences after a round of copying that was smaller than lastRoundBytes, or after maxCopyRounds.
	lastRoundBytes = 1 << 20
	maxCopyRounds  = 10
	// carriedFenceAge is the age up to which fences of transactions are sent to the destination. An older fence protects
	// against no write, because writes are in flight only for seconds.
	carriedFenceAge = time.Minute
)

// source drives one move on the leader of its source shard.
type source struct {
	*Shard
	move *fsm.Move
	// stored is the offset up to which each partition is in the destination's log. sent also covers the batches in next.
	stored, sent map[uint64]int64
	// next and batches are the entry that is being built, and nextBytes is the size of the batches.
	next      *metav1.ShardMove
	batches   []AppendBatch
	nextBytes int
	// copiedBytes counts the batches that the destination has acknowledged, and toTerm is its latest term.
	copiedBytes int64
	toTerm      uint64
	// usage is the result of moveUsage at the start of the current attempt.
	usage map[string]int64
}

// driveMove finishes a move, or cancels it if that fails. It returns when the move is closed or ctx is done.
func (s *Shard) driveMove(ctx context.Context, mv *fsm.Move, h *hold) {
	src := &source{Shard: s, move: mv, stored: make(map[uint64]int64)}
	err := src.run(ctx, h)
	if err == nil || ctx.Err() != nil {
		return
	}
	s.log.Warn("failed to complete a move; canceling it", "move", mv.ID, "to_shard", mv.To, "error", err)
	cancel := fsm.CancelMoveCommand(mv.ID, err.Error(), s.nowMs())
	// An earlier FinishMove with an unknown outcome may win. The shards only follow the metadata, so either result is safe.
	_ = retryMoveStep(ctx, func() error { _, err := s.cfg.Metadata.Propose(ctx, cancel); return err })
}

func (src *source) run(ctx context.Context, h *hold) error {
	if _, fenced := src.transfer(src.move.ID); !fenced {
		if err := src.copyAndFence(ctx, h); err != nil {
			return err
		}
	} else {
		// The previous leader has sent nearly everything. If something is missing, the destination rejects the state.
		for _, id := range src.move.Partitions {
			src.stored[id] = src.HighWatermark(id)
		}
	}
	t, _ := src.transfer(src.move.ID)
	// The fence may be from a leader whose clock is ahead.
	ctx, cancel := context.WithTimeout(ctx, min(fenceTimeout, fenceTimeout-clustertime.Since(time.UnixMilli(t.sinceMs))))
	defer cancel()
	src.logStep("fence")
	if err := src.retry(ctx, func() error { return src.handOverState(ctx) }); err != nil {
		return fmt.Errorf("hand over to shard %d: %w", src.move.To, err)
	}
	src.logStep("hand over")
	finish := fsm.NewCommand(&metav1.FinishMove{
		Move: src.move.ID, FromTerm: src.replica.Raft().CurrentTerm(), ToTerm: src.toTerm, TimeMs: src.nowMs(), CopiedBytes: src.copiedBytes,
	})
	if _, err := src.cfg.Metadata.Propose(ctx, finish); err != nil {
		return fmt.Errorf("change the owner in the metadata: %w", err)
	}
	return nil
}

func (src *source) logStep(step string) {
	src.log.Debug("completed a step of a move", "move", src.move.ID, "step", step, "to_shard", src.move.To, "copied_bytes", src.copiedBytes)
}

// retry is like retryMoveStep. Each attempt continues after the batches that the destination has acknowledged, or
// starts over if the destination has rejected the previous one.
func (src *source) retry(ctx context.Context, step func() error) error {
	return retryMoveStep(ctx, func() error {
		src.sent = maps.Clone(src.stored)
		src.usage = src.moveUsage(src.move)
		src.startEntry()
		err := step()
		if err != nil && reason.Of(err).Reason == reason.Moved {
			clear(src.stored)
		}
		return err
	})
}

// copyAndFence copies nearly all pending batches while the partitions are still served, and then logs the fence.
func (src *source) copyAndFence(ctx context.Context, h *hold) error {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	if err := src.retry(ctx, func() error { return src.uploadBacklog(ctx) }); err != nil {
		return fmt.Errorf("upload the backlog of the partitions: %w", err)
	}
	if err := src.retry(ctx, func() error { return src.copyRounds(ctx) }); err != nil {
		return fmt.Errorf("copy records to shard %d: %w", src.move.To, err)
	}
	src.logStep("copy")
	// From now on, appends wait instead of being logged behind the fence and rejected.
	src.proposer.startHold(h, src.move.Partitions, false)
	ctx, cancel = context.WithTimeout(ctx, fenceTimeout)
	defer cancel()
	fence := &metav1.ShardMove{Move: src.move.ID, Op: opFence, PartitionIds: src.move.Partitions, Slots: src.move.Slots}
	if err := retryMoveStep(ctx, func() error { return src.proposeMove(ctx, fence) }); err != nil {
		return fmt.Errorf("log the fence: %w", err)
	}
	return nil
}

// uploadBacklog waits for an upload if the partitions have more pending batches than should be copied.
func (src *source) uploadBacklog(ctx context.Context) error {
	var ends []uploadedEnd
	var pending int64
	src.fsm.mu.RLock()
	for _, id := range src.move.Partitions {
		if p := src.fsm.state.partitions[id]; p != nil {
			ends = append(ends, uploadedEnd{id, p.next})
			pending += p.pendingBytes()
		}
	}
	src.fsm.mu.RUnlock()
	if pending <= maxCopiedBacklog {
		return nil
	}
	defer src.requestUpload(ctx)()
	_, err := src.awaitView(ctx, func(v *fsm.View) bool { return inManifest(v, ends) })
	return err
}

// copyRounds copies the pending batches until few remain. Each round also proves that the destination and the metadata
// group are available, so that the source does not fence for a move that cannot finish.
func (src *source) copyRounds(ctx context.Context) error {
	for range maxCopyRounds {
		before := src.copiedBytes
		if err := src.cfg.Metadata.Barrier(ctx); err != nil {
			return err
		}
		if err := src.addPending(ctx); err != nil {
			return err
		}
		if err := src.send(ctx); err != nil {
			return err
		}
		if src.copiedBytes-before < lastRoundBytes {
			break
		}
	}
	return nil
}

// addPending adds the batches up to each partition's current high watermark, and sends the entries that become full.
func (src *source) addPending(ctx context.Context) error {
	for _, id := range src.move.Partitions {
		src.fsm.mu.RLock()
		p := src.fsm.state.partitions[id]
		ready, end := p.uploadsHere(), p.bounds().HighWatermark
		src.fsm.mu.RUnlock()
		if !ready { // the outcome of the move that brought the partition here is not applied yet
			return errMoveConflict
		}
		for src.sent[id] < end {
			if err := src.addRun(ctx, id, end); err != nil {
				return err
			}
			if src.sent[id] < end || src.nextBytes >= maxHandOverBytes { // an entry has at most one run of a partition
				if err := src.send(ctx); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// addRun adds the next batches of a partition. It skips the uploaded ones, and adds an empty run if they reach end.
func (src *source) addRun(ctx context.Context, id uint64, end int64) error {
	manifest, ok := src.cfg.Metadata.View().Partition(id)
	if !ok {
		src.sent[id] = end // the topic was deleted
		return nil
	}
	run := &metav1.ShardMoveRun{PartitionId: id, BaseOffset: min(max(src.sent[id], manifest.NextBase()), end)}
	next, first := run.GetBaseOffset(), len(src.batches)
	for next < end && (len(src.batches) == first || src.nextBytes < maxHandOverBytes) {
		batches, err := src.readOnce(ctx, id, next, maxHandOverBytes-src.nextBytes)
		if err != nil {
			return err
		}
		if len(batches) == 0 || src.nextBytes > 0 && src.nextBytes+len(batches[0].data) > 2*maxHandOverBytes {
			break // a large batch gets its own entry
		}
		if len(src.batches) == first {
			run.BaseOffset = batches[0].base
		}
		for _, m := range batches {
			src.batches, src.nextBytes, next = append(src.batches, AppendBatch{PartitionID: id, Data: m.data}), src.nextBytes+len(m.data), m.next()
		}
	}
	run.Batches, run.FollowsUpload = uint32(len(src.batches)-first), run.GetBaseOffset() <= manifest.NextBase() //nolint:gosec // limited by the size of an entry
	src.next.Runs, src.sent[id] = append(src.next.Runs, run), next
	return nil
}

func (src *source) startEntry() {
	src.next = &metav1.ShardMove{Move: src.move.ID, Op: opCopy, PartitionIds: src.move.Partitions, Slots: src.move.Slots, Usage: src.usage}
	src.batches, src.nextBytes = nil, 0
}

// send has the destination log the entry that has been built.
func (src *source) send(ctx context.Context) error {
	data, err := encodeMove(0, src.next, src.batches)
	if err != nil {
		return err
	}
	term, err := src.leaders.HandOver(ctx, src.move.To, data[entryHeaderBytes:])
	if err != nil {
		return err
	}
	src.toTerm, src.copiedBytes = term, src.copiedBytes+int64(src.nextBytes)
	for _, run := range src.next.GetRuns() {
		src.stored[run.GetPartitionId()] = src.sent[run.GetPartitionId()]
	}
	src.startEntry()
	return nil
}

// handOverState sends the last batches and the state of the fenced partitions and slots. Both normally fit into one
// entry.
func (src *source) handOverState(ctx context.Context) error {
	if err := src.addPending(ctx); err != nil {
		return err
	}
	mv := *src.move
	mv.Partitions = slices.DeleteFunc(slices.Clone(mv.Partitions), src.cfg.Metadata.View().PartitionDeleted) // addPending has skipped them
	var data bytes.Buffer
	src.fsm.mu.RLock()
	sn := src.fsm.state.export(&mv)
	src.fsm.mu.RUnlock()
	if err := sn.write(&data); err != nil {
		return err
	}
	if data.Len() > maxStagedBytes {
		return reason.New(reason.CannotMove, "the state has %d bytes; the limit is %d", data.Len(), maxStagedBytes)
	}
	state := stagedState{crc: crc32.Checksum(data.Bytes(), castagnoli), total: uint64(data.Len()), data: data.Bytes()} //nolint:gosec // not negative
	for _, part := range state.parts() {
		src.next.State = part
		if err := src.send(ctx); err != nil {
			return err
		}
	}
	return nil
}

// export returns the state of a move's partitions and slots as a snapshot of the destination. The snapshot describes
// the partitions as uploaded, because their batches are sent separately.
func (s *state) export(mv *fsm.Move) *snapshot {
	sn := &snapshot{header: s.header(mv.To), hosted: s.hostedItems(hosted.NewPart(mv.Partitions, mv.Slots))}
	for _, id := range mv.Partitions {
		if p := s.partitions[id]; p != nil {
			sn.partitions = append(sn.partitions, &metav1.ShardPartition{
				PartitionId: id, NextOffset: p.next, UploadedEndOffset: p.next, Transactions: p.txns.proto(),
				ForgottenProducers: s.producers.forgotten[id].proto(), RenameIndex: p.renameIndex,
			})
		}
	}
	sn.producers = s.producers.clone(func(key producerKey) bool { _, ok := slices.BinarySearch(mv.Partitions, key.partitionID); return ok })
	sn.hosted = append(sn.hosted, s.fences.items(s.timeMs-carriedFenceAge.Milliseconds())...)
	return sn
}
