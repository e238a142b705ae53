package shard

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// A part can be open although its coordinator will never send a marker: the node of a native transaction failed before
// the decision, or a write arrived after its fence was evicted. The leader therefore reports old parts to their
// coordinators, and aborts the ones that a coordinator disowns. A participant never aborts a part on its own.

const (
	// reportAge is the age at which a part is first reported, and the interval between its reports.
	reportAge = 5 * time.Second
	// reportTick is how often the leader checks the ages.
	reportTick = time.Second
	// blockedReportDelay is how long a write waits for the marker of the producer's previous part before it reports
	// that part.
	blockedReportDelay = 500 * time.Millisecond
	// maxConcurrentReports limits the reports in flight to one coordinator, so that an unavailable shard does not delay
	// the reports to the others.
	maxConcurrentReports = 16
)

// openTransaction is a transaction with open parts in this shard.
type openTransaction struct {
	txn.Ref
	txn.Participants
	sinceMs int64
}

// openTransactions groups the open parts by transaction, oldest first.
func (s *Shard) openTransactions() []openTransaction {
	var all []openTransaction
	index := make(map[txn.Ref]int)
	for _, p := range s.OpenParts(nil) {
		i, ok := index[p.Ref]
		if !ok {
			i, index[p.Ref] = len(all), len(all)
			all = append(all, openTransaction{Ref: p.Ref, sinceMs: p.SinceMs})
		}
		t := &all[i]
		t.sinceMs = min(t.sinceMs, p.SinceMs)
		if p.Group != "" {
			t.Groups = append(t.Groups, p.Group)
		} else {
			t.Partitions = append(t.Partitions, p.PartitionID)
		}
	}
	slices.SortFunc(all, func(a, b openTransaction) int {
		return cmp.Or(cmp.Compare(a.sinceMs, b.sinceMs), strings.Compare(a.ID, b.ID))
	})
	return all
}

// runReports reports old parts while this replica is the leader.
func (s *Shard) runReports(ctx context.Context) {
	var workers sync.WaitGroup
	defer workers.Wait()
	queues := make(map[uint32]chan openTransaction) // by the shard of the coordinator
	due := make(map[txn.Ref]time.Time)
	for pause.For(ctx, pause.Aligned(reportTick)) == nil {
		s.waitingRanges.Store(int64(s.TransactionLoad().WaitingRanges))
		now, view, stillDue := time.Now(), s.cfg.Metadata.View(), make(map[txn.Ref]time.Time)
		for _, t := range s.openTransactions() {
			at, ok := due[t.Ref]
			if !ok { // an earlier leader with a clock that is ahead may have stored the part
				at = now.Add(reportAge - max(clustertime.Since(time.UnixMilli(t.sinceMs)), 0))
			}
			stillDue[t.Ref] = at
			number, ok := view.GroupShard(txn.RoutingKey(t.ID))
			if !ok || now.Before(at) {
				continue
			}
			if queues[number] == nil {
				queue := make(chan openTransaction, 1024)
				queues[number] = queue
				for range maxConcurrentReports {
					workers.Go(func() { s.reportQueued(ctx, queue) })
				}
			}
			select {
			case queues[number] <- t:
				stillDue[t.Ref] = now.Add(reportAge)
			default: // retried at the next tick
			}
		}
		due = stillDue
		s.fsm.observer.retain(due)
	}
}

func (s *Shard) reportQueued(ctx context.Context, queue <-chan openTransaction) {
	for {
		select {
		case <-ctx.Done():
			return
		case t := <-queue:
			start := time.Now()
			err := s.report(ctx, t.Ref, t.Participants)
			s.fsm.observer.reported(t.Ref, start, err)
			if err != nil && ctx.Err() == nil {
				s.log.Debug("failed to report an open transaction to its coordinator", "transactional_id", t.ID, "error", err)
			}
		}
	}
}

// report asks the coordinator about a transaction, and aborts its parts in this shard if they are orphans.
func (s *Shard) report(ctx context.Context, ref txn.Ref, parts txn.Participants) error {
	ctx, cancel := context.WithTimeout(ctx, reportAge)
	defer cancel()
	number, ok := s.cfg.Metadata.View().GroupShard(txn.RoutingKey(ref.ID))
	if !ok {
		return ErrNotReady
	}
	res, err := s.leaders.RunTransaction(ctx, number, TransactionRequest{Command: txn.Command{Op: txn.OpResolve, Ref: ref}})
	if err != nil || !res.Orphan {
		return err
	}
	// The coordinator also disowns a transaction whose marker arrived during the report. Its parts are closed by now.
	var orphans txn.Participants
	for _, p := range s.OpenParts(parts.Partitions) {
		if p.Ref == ref && p.Group == "" {
			orphans.Partitions = append(orphans.Partitions, p.PartitionID)
		}
	}
	s.fsm.mu.RLock()
	for _, p := range s.fsm.state.groupParts() {
		if p.Ref == ref {
			orphans.Groups = append(orphans.Groups, p.Group)
		}
	}
	s.fsm.mu.RUnlock()
	if orphans.Len() == 0 {
		return nil
	}
	s.fsm.observer.disown(ref)
	if err := s.WriteMarker(ctx, txn.Marker{Ref: ref, Participants: orphans}); err != nil {
		return err
	}
	s.log.Info("aborted the parts of a transaction that its coordinator does not track", "transactional_id", ref.ID,
		"producer_id", ref.Producer.ID, "epoch", ref.Producer.Epoch, "partitions", len(orphans.Partitions), "groups", len(orphans.Groups))
	return nil
}

// awaitPreviousParts waits until no batch would meet an open part of its producer's previous transaction. A native
// transaction does not enlist its partitions, so its writes can arrive before the previous marker.
func (s *Shard) awaitPreviousParts(ctx context.Context, batches []AppendBatch) error {
	for i := range batches {
		if b := &batches[i]; b.Transaction != nil {
			if err := s.awaitPreviousPart(ctx, b.PartitionID, *b.Transaction); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Shard) awaitPreviousPart(ctx context.Context, partitionID uint64, ref txn.Ref) error {
	previous, ok := s.OpenTransaction(partitionID, ref.Producer.ID)
	if !ok || previous.ID != ref.ID || previous.Compare(ref.Name) >= 0 {
		return nil
	}
	if !s.replica.IsLeader() {
		return s.notLeader()
	}
	closedWithin := func(timeout time.Duration) bool {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return s.wait(ctx, partitionID, func(p *partition) bool {
			open := p.openPart(ref.Producer.ID)
			return open == nil || open.Ref != previous || !p.in(held)
		}) == nil
	}
	if closedWithin(blockedReportDelay) {
		return nil
	}
	_ = s.report(ctx, previous, txn.Participants{Partitions: []uint64{partitionID}}) // the wait below shows whether it helped
	if closedWithin(txn.HoldTimeout - blockedReportDelay) {
		return nil
	}
	return cmp.Or(ctx.Err(), txn.ErrConcurrent)
}
