package scrub

import (
	"context"
	"errors"
	"maps"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/storage/raftlog"
)

// Replica is a Raft replica on this node, implemented by *replica.Replica. Implementations must be safe for concurrent
// use.
type Replica interface {
	// Scrub reads the log and the newest snapshot from disk, and calls wait with the number of bytes read. It returns a
	// *raftlog.CorruptError that names the file, or the error from wait.
	Scrub(ctx context.Context, wait func(ctx context.Context, bytes int64) error) error
	// Digest hashes a range of log entries as they are stored on disk. See replica.Replica.
	Digest(ctx context.Context, first, last uint64, maxBytes int64) (replica.Digest, error)
	// FirstIndex returns the first index of the log, or 0 if the log is empty. It never blocks.
	FirstIndex() uint64
	// Status returns the status of the replica and its group.
	Status() replica.Status
	// IsLeader reports whether the replica is the leader. It never blocks.
	IsLeader() bool
}

// LocalReplica is a replica together with the identity of its Raft group, which is either a shard or the metadata
// group.
type LocalReplica struct {
	Replica
	Shard      uint32
	IsMetadata bool
}

// Group returns the identity of the replica's Raft group.
func (l LocalReplica) Group() *nodev1.Group {
	return &nodev1.Group{Metadata: l.IsMetadata, Shard: l.Shard}
}

// checkReplica reads a replica, compares it with the other replicas, and starts a repair if it is corrupt.
func (s *Scrubber) checkReplica(ctx context.Context, r LocalReplica) {
	id := r.Status().ReplicaID
	err := r.Scrub(ctx, s.pace("log"))
	compared := uint64(0)
	if err == nil {
		compared, err = s.compare(ctx, r)
	}
	switch {
	case ctx.Err() != nil:
	case err == nil:
		s.clearFinding(id, compared)
	case !isReplicaCorruption(err):
		s.log.Info("failed to read replica; skipping it in this round", "shard", r.Shard, "metadata", r.IsMetadata, "error", err)
	default:
		s.metrics.corrupt.WithLabelValues("log").Inc()
		s.log.Error("replica is corrupt", "shard", r.Shard, "metadata", r.IsMetadata, "replica", id, "error", err)
		s.recordCorruptReplica(r, id, err)
		s.setReplicaError(id, err)
		s.repair(ctx, r, id, err)
	}
}

// isReplicaCorruption reports whether err means that a replica is corrupt or diverged, as opposed to a failed read.
func isReplicaCorruption(err error) bool {
	_, diverged := errors.AsType[*DivergedError](err)
	return diverged || errors.Is(err, raftlog.ErrCorrupt)
}

// repair requests a rebuild of a corrupt replica, unless the replica has diverged and no majority shows which version
// is correct.
func (s *Scrubber) repair(ctx context.Context, r LocalReplica, id string, cause error) {
	if d, ok := errors.AsType[*DivergedError](cause); ok && len(d.Majority) == 0 {
		return
	}
	if err := s.cfg.Repair(ctx, r, cause); err != nil && ctx.Err() == nil {
		s.log.Warn("failed to start rebuilding the corrupt replica; retrying later", "shard", r.Shard, "metadata", r.IsMetadata, "replica", id, "error", err)
	}
}

// clearFinding clears the finding for a replica that passed its checks. A divergence is cleared only if entries were
// compared.
func (s *Scrubber) clearFinding(id string, compared uint64) {
	s.mu.Lock()
	_, diverged := errors.AsType[*DivergedError](s.replicaErrors[id])
	s.mu.Unlock()
	if compared > 0 || !diverged {
		s.setReplicaError(id, nil)
	}
}

// setReplicaError records that a replica is corrupt, or removes that record if cause is nil.
func (s *Scrubber) setReplicaError(id string, cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cause == nil {
		delete(s.replicaErrors, id)
	} else {
		s.replicaErrors[id] = cause
	}
	diverged := 0
	for _, cause := range s.replicaErrors {
		if _, ok := errors.AsType[*DivergedError](cause); ok {
			diverged++
		}
	}
	s.metrics.diverged.Set(float64(diverged))
}

// recheckReplicas revisits the replicas that were found corrupt. It clears the findings of replicas that no longer
// exist, compares diverged replicas again, and retries failed repairs.
func (s *Scrubber) recheckReplicas(ctx context.Context) {
	s.mu.Lock()
	found := maps.Clone(s.replicaErrors)
	s.mu.Unlock()
	for _, r := range s.cfg.Replicas() {
		id := r.Status().ReplicaID
		cause := found[id]
		delete(found, id)
		if d, ok := errors.AsType[*DivergedError](cause); ok {
			cause = s.compareAgain(ctx, r, d)
			s.setReplicaError(id, cause)
		}
		if ctx.Err() != nil {
			return
		}
		if cause != nil {
			s.repair(ctx, r, id, cause)
		}
	}
	for id := range found {
		s.setReplicaError(id, nil) // the replica was rebuilt or moved to another node
	}
}
