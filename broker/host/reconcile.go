package host

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/disk"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/raftlog"
)

// reconcile takes one step per shard to bring this node's replicas in line with the metadata, and logs failures.
func (h *Host) reconcile(ctx context.Context) {
	h.metrics.SyncTopics(h.cfg.Metadata.View)
	view := h.cfg.Metadata.View()
	h.discardRetired(view)
	h.shareLog(view)
	var (
		wg       sync.WaitGroup
		mu       sync.Mutex
		failures = make(map[uint32]error)
	)
	for _, sh := range view.Shards() {
		wg.Go(func() {
			if err := disk.ExplainPermission(h.reconcileShard(ctx, view, sh)); err != nil && ctx.Err() == nil {
				h.log.Warn("failed to reconcile the replica with the metadata; retrying", "shard", sh.Number, "error", err)
				mu.Lock()
				defer mu.Unlock()
				failures[sh.Number] = err
			}
		})
	}
	wg.Wait()
	h.noteUnopened(failures)
}

func (h *Host) reconcileShard(ctx context.Context, view *fsm.View, sh *fsm.Shard) error {
	var assigned *metav1.Replica
	for _, r := range sh.Replicas {
		if r.GetNodeId() == h.cfg.NodeID && r.GetState() != metav1.ReplicaState_REPLICA_STATE_LOST {
			assigned = r
		}
	}
	h.mu.RLock()
	running := h.running[sh.Number]
	h.mu.RUnlock()
	switch {
	case h.takeReopen(sh.Number, running):
		return h.closeToReopen(ctx, sh.Number, running)
	case running != nil && assigned != nil && running.replicaID == assigned.GetReplicaId():
		return nil
	case running != nil && assigned.GetState() == metav1.ReplicaState_REPLICA_STATE_STARTED:
		return h.stopSuperseded(sh.Number, running)
	case running != nil:
		return h.retire(ctx, sh, running)
	case assigned != nil:
		return h.start(ctx, view, sh, assigned)
	default:
		return nil
	}
}

// start starts a replica that the metadata lists. It creates the files, then records the replica as started in the
// metadata, and only then starts Raft. A replica that is recorded as started but has no files may have forgotten a
// vote, so it is never started again.
func (h *Host) start(ctx context.Context, view *fsm.View, sh *fsm.Shard, r *metav1.Replica) error {
	dir := h.dir(sh.Number, r.GetReplicaId())
	if r.GetState() == metav1.ReplicaState_REPLICA_STATE_NEW {
		// This node's metadata may be stale, so a replica that appears to be new may already hold records.
		var err error
		if view, sh, r, err = h.latestReplica(ctx, sh.Number, r.GetReplicaId()); err != nil || r == nil {
			return err
		}
	}
	exists, err := replica.Exists(dir)
	if err != nil {
		return err
	}
	if r.GetState() == metav1.ReplicaState_REPLICA_STATE_NEW {
		if err := h.create(view, sh, r, dir, exists); err != nil {
			return err
		}
		if err := h.recordState(ctx, sh.Number, r.GetReplicaId(), metav1.ReplicaState_REPLICA_STATE_STARTED); err != nil {
			return err
		}
	} else if !exists {
		return h.discardLost(ctx, sh, r, fmt.Errorf("%s: %w", dir, replica.ErrMissing))
	}
	opened, err := shard.Open(h.shardConfig(view, sh.Number, r.GetReplicaId()))
	if err != nil {
		if errors.Is(err, raftlog.ErrCorrupt) || errors.Is(err, replica.ErrMissing) || errors.Is(err, shard.ErrSnapshotCorrupt) {
			return h.discardLost(ctx, sh, r, err)
		}
		return fmt.Errorf("open replica %s: %w", r.GetReplicaId(), err)
	}
	h.run(ctx, sh.Number, r.GetReplicaId(), opened)
	return nil
}

// latestReplica returns a replica's entry in the latest metadata. The entry is nil if the replica is no longer listed
// or is lost.
func (h *Host) latestReplica(ctx context.Context, number uint32, replicaID string) (*fsm.View, *fsm.Shard, *metav1.Replica, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := h.cfg.Metadata.Barrier(ctx); err != nil {
		return nil, nil, nil, fmt.Errorf("read the latest metadata for new replica %s: %w", replicaID, err)
	}
	view := h.cfg.Metadata.View()
	sh, ok := view.Shard(number)
	if !ok {
		return view, nil, nil, nil
	}
	if r, listed := sh.Replica(replicaID); listed && r.GetState() != metav1.ReplicaState_REPLICA_STATE_LOST {
		return view, sh, r, nil
	}
	return view, sh, nil, nil
}

// create creates the files of a new replica. If it is the shard's initial replica, create also bootstraps the Raft
// configuration.
func (h *Host) create(view *fsm.View, sh *fsm.Shard, r *metav1.Replica, dir string, exists bool) error {
	initial := sh.Initial == r.GetReplicaId()
	if exists && !initial {
		return nil
	}
	if exists {
		// An earlier attempt stopped before it recorded the start, so these files were never used.
		if err := replica.Discard(dir); err != nil {
			return err
		}
	}
	if err := replica.Create(dir); err != nil {
		return fmt.Errorf("create replica %s: %w", r.GetReplicaId(), err)
	}
	if !initial {
		return nil
	}
	opened, err := shard.Open(h.shardConfig(view, sh.Number, r.GetReplicaId()))
	if err != nil {
		return fmt.Errorf("open replica %s: %w", r.GetReplicaId(), err)
	}
	return errors.Join(opened.Replica().BootstrapWithoutElection(), opened.Close())
}

func (h *Host) recordState(ctx context.Context, number uint32, replicaID string, state metav1.ReplicaState) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := h.cfg.Metadata.Propose(ctx, fsm.NewCommand(&metav1.NoteReplica{Shard: number, ReplicaId: replicaID, State: state}))
	if err != nil {
		return fmt.Errorf("record state of replica %s as %s: %w", replicaID, state, err)
	}
	return nil
}

// discardLost discards a replica whose files are missing or corrupt, so that it is rebuilt from the other replicas. It
// reads the latest metadata first, because this node's copy may be stale.
//
// The only replica of a shard cannot be rebuilt, so in that case the node exits with an error that names the file. If
// there are other replicas, the files are kept until those replicas have a quorum without this one. If a majority of
// the replicas is corrupt at the same time, the shard therefore stays unavailable, and the reason is logged.
func (h *Host) discardLost(ctx context.Context, sh *fsm.Shard, r *metav1.Replica, cause error) error {
	barrierCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := h.cfg.Metadata.Barrier(barrierCtx); err != nil {
		return fmt.Errorf("replica %s appears to be lost (%w), but reading the latest metadata failed: %w", r.GetReplicaId(), cause, err)
	}
	sh, ok := h.cfg.Metadata.View().Shard(sh.Number)
	if !ok {
		return nil
	}
	if _, listed := sh.Replica(r.GetReplicaId()); !listed {
		return nil
	}
	if len(sh.Replicas) == 1 {
		err := fmt.Errorf("the only replica of shard %d is unusable: %w", sh.Number, cause)
		h.cfg.Fatal(err)
		return err
	}
	dir := h.dir(sh.Number, r.GetReplicaId())
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		if err := h.checkQuorumWithout(ctx, sh, r.GetReplicaId()); err != nil {
			return fmt.Errorf("replica %s of shard %d is unusable; keeping its files until a quorum of other replicas is available or the files are restored from a backup: %w: %w",
				r.GetReplicaId(), sh.Number, err, cause)
		}
	}
	h.log.Error("replica is lost and will be rebuilt from the other replicas", "shard", sh.Number, "replica", r.GetReplicaId(), "error", cause)
	if err := h.recordState(ctx, sh.Number, r.GetReplicaId(), metav1.ReplicaState_REPLICA_STATE_LOST); err != nil {
		return err
	}
	h.cfg.Events.Record(events.Event{
		Kind: events.KindRepair, Severity: events.Warning, Node: h.cfg.NodeID, Shards: []uint32{sh.Number}, Key: "discarded/" + h.cfg.NodeID,
		Message: fmt.Sprintf("Node %s discarded its missing or corrupt replica of %s, which is rebuilt from the other replicas.", h.cfg.NodeID, events.ShardList),
	})
	return replica.Discard(dir)
}

// stopSuperseded stops a replica whose successor on this node has already been started, and leaves its files to
// discardLeftovers. A restarted node replays old metadata, and so can start a replica that was removed long ago. It
// must not wait for a leader to confirm the removal, because electing one may need the successor's vote.
func (h *Host) stopSuperseded(number uint32, running *runningReplica) error {
	h.log.Info("stopping a replica that a later one has replaced", "shard", number, "replica", running.replicaID)
	return h.stop(number, running)
}

// retire stops and discards a replica that the metadata no longer lists. It waits until the Raft group has removed the
// replica, because until then the replica may be needed for a quorum.
func (h *Host) retire(ctx context.Context, sh *fsm.Shard, running *runningReplica) error {
	if !h.removalConfirmed(ctx, sh, running.replicaID) {
		return nil
	}
	if err := h.stop(sh.Number, running); err != nil {
		return err
	}
	h.log.Info("replica was removed from its shard", "shard", sh.Number, "replica", running.replicaID)
	return replica.Discard(h.dir(sh.Number, running.replicaID))
}

// removalConfirmed reports whether the shard's leader confirms that its Raft configuration no longer includes the
// replica. The leader may be this node or another one.
func (h *Host) removalConfirmed(ctx context.Context, sh *fsm.Shard, replicaID string) bool {
	ctx, cancel := context.WithTimeout(ctx, reconcileInterval)
	defer cancel()
	statuses := h.peerStatuses(ctx, sh)
	if own, ok := h.Get(sh.Number); ok {
		status := own.Replica().Status()
		statuses = append(statuses, &status)
	}
	return replica.WasRemoved(statuses, replicaID)
}
