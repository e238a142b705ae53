package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/storage/raftlog"
)

// Replica is a running replica of a Raft group. It is safe for concurrent use.
type Replica struct {
	cfg       Config
	log       *slog.Logger
	raft      *raft.Raft
	store     *raftlog.Store
	snapshots *snapshotStore
	// startupIndex is the last log index at startup. Configurations up to this index may be outdated.
	startupIndex uint64
	transport    *transport.RaftTransport
	heartbeats   *heartbeatGate
	elections    electionRecorder
	vitals       vitals

	abstainUntil        atomic.Pointer[time.Time] // see StepDown
	abstainIfUnfitUntil atomic.Pointer[time.Time] // see leadershipLost

	configuration     atomic.Pointer[configuration] // the newest committed configuration; nil until one is known
	applied           atomic.Uint64                 // index of the last command that the FSM has applied; see AppliedIndex
	captured          atomic.Uint64                 // value of applied when the FSM's state was last captured for a snapshot
	truncatable       atomic.Uint64                 // see TruncatableIndex
	lease             atomic.Pointer[lease]         // see leaseAge
	retainBytes       atomic.Int64                  // see SetRetainBytes
	discarding        atomic.Bool
	discardMu         sync.Mutex    // serializes BeginDiscard
	checkpointMu      sync.Mutex    // serializes Checkpoint
	checkpointIndex   uint64        // guarded by checkpointMu; the index that the last checkpoint covers
	reloadMu          sync.Mutex    // serializes changes of Raft's settings
	opened            chan struct{} // closed once the raft field is set
	connLost          chan struct{} // see connectionLost
	waitsMu           sync.Mutex
	closed            bool           // guarded by waitsMu; once set, Await starts nothing
	waits             sync.WaitGroup // goroutines that use Raft
	calls             sync.WaitGroup // goroutines that use the transport and stop when it closes
	transfersInFlight atomic.Int32   // number of leader transfers in progress
	transfersMu       sync.Mutex
	transfers         map[raft.ServerID]uint64 // guarded by transfersMu; see recordTransfer
	transferredAt     time.Time                // guarded by transfersMu; the start of the latest transfer
	closing           chan struct{}            // closed when Close starts
	watchers          sync.WaitGroup
	closeOnce         sync.Once
	closeErr          error
}

// Open verifies a replica's files and starts Raft. It returns ErrMissing if there are no files. If they are corrupt, it
// returns a *raftlog.CorruptError that names the file, and the replica must be discarded. If the FSM cannot restore the
// newest snapshot, the error names the file and wraps the FSM's error.
func Open(cfg Config) (*Replica, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if ok, err := Exists(cfg.Dir); err != nil || !ok {
		return nil, errors.Join(fmt.Errorf("%s: %w", cfg.Dir, ErrMissing), err)
	}
	log := cfg.Logger
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	log = log.With("logger", "raft", "group", cfg.Group.String())
	r := &Replica{cfg: cfg, log: log, connLost: make(chan struct{}, 1), opened: make(chan struct{}), closing: make(chan struct{})}
	r.heartbeats = newHeartbeatGate()
	r.elections.cfg = &r.cfg
	r.retainBytes.Store(cfg.RetainBytes)
	if err := r.openFiles(log); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	tr, err := cfg.Transport.Raft(transport.RaftConfig{
		Group: cfg.Group, ReplicaID: cfg.ID, Addr: cfg.Addr, Log: r.store, Logger: newHCLog(log), BeforePreVote: r.delayPreVote,
		OnDisconnect: r.connectionLost, OnTimeoutNow: r.askedToLead, RepeatInterval: cfg.Timeouts.repeatInterval(),
		HeardLeaderTimeout: 2 * cfg.Timeouts.Heartbeat, VerifySnapshot: cfg.VerifySnapshot, CandidateID: r.candidateID,
	})
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	r.transport = tr
	f := &watchedFSM{FSM: cfg.FSM, replica: r}
	r.raft, err = raft.NewRaft(cfg.raftConfig(log), f, r.store, r.store, r.snapshots, alignedTransport{tr, r})
	if err != nil {
		if f.restoreErr != nil {
			err = fmt.Errorf("restore %s: %w", r.snapshots.newestPath(), f.restoreErr)
		}
		return nil, errors.Join(fmt.Errorf("start Raft for %s: %w", cfg.Group, err), r.Close())
	}
	r.watchElections()
	tr.Serve(r.raft)
	r.startupIndex = r.raft.LastIndex()
	close(r.opened)
	r.campaignIfSoleVoter()
	r.watchers.Go(r.watch)
	r.watchers.Go(r.runFastFailover)
	return r, nil
}

// configuration is a Raft configuration with the index of its log entry.
type configuration struct {
	index   uint64
	servers []raft.Server
}

func (r *Replica) recordConfiguration(index uint64, c raft.Configuration) {
	next := &configuration{index: index, servers: c.Clone().Servers}
	for {
		old := r.configuration.Load()
		if old != nil && index <= old.index || r.configuration.CompareAndSwap(old, next) {
			return
		}
	}
}

// committedConfiguration returns the newest configuration that is known to be committed, or an empty one with index 0.
func (r *Replica) committedConfiguration() configuration {
	if c := r.configuration.Load(); c != nil {
		return *c
	}
	return configuration{}
}

func (r *Replica) openFiles(log *slog.Logger) error {
	if err := checkCorruptMark(r.cfg.Dir); err != nil {
		return err
	}
	sc := raftlog.Config{
		Dir: r.cfg.Dir, CacheBytes: r.cfg.LogCacheBytes, Fatal: r.cfg.Fatal, Writes: r.cfg.Writes, Disk: r.cfg.Disk,
		SegmentBytes: r.cfg.SegmentBytes, OnWrite: r.measureWrite, RecordTime: r.cfg.RecordTime, MaxAge: r.cfg.MaxAge,
	}
	var err error
	if r.cfg.Store == Bolt {
		r.store, err = raftlog.OpenBolt(sc)
	} else {
		r.store, err = raftlog.OpenWAL(sc)
	}
	if err != nil {
		return err
	}
	if r.snapshots, err = openSnapshots(r.cfg.Dir, newHCLog(log), r.cfg.Fatal, r.recordConfiguration); err != nil {
		return err
	}
	index, term, err := r.snapshots.verify()
	if err != nil {
		return err
	}
	r.applied.Store(index) // Raft restores the snapshot before it applies any entry.
	r.truncatable.Store(index)
	return r.store.Verify(index, term)
}

// measureWrite adds the duration of a log write to the vitals and to Raft's metrics. The library's own timers stop when
// StoreLogs returns, before the fsync.
func (r *Replica) measureWrite(took time.Duration) {
	r.vitals.wrote(took)
	key := []string{"raft", "log", "writeFollower"}
	select {
	case <-r.opened:
		if r.raft.State() == raft.Leader {
			key = []string{"raft", "log", "writeLeader"}
		}
	default:
	}
	metrics.AddSample(key, float32(took.Seconds()*1e3))
}

// Bootstrap makes this replica the only voter of a new group, and starts its election.
func (r *Replica) Bootstrap() error {
	if err := r.BootstrapWithoutElection(); err != nil {
		return err
	}
	r.campaignIfSoleVoter()
	return nil
}

// BootstrapWithoutElection is Bootstrap for a caller that closes the replica next. The election starts at the next Open.
func (r *Replica) BootstrapWithoutElection() error {
	err := r.raft.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{
		Suffrage: raft.Voter, ID: raft.ServerID(r.cfg.ID), Address: transport.ServerAddress(r.cfg.ID, r.cfg.Addr),
	}}}).Error()
	if err != nil {
		return fmt.Errorf("bootstrap %s: %w", r.cfg.Group, err)
	}
	return nil
}

// Raft returns the Raft instance.
func (r *Replica) Raft() *raft.Raft { return r.raft }

// ID returns the replica's id.
func (r *Replica) ID() string { return r.cfg.ID }

// IsLeader reports whether this replica believes that it is the leader. It returns false once a newer leader has sent a
// heartbeat, even if Raft is blocked on a stalled disk and has not stepped down yet.
func (r *Replica) IsLeader() bool {
	_, deposed := r.transport.NewerLeader()
	return !deposed && r.raft.State() == raft.Leader
}

// Leader returns the id of the group's leader, as far as this replica knows.
func (r *Replica) Leader() (replicaID string, ok bool) {
	if id, newer := r.transport.NewerLeader(); newer {
		return string(id), id != ""
	}
	_, id := r.raft.LeaderWithID()
	return string(id), id != ""
}

// HeardLeader returns the id and the term of another replica whose heartbeats this one receives, or "" and 0. Both come
// from the same request, so they belong together.
func (r *Replica) HeardLeader() (replicaID string, term uint64) {
	l, _ := r.transport.HeardLeader()
	return string(l.ID), l.Term
}

// LedTerm returns the term in which this replica is the leader, or 0 if it is not the leader or is transferring
// leadership. A follower's own term may not be that of its leader, because Raft may accept a heartbeat from the old
// leader while it votes in the next term.
func (r *Replica) LedTerm() uint64 {
	term := r.raft.CurrentTerm()
	if r.transfersInFlight.Load() > 0 || !r.IsLeader() || r.raft.CurrentTerm() != term {
		return 0
	}
	return term
}

// InGroup reports whether this replica knows a leader or is a member of the committed configuration. For a new replica,
// it returns true once the replica has been added to the group.
func (r *Replica) InGroup() bool {
	if _, ok := r.Leader(); ok {
		return true
	}
	return slices.ContainsFunc(r.committedConfiguration().servers, func(s raft.Server) bool { return string(s.ID) == r.cfg.ID })
}

// Log returns the log entry at index, after verifying its CRC. The error wraps raft.ErrLogNotFound if the entry was
// truncated. The caller must not modify the entry.
func (r *Replica) Log(index uint64) (*raft.Log, error) {
	var l raft.Log
	if err := r.store.GetLog(index, &l); err != nil {
		return nil, err
	}
	return &l, nil
}

// ReadUnverified reads a part of an entry's data. See [raftlog.Store.ReadUnverified].
func (r *Replica) ReadUnverified(index uint64, at int, dst []byte) error {
	return r.store.ReadUnverified(index, at, dst)
}

// FirstIndex returns the first index of the log, or 0 if the log is empty.
func (r *Replica) FirstIndex() uint64 {
	first, _ := r.store.FirstIndex() // This reads only memory and cannot fail.
	return first
}

// LogBytes returns the total size of the entries in the log.
func (r *Replica) LogBytes() int64 { return r.store.LogBytes() }

// LogCacheMemoryBytes returns the memory that the cache of recent entries uses.
func (r *Replica) LogCacheMemoryBytes() int64 { return r.store.CacheMemoryBytes() }

// SetLogCacheBytes changes Config.LogCacheBytes.
func (r *Replica) SetLogCacheBytes(n int64) { r.store.SetCacheBytes(n) }

// RemoveSpareFiles frees disk space by deleting the WAL segments that are kept for reuse.
func (r *Replica) RemoveSpareFiles() error { return r.store.RemoveSpares() }

// AppliedIndex returns the index up to which the FSM has applied every entry. Raft's own AppliedIndex advances as soon
// as an entry is queued for the FSM.
func (r *Replica) AppliedIndex() uint64 {
	queued, applied := r.raft.AppliedIndex(), r.applied.Load()
	for index := queued; index > applied; index-- {
		var l raft.Log
		if r.store.GetLog(index, &l) != nil {
			break // A snapshot covers this entry.
		}
		if l.Type == raft.LogCommand {
			return applied
		}
	}
	return max(queued, applied)
}

// reload changes some of Raft's settings.
func (r *Replica) reload(change func(*raft.ReloadableConfig)) error {
	r.reloadMu.Lock()
	defer r.reloadMu.Unlock()
	rc := r.raft.ReloadableConfig()
	change(&rc)
	return r.raft.ReloadConfig(rc)
}

// Await starts a Raft operation and waits for its future, or until ctx is done. It returns ErrClosed, without starting
// the operation, if the replica is closed.
func (r *Replica) Await(ctx context.Context, start func(*raft.Raft) raft.Future) error {
	done := make(chan error, 1)
	r.waitsMu.Lock()
	if r.closed {
		r.waitsMu.Unlock()
		return ErrClosed
	}
	r.waits.Go(func() { done <- start(r.raft).Error() })
	r.waitsMu.Unlock()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Close stops Raft and closes the connections and files. It is idempotent. It waits for writes in flight, so it blocks
// if the disk is stalled.
func (r *Replica) Close() error {
	r.closeOnce.Do(func() {
		close(r.closing)
		r.watchers.Wait()
		r.waitsMu.Lock()
		r.closed = true
		r.waitsMu.Unlock()
		// Wait for the futures while Raft still runs, because a future that is queued at shutdown never completes. The
		// wait is finite, because a leader that cannot commit steps down.
		r.waits.Wait()
		var shutdownFuture raft.Future
		if r.raft != nil {
			shutdownFuture = r.raft.Shutdown()
		}
		defer r.heartbeats.open()() // Raft's shutdown waits for the held heartbeats.
		// Close the transport first, because Raft's shutdown waits for RPCs to unresponsive peers.
		if r.transport != nil {
			r.closeErr = r.transport.Close()
		}
		if shutdownFuture != nil {
			r.closeErr = errors.Join(r.closeErr, shutdownFuture.Error())
		}
		r.elections.stop()
		r.calls.Wait()
		if r.store != nil {
			r.closeErr = errors.Join(r.closeErr, r.store.Close())
		}
	})
	return r.closeErr
}
