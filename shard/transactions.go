package shard

import (
	"cmp"
	"context"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/slots"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// TransactionRequest is a request to the coordinator of a transactional id.
type TransactionRequest struct {
	txn.Command
	// Writes and Offsets may be set for txn.OpCommit. They are stored in the entry that decides the transaction, so their
	// partitions and group must belong to the coordinator's shard.
	Writes  []AppendBatch
	Offsets *group.Commit
}

func newTransactionRegistry(custody slots.Source) hosted.Machine {
	r := txn.NewRegistry()
	r.Slots = custody
	return r
}

func newTransactionCoordinator(s *Shard) hosted.Leader {
	return txn.NewCoordinator(transactionLog{hostedLog[*txn.Registry]{s}}, txn.Config{
		IDRetention:  s.cfg.TransactionalIDRetention,
		FeatureLevel: func() uint32 { return s.cfg.Metadata.View().FeatureLevel() },
		OnEvicted:    func(ids int) { s.cfg.Metrics.transactions.evicted.Add(float64(ids)) },
		Logger:       s.log,
	})
}

// TransactionCoordinator returns the coordinator of the shard's transactional ids.
func (s *Shard) TransactionCoordinator() *txn.Coordinator { return s.transactions }

// RunTransaction executes a request on the coordinator. Every request is safe to retry.
func (s *Shard) RunTransaction(ctx context.Context, r TransactionRequest) (txn.Result, error) {
	if err := s.checkTransactionRequest(ctx, &r); err != nil {
		return txn.Result{}, err
	}
	s.proposer.awaitHolds(ctx, r.Writes)
	if err := s.checkHere(s.cfg.Metadata.View(), r.Writes); err != nil {
		return txn.Result{}, err
	}
	if err := s.awaitPreviousParts(ctx, r.Writes); err != nil {
		return txn.Result{}, err
	}
	return s.transactions.DoWith(ctx, r.Command, func(ctx context.Context, cmd *txn.Command) (txn.Outcome, error) {
		return s.proposeCommand(ctx, cmd, r.Writes, r.Offsets)
	})
}

// checkTransactionRequest rejects requests that start new work while the shard is full. It never rejects a request that
// only ends a transaction. It replaces r.Writes with the batches to log.
func (s *Shard) checkTransactionRequest(ctx context.Context, r *TransactionRequest) error {
	view, err := s.admissionView(ctx, r.Writes)
	if err != nil {
		return err
	}
	if err := CheckTransactionLevel(view); err != nil {
		return err
	}
	if len(r.Writes) == 0 && r.Offsets == nil {
		return nil
	}
	if r.Op != txn.OpCommit {
		return reason.Invalid("op", "operation %d cannot include writes or offsets", r.Op)
	}
	if r.Offsets != nil {
		if err := r.Offsets.Check(); err != nil {
			return err
		}
	}
	for i := range r.Writes {
		b := &r.Writes[i]
		_, listed := slices.BinarySearch(r.Participants.Partitions, b.PartitionID)
		if !listed || b.Transaction == nil || *b.Transaction != (txn.Ref{ID: r.ID, Name: txn.Name{Producer: r.Producer}}) {
			return reason.Invalid("writes", "the batch for partition id %d does not belong to the transaction", b.PartitionID)
		}
		if why := s.rejectReason(view, b); why != reason.None {
			return reason.New(why, "the write to partition id %d was rejected with %s", b.PartitionID, why)
		}
	}
	if len(r.Writes) == 0 {
		return nil
	}
	r.Writes = s.fsm.withMetadataIndex(view, r.Writes)
	return cmp.Or(s.cfg.Budget.Check(), s.fsm.checkBacklog(r.Writes))
}

// CheckTransactionLevel returns an error if the cluster may contain nodes that do not support transactions.
func CheckTransactionLevel(view *fsm.View) error {
	if level := view.FeatureLevel(); level < fsm.FeatureLevelTransactions {
		return fsm.LevelTooLow("a transaction", fsm.FeatureLevelTransactions, level)
	}
	return nil
}

// proposeCommand logs a command of the coordinator. If the command is expected to end a transaction, the same entry
// includes the markers for this shard, so a transaction within one shard needs no further entry.
func (s *Shard) proposeCommand(ctx context.Context, cmd *txn.Command, writes []AppendBatch, offsets *group.Commit) (txn.Outcome, error) {
	s.fsm.mu.RLock()
	m, ends := s.fsm.state.transactions.Predict(cmd)
	s.fsm.mu.RUnlock()
	st := step{command: cmd, offsets: offsets}
	if ends {
		byShard, _ := splitParticipants(s.cfg.Metadata.View(), m.Participants)
		if m.Participants = byShard[s.cfg.Shard]; m.Len() > 0 {
			st.marker = &m
		}
	}
	start := monotonicNow()
	o, err := s.proposeStep(ctx, &st, writes)
	if o.Decision != nil && o.Decision.Commit {
		s.cfg.Metrics.transactions.commitLatency.Observe((monotonicNow() - start).Seconds())
	}
	return o.Outcome, err
}

// WriteMarker applies a marker to partitions and consumer groups of this shard. It succeeds even if they have no open
// part of the transaction, so it is safe to retry. It fails with ErrMoved unless the shard holds all of them, but it
// still marks those that the shard holds, so that their readers do not wait for the move.
func (s *Shard) WriteMarker(ctx context.Context, m txn.Marker) error {
	if err := s.checkLeader(); err != nil {
		return err
	}
	if err := txn.ValidateID(m.ID); err != nil {
		return reason.Invalid("transactional_id", "%s", err)
	}
	s.fsm.mu.RLock()
	here := s.fsm.state.heldOf(m.Participants)
	futile := here.Len() < m.Len() && !s.fsm.state.hasOpenPart(m.Ref, here)
	s.fsm.mu.RUnlock()
	if futile { // the sender retries often, which should not grow the log
		return ErrMoved
	}
	o, err := s.proposeStep(ctx, &step{marker: &m}, nil)
	if err != nil {
		return err
	}
	return o.Rejection
}

// hasOpenPart reports whether a transaction has records or offsets in one of the participants that await its marker.
func (s *state) hasOpenPart(ref txn.Ref, in txn.Participants) bool {
	return slices.ContainsFunc(in.Partitions, func(id uint64) bool {
		open := s.partitions[id].openPart(ref.Producer.ID)
		return open != nil && open.Ref == ref
	}) || slices.ContainsFunc(in.Groups, func(name string) bool { return len(s.groups.PendingOffsets(name, ref)) > 0 })
}

// CommitPending stores the offsets that a Kafka client commits within a transaction. p must come from
// group.Coordinator.PrepareTransactional, and its transaction from the transaction's coordinator.
func (s *Shard) CommitPending(ctx context.Context, p group.PendingCommit) error {
	if err := s.checkLeader(); err != nil {
		return err
	}
	if err := CheckTransactionLevel(s.cfg.Metadata.View()); err != nil {
		return err
	}
	_, err := hostedLog[*group.Registry]{s}.ProposeStep(ctx, p.Step())
	return err
}

// transactionLog exposes the shard's log to the transaction coordinator.
type transactionLog struct{ hostedLog[*txn.Registry] }

var _ txn.Log = transactionLog{}

// Propose implements txn.Log.
func (l transactionLog) Propose(ctx context.Context, cmd *txn.Command) (txn.Outcome, error) {
	return l.proposeCommand(ctx, cmd, nil, nil)
}

// Deliver implements txn.Log.
func (l transactionLog) Deliver(ctx context.Context, m txn.Marker) error { return l.deliver(ctx, m) }
