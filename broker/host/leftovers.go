package host

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/fsm"
)

// leftoverCheckInterval is the interval at which the host checks for files of replicas that this node no longer hosts.
const leftoverCheckInterval = 10 * time.Minute

// leftover is a replica that has files on this node, but is neither running nor listed in this node's metadata.
type leftover struct {
	shard     uint32
	replicaID string
}

// discardLeftovers removes the files of replicas that were replaced while this node was down, or whose removal was
// interrupted by a crash. No replica starts or stops while it runs.
//
// This node's metadata may be stale, so files are removed only if the latest metadata marks the replica as lost, or if
// the shard's leader confirms that its Raft configuration no longer includes the replica.
func (h *Host) discardLeftovers(ctx context.Context) error {
	found, err := h.leftovers(h.cfg.Metadata.View())
	if err != nil || len(found) == 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := h.cfg.Metadata.Barrier(ctx); err != nil {
		return fmt.Errorf("read the latest metadata: %w", err)
	}
	view := h.cfg.Metadata.View()
	obsolete := make([]bool, len(found))
	var wg sync.WaitGroup
	for i, l := range found {
		wg.Go(func() { obsolete[i] = h.isObsolete(ctx, view, l) })
	}
	wg.Wait()
	for i, l := range found {
		if !obsolete[i] {
			continue
		}
		if discardErr := replica.Discard(h.dir(l.shard, l.replicaID)); discardErr != nil {
			err = errors.Join(err, discardErr)
			continue
		}
		h.log.Info("removed the files of a previous replica", "shard", l.shard, "replica", l.replicaID)
	}
	return err
}

// isObsolete reports whether a replica is marked as lost or was removed from its Raft group.
func (h *Host) isObsolete(ctx context.Context, view *fsm.View, l leftover) bool {
	sh, ok := view.Shard(l.shard)
	if !ok || h.hosts(sh, l.replicaID) {
		return false
	}
	_, lost := sh.Replica(l.replicaID) // hosts returned false, so a listed replica must be lost
	return lost || h.removalConfirmed(ctx, sh, l.replicaID)
}

func (h *Host) leftovers(view *fsm.View) ([]leftover, error) {
	var found []leftover
	for _, sh := range view.Shards() {
		names, err := replica.List(h.shardDir(sh.Number))
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			if id := h.cfg.NodeID + "/" + name; !h.hosts(sh, id) {
				found = append(found, leftover{shard: sh.Number, replicaID: id})
			}
		}
	}
	return found, nil
}

// hosts reports whether a replica of this node is running, or is listed and not lost.
func (h *Host) hosts(sh *fsm.Shard, replicaID string) bool {
	h.mu.RLock()
	running := h.running[sh.Number]
	h.mu.RUnlock()
	if running != nil && running.replicaID == replicaID {
		return true
	}
	r, listed := sh.Replica(replicaID)
	return listed && r.GetState() != metav1.ReplicaState_REPLICA_STATE_LOST
}
