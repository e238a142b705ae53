package shard

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace/noop"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/storage/record"
)

// minMoveBackoff and maxMoveBackoff are the limits of the backoff after a step of a move has failed. They are short,
// because clients may be waiting.
const (
	minMoveBackoff = 5 * time.Millisecond
	maxMoveBackoff = 250 * time.Millisecond
)

// cutOffTimeout is how long the metadata group may take to respond before a leader considers itself cut off from it.
const cutOffTimeout = 2 * time.Second

// runMoves starts a goroutine for each move that this shard must drive or settle, while this replica is the leader.
func (s *Shard) runMoves(ctx context.Context) {
	var workers sync.WaitGroup
	defer workers.Wait()
	running, finished := make(map[uint64]bool), make(chan uint64)
	for {
		changed := s.cfg.Metadata.Watch()
		for _, id := range s.dueMoves() {
			if running[id] {
				continue
			}
			running[id] = true
			workers.Go(func() {
				s.runMove(ctx, id)
				select {
				case finished <- id:
				case <-ctx.Done():
				}
			})
		}
		select {
		case <-changed:
		case <-s.fsm.transferAdded:
		case id := <-finished:
			delete(running, id)
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// dueMoves returns the open moves of which this shard is the source, and the moves whose outcome it has not applied.
func (s *Shard) dueMoves() []uint64 {
	s.fsm.mu.RLock()
	ids := slices.Sorted(maps.Keys(s.fsm.state.transfers))
	s.fsm.mu.RUnlock()
	for _, mv := range s.cfg.Metadata.View().OpenMoves() {
		if mv.From == s.cfg.Shard {
			ids = append(ids, mv.ID)
		}
	}
	return ids
}

// Holds reports whether a partition is open in this replica's applied state. It also returns true for a partition that
// the replica does not know.
func (s *Shard) Holds(partitionID uint64) bool {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	return s.fsm.state.holdsPartition(partitionID)
}

// transfer returns the transfer of a move in this replica's applied state.
func (s *Shard) transfer(id uint64) (transfer, bool) {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	if t := s.fsm.state.transfers[id]; t != nil {
		return *t, true
	}
	return transfer{}, false
}

// runMove takes this shard through one move. It may start at any step, because a previous leader may have failed.
func (s *Shard) runMove(ctx context.Context, id uint64) {
	h := newHold()
	if t, ok := s.transfer(id); ok {
		s.proposer.startHold(h, t.partitions, t.incoming)
	}
	watchCtx, stop := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	watcher.Go(func() { s.resignIfCutOff(watchCtx, id) })
	t, opened := s.settleMove(ctx, id, h)
	s.logAdvances(ctx, t.partitions) // a mirror may have committed segments after the fence
	s.proposer.endHold(h)
	stop()
	if opened && len(t.partitions) > 0 {
		// The source may have uploaded more since it sent the batches. Writes with acks=durable that it has stored are
		// still waiting for the rest.
		_ = s.logUploaded(ctx, s.manifestEnds(t.partitions)) // otherwise the next upload finds out
		s.adopted.Store(true)
		signal(s.uploadNow)
	}
}

// resignIfCutOff transfers the leadership if a fence lasts too long and this node cannot reach the metadata group,
// because another replica may be able to learn the outcome of the move. If the metadata group itself is down, the
// successors cannot either. A new leader therefore waits for at least the age of the move, so transfers become rare.
func (s *Shard) resignIfCutOff(ctx context.Context, id uint64) {
	wait := fenceTimeout
	if t, ok := s.transfer(id); ok {
		wait = max(wait, clustertime.Since(time.UnixMilli(t.sinceMs)))
	}
	for pause.For(ctx, wait) == nil {
		// Listings wait for arriving slots even before the fence.
		if t, ok := s.transfer(id); !ok || t.incoming && !t.staged.complete() && len(t.slots) == 0 {
			continue // no client waits for this shard
		}
		probeCtx, cancel := context.WithTimeout(ctx, cutOffTimeout)
		err := s.cfg.Metadata.Barrier(probeCtx)
		cancel()
		if err == nil || ctx.Err() != nil {
			continue
		}
		s.log.Warn("failed to read the outcome of a move; transferring the leadership", "move", id, "error", err)
		transferCtx, cancel := context.WithTimeout(ctx, commitTimeout)
		if err := s.replica.HandOver(transferCtx); err != nil && ctx.Err() == nil {
			s.log.Warn("failed to transfer the leadership during a move; retrying", "move", id, "error", err)
		}
		cancel()
		wait *= 2
	}
}

// settleMove drives a move until it is closed if this shard is its source, and then logs the outcome. opened reports
// whether the move has brought partitions or slots to this shard.
func (s *Shard) settleMove(ctx context.Context, id uint64, h *hold) (t transfer, opened bool) {
	view, err := s.awaitView(ctx, func(v *fsm.View) bool { return v.LastMoveID() >= id })
	if err != nil {
		return t, false
	}
	driveCtx, stop := context.WithCancel(ctx)
	var driver sync.WaitGroup
	if mv, ok := view.Move(id); ok && mv.State == fsm.MoveOpen && mv.From == s.cfg.Shard {
		driver.Go(func() { s.driveMove(driveCtx, mv, h) })
	}
	view, err = s.awaitView(ctx, func(v *fsm.View) bool { return v.MoveClosed(id) })
	stop()
	driver.Wait()
	t, ok := s.transfer(id)
	if err != nil || !ok {
		return t, false
	}
	s.log.Debug("found that a move is closed", "move", id, "step", "close")
	here := s.owns(view, &t)
	entry := &metav1.ShardMove{Move: id, Op: opRollBack}
	if here == t.incoming {
		entry.Op = opCommit
	}
	if retryMoveStep(ctx, func() error { return s.proposeMove(ctx, entry) }) != nil {
		return t, false
	}
	if !t.incoming {
		s.cfg.Metrics.movePause.Observe(max(clustertime.Since(time.UnixMilli(t.sinceMs)), 0).Seconds())
	}
	moved := hosted.NewPart(t.partitions, t.slots)
	for _, l := range s.hosted {
		l.Moved(moved)
	}
	if here && moved.HasSlots() {
		signal(s.backups.wake) // the source cannot prune its backups or retire until this shard has saved the slots
	}
	s.log.Debug("applied the outcome of a move", "move", id, "step", "settle", "finished", entry.GetOp() == opCommit, "incoming", t.incoming)
	return t, here && t.incoming
}

// owns reports whether this shard owns the partitions and slots of a transfer. The move must be closed in the view.
//
// The view may be stale, because its result is the same at any time after the move was closed: no later move can change
// whether this shard is the owner until the shard has applied the outcome of this one. If only deleted partitions are
// left, the result does not matter.
func (s *Shard) owns(view *fsm.View, t *transfer) bool {
	for _, id := range t.partitions {
		if p, ok := view.Partition(id); ok {
			return p.Shard == s.cfg.Shard
		}
	}
	if len(t.slots) == 0 {
		return false
	}
	owner, _ := view.SlotShard(t.slots[0])
	return owner == s.cfg.Shard
}

// awaitView waits until this node's metadata satisfies a condition, and returns that view.
func (s *Shard) awaitView(ctx context.Context, reached func(*fsm.View) bool) (*fsm.View, error) {
	for {
		changed := s.cfg.Metadata.Watch()
		if view := s.cfg.Metadata.View(); reached(view) {
			return view, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-s.stopping:
			return nil, ErrClosed
		}
	}
}

// retryMoveStep calls step until it succeeds, and returns its last error if ctx is done first. A full destination is not
// retried, because it will not have room again soon.
func retryMoveStep(ctx context.Context, step func() error) error {
	backoff := pause.Backoff{Min: minMoveBackoff, Max: maxMoveBackoff}
	for {
		err := step()
		if err == nil {
			return nil
		}
		if why := reason.Of(err).Reason; why == reason.LogFull || why == reason.DiskFull || why == reason.CannotMove || pause.For(ctx, backoff.Next()) != nil {
			return err
		}
	}
}

// proposeMove logs an entry without batches, after the appends that are already queued.
func (s *Shard) proposeMove(ctx context.Context, m *metav1.ShardMove) error {
	data, err := encodeMove(s.nowMs(), m, nil)
	if err != nil {
		return err
	}
	return s.proposeMoveEntry(ctx, data)
}

func (s *Shard) proposeMoveEntry(ctx context.Context, data []byte) error {
	r := &request{span: noop.Span{}, entry: data, done: make(chan struct{})}
	if err := s.proposer.enqueue(r, nil); err != nil {
		return err
	}
	if _, err := s.proposer.wait(ctx, r); err != nil {
		return s.withLeader(err)
	}
	return r.outcome.Rejection
}

// HandOver logs the body of an entry that the source of a move has sent, and returns the Raft term of this shard. It is
// safe to retry, and harmless if it arrives after the move was closed.
func (s *Shard) HandOver(ctx context.Context, body []byte) (term uint64, err error) {
	if err := s.checkLeader(); err != nil {
		return 0, err
	}
	m, err := checkHandOver(body)
	if err != nil {
		return 0, reason.Invalid("entry", "%s", err)
	}
	id := m.GetMove()
	// A leader that does not learn of the start of a move would not learn of its outcome, so the source must not fence.
	if _, err := s.awaitView(ctx, func(v *fsm.View) bool { return v.LastMoveID() >= id }); err != nil {
		return 0, fmt.Errorf("wait for move %d in the metadata of node %s: %w", id, s.cfg.NodeID, err)
	}
	if err := s.cfg.Budget.Check(); err != nil {
		return 0, err
	}
	if err := s.reserveForMove(id, m.GetUsage()); err != nil {
		return 0, err
	}
	term = s.replica.Raft().CurrentTerm()
	return term, s.proposeMoveEntry(ctx, append(appendHeader(make([]byte, 0, entryHeaderBytes+len(body)), kindMove, s.nowMs()), body...))
}

// checkHandOver verifies an entry before it is logged, because an entry that cannot be applied stops every replica.
func checkHandOver(body []byte) (*metav1.ShardMove, error) {
	m, batches, err := decodeMove(body)
	if err != nil {
		return nil, err
	}
	if m.GetOp() != opCopy {
		return nil, errEntryCorrupt
	}
	for i := range batches {
		if _, _, err := record.Parse(batches[i].Data); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// retireIfDrained retires this shard if it is draining and nothing depends on it any more.
func (s *Shard) retireIfDrained(ctx context.Context) error {
	view, number := s.cfg.Metadata.View(), s.cfg.Shard
	if view.ShardState(number) != fsm.ShardDraining || view.ShardPartitions(number) > 0 || len(view.SlotsOf(number)) > 0 ||
		view.ShardHasTrash(number) ||
		slices.ContainsFunc(view.OpenMoves(), func(mv *fsm.Move) bool { return mv.To == number }) {
		return nil
	}
	if len(s.dueMoves()) > 0 || !inManifest(view, s.departedEnds()) {
		return nil
	}
	if saved, err := s.slotsSaved(ctx); !saved {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	_, err := s.cfg.Metadata.Propose(ctx, fsm.ShardStateCommand(number, fsm.ShardRetired, s.replica.Raft().CurrentTerm()))
	return err
}

// departedEnds returns the high watermarks at which partitions have left this shard.
func (s *Shard) departedEnds() (ends []uploadedEnd) {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	for id, p := range s.fsm.state.partitions {
		if p.custody.leftAt > 0 {
			ends = append(ends, uploadedEnd{id, p.custody.leftAt})
		}
	}
	return ends
}

// inManifest reports whether the manifest has reached all of the ends, except for those of deleted partitions.
func inManifest(view *fsm.View, ends []uploadedEnd) bool {
	return !slices.ContainsFunc(ends, func(e uploadedEnd) bool {
		p, ok := view.Partition(e.partitionID)
		return ok && p.NextBase() < e.end || !ok && !view.PartitionDeleted(e.partitionID)
	})
}

// signal sends on a channel of capacity 1 without blocking.
func signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
