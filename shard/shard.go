package shard

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/storedtime"
	"github.com/streamhouse/streamhouse/internal/tracing"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// Shard is this node's replica of a shard. While the replica is the leader, it also accepts writes, uploads records and
// coordinates consumer groups. It is safe for concurrent use.
type Shard struct {
	cfg      Config
	log      *slog.Logger
	fsm      *replicaFSM
	replica  *replica.Replica
	proposer *proposer
	expiry   expirySchedule
	// hosted has one element for each registration. groups and transactions are two of them.
	hosted       []hosted.Leader
	groups       *group.Coordinator
	transactions *txn.Coordinator
	leaders      Leaders
	// waitingRanges is TransactionLoad.WaitingRanges as the leader last counted it.
	waitingRanges atomic.Int64

	// readyTerm is the current term if this replica is the leader and has applied all entries of previous terms.
	// Otherwise it is 0.
	readyTerm      atomic.Uint64
	durableWaiters atomic.Int64
	uploadNow      chan struct{}
	uploadSlots    atomic.Int64 // the slots of Config.UploadMemory that the uploader holds
	backups        groupBackupState
	// adopted is set when a move has brought records that the next upload must not delay.
	adopted       atomic.Bool
	tracer        tracing.Tracer
	durableTraces waitingTraces
	stopping      chan struct{} // closed when the shard starts to shut down
	stopOnce      sync.Once

	reservations moveReservations

	backlogMu    sync.Mutex
	backlogTimes storedtime.Corrector[struct{}] // guarded by backlogMu

	// checkpointBytes replaces Config.CheckpointBytes; see SetLogLimits.
	checkpointBytes atomic.Int64
}

// Open opens the replica's files, which must exist, and starts Raft. If files are missing or corrupt, it returns the
// error from replica.Open. The caller must call Run and then Close.
func Open(cfg Config) (*Shard, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if cfg.LogRetainAge > 0 { // a record cannot expire before it is uploaded
		cfg.UploadInterval = min(cfg.UploadInterval, cfg.LogRetainAge/2)
	}
	s := &Shard{
		expiry:    newExpirySchedule(cfg.LogRetainAge),
		cfg:       cfg,
		log:       cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)).With("logger", "shard", "shard", cfg.Shard),
		uploadNow: make(chan struct{}, 1),
		backups:   groupBackupState{wake: make(chan struct{}, 1)},
		stopping:  make(chan struct{}),
		tracer:    tracing.New(cfg.TracerProvider),
	}
	for _, r := range registrations {
		s.hosted = append(s.hosted, r.newLeader(s))
	}
	s.groups, s.transactions = find[*group.Coordinator](s.hosted), find[*txn.Coordinator](s.hosted)
	if s.leaders = cfg.Leaders; s.leaders == nil {
		s.leaders = onlyShard{s}
	}
	s.fsm = newReplicaFSM(cfg.Shard, cfg.TailBytes, cfg.Replica.Fatal)
	s.fsm.leaderTerm, s.fsm.offsetGaps = s.readyTerm.Load, s.offsetGaps
	s.fsm.observer = newTransactionObserver(&s.cfg)
	s.fsm.replicaID = cfg.Replica.ID
	cfg.Replica.FSM = s.fsm
	cfg.Replica.VerifySnapshot = func(r io.Reader) error {
		_, err := readSnapshot(r, cfg.Shard)
		return err
	}
	cfg.Replica.SegmentBytes = segmentBytes(cfg.Replica.RetainBytes, cfg.CheckpointBytes)
	cfg.Replica.RecordTime, cfg.Replica.MaxAge = recordTime, cfg.LogRetainAge
	rep, err := replica.Open(cfg.Replica)
	if err != nil {
		return nil, err
	}
	s.replica = rep
	s.checkpointBytes.Store(cfg.CheckpointBytes)
	s.proposer = newProposer(rep.Raft().Apply, s.nowMs, cfg.Metrics, s.tracer)
	s.proposer.delay = cfg.CommitDelay
	s.proposer.scheduler = cfg.Scheduler
	cfg.Budget.register(cfg.Shard, rep.LogBytes)
	return s, nil
}

// Replica returns the Raft replica, which handles membership changes and reports the status.
func (s *Shard) Replica() *replica.Replica { return s.replica }

// Number returns the shard's number.
func (s *Shard) Number() uint32 { return s.cfg.Shard }

// AppliedIndex returns the last Raft index that this replica applied.
func (s *Shard) AppliedIndex() uint64 { return s.replica.AppliedIndex() }

// PendingBytes returns the size of the batches that this replica has applied and that are not uploaded yet.
func (s *Shard) PendingBytes() int64 {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	return s.fsm.state.pendingBytes
}

// AppliedBytes returns the total size of the batches that this replica has applied since it was opened.
func (s *Shard) AppliedBytes() int64 { return s.fsm.appliedBytes.Load() }

// SetMemory sets the memory limits for the newest batches and for cached log entries, and frees any excess immediately.
func (s *Shard) SetMemory(tailBytes, logCacheBytes int64) {
	s.replica.SetLogCacheBytes(logCacheBytes)
	s.fsm.mu.Lock()
	defer s.fsm.mu.Unlock()
	s.fsm.local.tail.maxBytes = tailBytes
	s.fsm.local.tail.trim()
}

// BacklogAge returns how long the oldest pending record has waited for its upload, including the time under previous
// leaders. It returns 0 if no record is pending or this replica is not the leader. If another leader stored the record,
// the result is subject to clock skew.
func (s *Shard) BacklogAge() time.Duration {
	if s.readyTerm.Load() == 0 {
		return 0
	}
	s.fsm.mu.RLock()
	sinceMs, ok := s.fsm.state.pendingSinceMs()
	s.fsm.mu.RUnlock()
	if !ok {
		return 0
	}
	s.backlogMu.Lock()
	defer s.backlogMu.Unlock()
	s.backlogTimes.Sweep()
	return max(clustertime.Since(time.UnixMilli(s.backlogTimes.Correct(struct{}{}, sinceMs))), 0)
}

// nowMs returns the timestamp for a new entry. The state machine ignores timestamps that go backwards.
func (s *Shard) nowMs() int64 { return clustertime.Now().UnixMilli() }

// Run proposes entries, uploads records and takes checkpoints until ctx is done. It returns after all of its goroutines
// have exited. When it stops, calls that are waiting on the shard return ErrClosed.
func (s *Shard) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer s.stopOnce.Do(func() { close(s.stopping) })
	wg.Go(func() { s.proposer.run(ctx) })
	wg.Go(func() { s.runCheckpoints(ctx) })
	wg.Go(func() { s.runReclaimSpace(ctx) })
	if s.cfg.LogRetainAge > 0 {
		wg.Go(func() { s.runExpiry(ctx) })
	}
	s.runLeadership(ctx)
	return nil
}

// Close stops Raft and closes the files. It is idempotent; call it after Run has returned.
func (s *Shard) Close() error {
	s.stopOnce.Do(func() { close(s.stopping) })
	s.cfg.Budget.unregister(s.cfg.Shard)
	return s.replica.Close()
}

// propose proposes an entry directly, bypassing the proposer, and waits until this replica has applied it.
func (s *Shard) propose(ctx context.Context, data []byte) (applyResult, error) {
	var future raft.ApplyFuture
	err := s.replica.Await(ctx, func(rf *raft.Raft) raft.Future {
		future = rf.Apply(data, enqueueTimeout)
		return future
	})
	switch {
	case errors.Is(err, replica.ErrClosed):
		return applyResult{}, ErrClosed
	case err != nil && ctx.Err() != nil:
		return applyResult{}, errors.Join(ErrUnknownOutcome, err)
	case err != nil:
		return applyResult{}, s.withLeader(proposeError(err))
	}
	res, ok := future.Response().(applyResult)
	if !ok { // the local write failed, so this replica did not apply the entry
		return applyResult{}, ErrUnknownOutcome
	}
	return res, res.err
}
