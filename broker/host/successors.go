package host

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// yieldDelay is how long a handicap must last before the node gives up its leaderships. It lets gossip show whether
	// the other nodes are full too, and lets the nodes of a new cluster register their listeners.
	yieldDelay = 2 * time.Second
	// yieldInterval is how often a node with a handicap checks whether it has won an election.
	yieldInterval = 100 * time.Millisecond
	// yieldBackoff is the delay after a failed transfer, because each attempt pauses the shard.
	yieldBackoff = 3 * time.Second
)

// yieldLeaderships transfers each leadership that another node can serve better, until ctx is done. Raft elects leaders
// by their logs alone, and this node must remain electable, because it may be the only one with all committed entries.
// The node acts by itself so that the transfer does not depend on the metadata group.
func (h *Host) yieldLeaderships(ctx context.Context) {
	var since time.Time // zero while the node has no handicap
	for delay := writableCheckInterval; pause.For(ctx, pause.Aligned(delay)) == nil; {
		view := h.cfg.Metadata.View()
		handicap := view.LeaderHandicap(h.cfg.NodeID, h.cfg.Fitness(h.cfg.NodeID).Faults)
		// The controller of an earlier release ignores handicaps, and would return the leadership again and again.
		if handicap == 0 || view.FeatureLevel() < fsm.FeatureLevelSafeguards {
			since, delay = time.Time{}, writableCheckInterval
			continue
		}
		since, delay = cmp.Or(since, time.Now()), yieldInterval
		if time.Since(since) >= yieldDelay && !h.yieldAll(ctx, handicap) {
			delay = yieldBackoff
		}
	}
}

// yieldAll transfers the leaderships for which there is a better node, and returns false if a transfer failed.
func (h *Host) yieldAll(ctx context.Context, handicap int) bool {
	transferCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var failed atomic.Bool
	var wg sync.WaitGroup
	for _, sh := range h.All() {
		to, ok := h.betterLeader(sh.Number(), sh.InSync(), handicap)
		if !ok {
			continue
		}
		wg.Go(func() {
			log := h.log.With("shard", sh.Number(), "to", to, "missing_listeners", h.cfg.Metadata.View().MissingListeners(h.cfg.NodeID),
				"rejects_writes", h.CheckWritable() != nil)
			if err := sh.TransferLeadership(transferCtx, to); err == nil {
				log.Info("transferred a shard leadership that this node cannot serve")
			} else if ctx.Err() == nil {
				failed.Store(true)
				log.Warn("failed to transfer a shard leadership that this node cannot serve; retrying", "error", err)
			}
		})
	}
	wg.Wait()
	return !failed.Load()
}

// betterLeader returns an in-sync replica whose node has a lower handicap than the given one. It returns none that the
// controller would take the leadership from again.
func (h *Host) betterLeader(number uint32, inSync []string, handicap int) (replicaID string, ok bool) {
	view := h.cfg.Metadata.View()
	s, ok := view.Shard(number)
	if !ok || view.Scaling().ShrinkTo == h.cfg.NodeID {
		return "", false
	}
	better := slices.DeleteFunc(slices.Clone(inSync), func(id string) bool {
		_, desired := s.Replica(id)
		node := fsm.NodeOf(id)
		return !desired || node == h.cfg.NodeID || !h.cfg.Alive(node) || view.LeaderHandicap(node, h.cfg.Fitness(node).Faults) >= handicap
	})
	if len(better) == 0 {
		return "", false
	}
	first := int(number) % len(better) // spreads the shards over equally good nodes
	return slices.MinFunc(slices.Concat(better[first:], better[:first]), func(a, b string) int {
		return cmp.Compare(h.successorRank(a), h.successorRank(b))
	}), true
}

// successorRank implements replica.Config.SuccessorRank. Among nodes with the same handicap, it prefers active ones.
func (h *Host) successorRank(replicaID string) int {
	view := h.cfg.Metadata.View()
	n, ok := view.Node(fsm.NodeOf(replicaID))
	if !ok || !h.cfg.Alive(n.ID) {
		return math.MaxInt
	}
	rank := 2 * view.LeaderHandicap(n.ID, h.cfg.Fitness(n.ID).Faults)
	if n.State != fsm.NodeActive {
		rank++
	}
	return rank
}
