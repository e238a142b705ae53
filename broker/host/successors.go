package host

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// yieldDelay is how long another node must be better before this one gives up its leaderships. It lets gossip show
	// whether the other nodes are full too, and lets the nodes of a new cluster register their listeners.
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
	var since time.Time // zero while no node is better
	for delay := writableCheckInterval; pause.For(ctx, pause.Aligned(delay)) == nil; {
		if !h.outranked() {
			since, delay = time.Time{}, writableCheckInterval
			continue
		}
		retry := delay == yieldBackoff
		since, delay = cmp.Or(since, time.Now()), yieldInterval
		if time.Since(since) >= yieldDelay && !h.yieldAll(ctx, retry) {
			delay = yieldBackoff
		}
	}
}

// handicapFunc is fsm.View.LeaderHandicap or fsm.View.MetadataLeaderHandicap.
type handicapFunc func(nodeID string, faults fitness.Causes) int

// outranked reports whether any node would be a better leader than this one.
func (h *Host) outranked() bool {
	view := h.cfg.Metadata.View()
	// The controller of an earlier release ignores handicaps, and would return the leadership again and again.
	if view.FeatureLevel() < fsm.FeatureLevelSafeguards || view.LeaderHandicap(h.cfg.NodeID, h.ownFaults()) == 0 {
		return false
	}
	return slices.ContainsFunc(view.Nodes(), func(n *fsm.Node) bool {
		return h.isBetter(n.ID, view.LeaderHandicap) || h.isBetter(n.ID, view.MetadataLeaderHandicap)
	})
}

// ownFaults returns the faults for which this node yields. While a node of an earlier release could be the controller,
// these are only the faults that it knows.
func (h *Host) ownFaults() fitness.Causes {
	faults, view := h.cfg.Fitness(h.cfg.NodeID).Faults, h.cfg.Metadata.View()
	if faults != 0 && view.FeatureLevel() < fsm.FeatureLevelCordons &&
		slices.ContainsFunc(view.Nodes(), func(n *fsm.Node) bool { return h.cfg.Alive(n.ID) && !h.cfg.Fitness(n.ID).Known }) {
		faults &= fitness.Of(fitness.WritesRejected)
	}
	return faults
}

func (h *Host) isBetter(nodeID string, handicap handicapFunc) bool {
	own, other := h.ownFaults(), h.cfg.Fitness(nodeID)
	if other.Relapses > 0 && own.Severity() <= fitness.Slows {
		other.Faults |= other.RecoversFrom // A leader that works does not cut another node's recovery short.
	}
	// A node that is stuck may be about to report the same fault. Its access to the store, however, has been probed.
	mayShare := other.Stuck && !own.Has(fitness.StoreUnavailable)
	return nodeID != h.cfg.NodeID && h.cfg.Alive(nodeID) && !mayShare && handicap(nodeID, other.Faults) < handicap(h.cfg.NodeID, own)
}

// yieldAll transfers the leaderships for which there is a better node, and returns false if a transfer failed.
func (h *Host) yieldAll(ctx context.Context, retry bool) bool {
	view, faults := h.cfg.Metadata.View(), h.ownFaults()
	var failed atomic.Bool
	var wg sync.WaitGroup
	start := func(r *replica.Replica, group transport.Group) {
		to, ok := h.betterLeader(group, r.InSync())
		if !ok {
			return
		}
		wg.Go(func() {
			log := h.log.With("group", group.String(), "to", to, "missing_listeners", view.MissingListeners(h.cfg.NodeID), "causes", faults.String())
			if err := h.yield(ctx, r, to, retry); err == nil {
				log.Info("gave up a leadership that another node can serve better")
			} else if ctx.Err() == nil {
				failed.Store(true)
				log.Warn("failed to transfer a leadership that another node can serve better; retrying", "error", err)
			}
		})
	}
	start(h.cfg.MetadataReplica, transport.Metadata)
	for _, sh := range h.All() {
		start(sh.Replica(), transport.Shard(sh.Number()))
	}
	wg.Wait()
	return !failed.Load()
}

// leadership is the part of replica.Replica that yield needs.
type leadership interface {
	IsLeader() bool
	TransferTo(ctx context.Context, replicaID string) error
	StepDown(ctx context.Context) error
}

// yield transfers a leadership. If that fails because of this node's faults, the leader steps down.
func (h *Host) yield(ctx context.Context, r leadership, to string, retry bool) error {
	transferCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err := r.TransferTo(transferCtx, to)
	// A transfer needs the successor to catch up quickly, which these faults can prevent. A slow node tries it twice. The
	// faults must be current, because a node often finds the cause of its slow commits while the transfer fails.
	faults := h.ownFaults()
	force := faults.DisruptsReplication() || retry && faults&fitness.Of(fitness.DiskSlow, fitness.CommitsSlow) != 0
	if err != nil && force && r.IsLeader() {
		err = r.StepDown(ctx)
	}
	if !r.IsLeader() {
		return nil
	}
	return err
}

// betterLeader returns an in-sync replica whose node has a lower handicap than this one. It returns none that the
// controller would take the leadership from again.
func (h *Host) betterLeader(group transport.Group, inSync []string) (replicaID string, ok bool) {
	view := h.cfg.Metadata.View()
	number, isShard := group.Shard()
	s, exists := view.Shard(number)
	if isShard && !exists || view.Scaling().ShrinkTo == h.cfg.NodeID {
		return "", false
	}
	better := slices.DeleteFunc(slices.Clone(inSync), func(id string) bool {
		if !isShard {
			n, registered := view.Node(fsm.NodeOf(id))
			return !registered || n.State != fsm.NodeActive || !h.isBetter(n.ID, view.MetadataLeaderHandicap)
		}
		_, desired := s.Replica(id)
		return !desired || !h.isBetter(fsm.NodeOf(id), view.LeaderHandicap)
	})
	if len(better) == 0 {
		return "", false
	}
	first := number % uint32(len(better)) // spreads the shards over equally good nodes
	return slices.MinFunc(slices.Concat(better[first:], better[:first]), func(a, b string) int {
		return cmp.Compare(h.successorRank(a), h.successorRank(b))
	}), true
}

// successorRank implements replica.Config.SuccessorRank. Among nodes with the same handicap, it prefers active ones, and
// then those that are not recovering.
func (h *Host) successorRank(replicaID string) int {
	view := h.cfg.Metadata.View()
	n, ok := view.Node(fsm.NodeOf(replicaID))
	if !ok || !h.cfg.Alive(n.ID) {
		return math.MaxInt
	}
	state := h.cfg.Fitness(n.ID)
	rank := 4 * view.LeaderHandicap(n.ID, state.Faults)
	if n.State != fsm.NodeActive {
		rank += 2
	}
	if state.Phase != fitness.Trusted {
		rank++
	}
	return rank
}
