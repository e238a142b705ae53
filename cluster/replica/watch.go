package replica

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/internal/pause"
)

const watchTick = time.Second

// errStaleLastIndex is the reason for reopening a replica; see lastIndexIsStale.
var errStaleLastIndex = errors.New("a snapshot replaced a longer log, and Raft's last index is stale")

// watch repairs faults that Raft does not detect. It runs until Close.
func (r *Replica) watch() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	r.watchers.Go(func() {
		<-r.closing
		cancel()
	})
	staleChecks := 0
	var at position
	retry := false
	for pause.For(ctx, pause.Aligned(watchTick)) == nil {
		r.forgetFormerMembers()
		at = r.checkProgress(ctx, at)
		stalled := r.Stalled()
		if stalled {
			r.stepDownStalled(ctx, retry)
		}
		retry = stalled
		if !r.lastIndexIsStale() {
			staleChecks = 0
			continue
		}
		if staleChecks++; staleChecks == 2 { // Require two checks, because the condition holds briefly during any snapshot install.
			r.log.Warn("reopening the replica", "reason", errStaleLastIndex)
			r.reopen(errStaleLastIndex)
		}
	}
}

// stepDownStalled replaces a leader that makes no progress. Its heartbeats need neither the disk, nor Raft's main loop, nor
// large packets, so no follower would start an election by itself. If the attempt fails, watch retries it.
func (r *Replica) stepDownStalled(ctx context.Context, retry bool) {
	cause := "commits are stalled"
	if r.store.CurrentWriteDuration() >= watchTick {
		cause = "write to the Raft log is stalled"
	}
	if err := r.StepDown(ctx); err == nil {
		r.log.Warn("stepped down as the leader", "reason", cause)
	} else if ctx.Err() == nil && !retry {
		r.log.Warn("failed to step down as the leader; retrying", "reason", cause, "error", err)
	}
}

// lastIndexIsStale reports whether Raft's last index is beyond the actual end of the log. Installing a snapshot deletes
// the whole log, but if that log extended past the snapshot, Raft keeps the old last index. Raft then looks for entries
// that are gone and receives the same snapshot forever (https://github.com/hashicorp/raft/issues/697). Reopening the
// replica makes Raft reread the index.
func (r *Replica) lastIndexIsStale() bool {
	last, err := r.store.LastIndex()
	if err != nil || last > 0 || r.raft.State() == raft.Leader {
		return false
	}
	metas, err := r.snapshots.List()
	return err == nil && len(metas) > 0 && r.raft.LastIndex() > metas[0].Index
}

func (r *Replica) reopen(cause error) {
	if r.cfg.Reopen != nil {
		r.cfg.Reopen(cause)
		return
	}
	r.cfg.Fatal(cause)
}
