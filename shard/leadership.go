package shard

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// runLeadership starts and stops the leader's tasks as leadership changes, until ctx is done.
func (s *Shard) runLeadership(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { releaseWhenDeposed(ctx, s.replica.IsLeader, s.proposer, s.fsm.wakeWatchers) })
	stop := func() {}
	defer func() { stop() }()
	for {
		select {
		case <-ctx.Done():
			return
		case isLeader := <-s.replica.Raft().LeaderCh():
			stop()
			stop = func() {}
			if isLeader {
				stop = s.startLeading(ctx)
			} else {
				s.fsm.wakeWatchers() // waiting readers must move to the new leader
			}
		}
	}
}

// deposedCheckInterval is how often a replica checks whether requests still wait for it although it no longer leads.
const deposedCheckInterval = 500 * time.Millisecond

// releaseWhenDeposed ends the waits of writers, and calls wakeReaders, once leads has been false for two checks. Raft
// normally does both before that, but not while its loop is stuck, for example on a frozen disk. It runs until ctx is done.
func releaseWhenDeposed(ctx context.Context, leads func() bool, p *proposer, wakeReaders func()) {
	for checks := 0; pause.For(ctx, pause.Aligned(deposedCheckInterval)) == nil; {
		if checks++; leads() {
			checks = 0
		}
		if checks >= 2 {
			p.abandon()
		}
		if checks == 2 {
			wakeReaders()
		}
	}
}

// startLeading starts the leader's tasks. The returned function stops them and waits for them to exit.
func (s *Shard) startLeading(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { s.lead(ctx) })
	return func() {
		cancel()
		wg.Wait()
	}
}

// lead runs the leader's tasks until ctx is done. It first waits for the entries of previous leaders to be applied, and
// then serves requests, uploads records and drops deleted partitions.
func (s *Shard) lead(ctx context.Context) {
	s.cfg.Metrics.segments.addShard(s.cfg.Shard, s.ledPartitions)
	defer s.cfg.Metrics.segments.removeShard(s.cfg.Shard)
	if s.cfg.AwaitClock != nil {
		s.cfg.AwaitClock(ctx)
	}
	term, err := awaitBarrier(ctx, s.replica.Raft(), s.raftLeads)
	if err != nil {
		s.log.Info("lost leadership before applying the entries of previous leaders", "error", err)
		return
	}
	if err := s.restoreAfterRecovery(ctx); err != nil {
		s.log.Info("lost leadership before restoring the shard after recovery", "error", err)
		return
	}
	tasks := []func(){
		func() { s.runSweeps(ctx) }, func() { s.runGroupBackups(ctx) }, func() { s.runReports(ctx) }, func() { s.runMoves(ctx) },
		func() { s.runAdvances(ctx) },
	}
	for _, l := range s.hosted {
		tasks = append(tasks, l.Lead(ctx))
	}
	defer s.fsm.observer.lead(s, term)()
	s.readyTerm.Store(term)
	defer s.readyTerm.Store(0)
	s.log.Info("became shard leader", "term", term)
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, task := range tasks {
		wg.Go(task)
	}
	for ctx.Err() == nil {
		if err := s.runUploader(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("uploader failed; restarting it", "error", err)
			_ = pause.For(ctx, minUploadBackoff) // the loop condition handles cancellation
		}
	}
}

// raftLeads reports whether Raft is in the leader state. A leader must keep preparing to serve for that long, because
// Replica.IsLeader can become true again without a new leadership notification.
func (s *Shard) raftLeads() bool { return s.replica.Raft().State() == raft.Leader }

// barrierRetryDelay is the delay before a leader retries its barrier.
const barrierRetryDelay = 20 * time.Millisecond

// awaitBarrier waits until this leader has applied the entries of previous leaders, and returns its term. It retries
// because Raft rejects barriers during a leader transfer. If the transfer fails, this replica remains the leader, but
// Raft sends no new leadership notification.
func awaitBarrier(ctx context.Context, r barrierer, isLeader func() bool) (term uint64, err error) {
	for {
		term = r.CurrentTerm()
		if err = r.Barrier(0).Error(); err == nil {
			return term, nil
		}
		if !isLeader() || pause.For(ctx, barrierRetryDelay) != nil {
			return 0, err
		}
	}
}

// barrierer is the part of *raft.Raft that awaitBarrier needs.
type barrierer interface {
	CurrentTerm() uint64
	Barrier(timeout time.Duration) raft.Future
}

// ledPartitions returns the partitions that the metadata assigns to this shard.
func (s *Shard) ledPartitions() []ledPartition {
	view := s.cfg.Metadata.View()
	var led []ledPartition
	for t := range view.Topics() {
		for number, id := range t.PartitionIDs {
			if p, ok := view.Partition(id); ok && p.Shard == s.cfg.Shard {
				led = append(led, ledPartition{id: id, topic: t.Name, number: int32(number)})
			}
		}
	}
	return led
}

// Leader returns the replica id of the shard's leader.
func (s *Shard) Leader() (replicaID string, ok bool) { return s.replica.Leader() }

// HeardLeader returns the replica id and the term of the leader whose heartbeats this replica receives, or "" and 0.
func (s *Shard) HeardLeader() (replicaID string, term uint64) { return s.replica.HeardLeader() }

// LedTerm returns the current term if this replica is the leader and is ready to serve requests. Otherwise it returns
// 0.
func (s *Shard) LedTerm() uint64 {
	term := s.replica.LedTerm()
	if s.readyTerm.Load() != term {
		return 0
	}
	return term
}

// TransferLeadership transfers leadership to another replica. It must be called on the leader.
func (s *Shard) TransferLeadership(ctx context.Context, replicaID string) error {
	signal(s.proposer.wake) // Raft would reject the delayed requests during the transfer.
	return s.replica.TransferTo(ctx, replicaID)
}

// Serves reports whether requests can expect to pass the check of leadership. It does not block.
func (s *Shard) Serves() bool { return s.checkLeaderWith(s.replica.RenewsLease) == nil }

// checkLeader returns an error unless this replica is the leader, holds the leader lease, and has applied the entries
// of previous leaders. If the lease has just expired, it waits briefly for the renewal.
func (s *Shard) checkLeader() error { return s.checkLeaderWith(s.replica.AwaitLease) }

// checkLeaderNow is like checkLeader, but does not block.
func (s *Shard) checkLeaderNow() error { return s.checkLeaderWith(s.replica.HoldsLease) }

func (s *Shard) checkLeaderWith(holdsLease func() bool) error {
	if !s.replica.IsLeader() || !holdsLease() {
		return s.notLeader()
	}
	if s.readyTerm.Load() != s.replica.Raft().CurrentTerm() {
		return ErrNotReady
	}
	return nil
}

func (s *Shard) notLeader() error {
	id, _ := s.replica.Leader()
	if id == s.cfg.Replica.ID {
		id = "" // stepping down
	}
	return &NotLeaderError{Shard: s.cfg.Shard, Leader: id}
}

// withLeader adds the shard number and the current leader to a *NotLeaderError. Other errors are returned unchanged.
func (s *Shard) withLeader(err error) error {
	if _, ok := errors.AsType[*NotLeaderError](err); ok {
		return s.notLeader()
	}
	return err
}

// InSync returns the ids of the in-sync replicas, including this one. It returns nil if this replica is not the leader.
func (s *Shard) InSync() []string { return s.replica.InSync() }
