package replica

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/internal/fitness"
)

// minEntryKiB is the least that an entry adds to a node's load, because each commit has a fixed cost.
const minEntryKiB = 4

// vitals holds what a replica contributes to the fitness of its node.
type vitals struct {
	applying   atomic.Uint64 // index of the entry that is being applied, or 0
	stillTicks atomic.Int64  // number of consecutive checks that found work but no progress

	mu     sync.Mutex
	sample fitness.Sample // guarded by mu; the measurements since the last call of Sample
	led    uint64         // guarded by mu; the term in which Raft leads, or 0
}

func (v *vitals) wrote(took time.Duration) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.sample.Figures.Observe(fitness.DiskWrite, took)
}

func (v *vitals) applied(l *raft.Log) {
	v.applying.Store(0)
	kiB := uint32(max(len(l.Data)>>10, minEntryKiB))
	v.mu.Lock()
	defer v.mu.Unlock()
	v.sample.Figures[fitness.DiskKiB] += kiB
	if l.Term == v.led { // The time in any other entry is from another clock.
		v.sample.Figures[fitness.LedKiB] += kiB
		v.sample.Figures.Observe(fitness.Commit, time.Since(l.AppendedAt))
	}
}

// stateChanged is called by Raft for each change of its role.
func (r *Replica) stateChanged(state raft.RaftState, term uint64) {
	v := &r.vitals
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.led != 0 && state != raft.Shutdown {
		v.sample.LostLeadership = v.sample.LostLeadership || !r.transferredIn(v.led)
		r.leadershipLost()
	}
	if v.led = 0; state == raft.Leader {
		v.led = term
	}
}

// Sample adds this replica's measurements since the last call to those of its node. It never waits for Raft or the disk.
func (r *Replica) Sample(node *fitness.Sample) {
	r.vitals.mu.Lock()
	own := r.vitals.sample
	r.vitals.sample = fitness.Sample{}
	r.vitals.mu.Unlock()
	if d := r.store.CurrentWriteDuration(); d > 0 {
		own.Figures.Observe(fitness.DiskWrite, d)
		own.DiskStalled = d >= fitness.StalledAfter
	}
	if d := r.standstill(); d > 0 {
		own.Figures.Observe(fitness.Commit, d)
	}
	node.Add(own)
}

// Stalled reports whether this replica leads, and has made no progress for too long although it has work.
func (r *Replica) Stalled() bool {
	if !r.IsLeader() || r.stalledFor() < fitness.StalledAfter {
		return false
	}
	return r.store.CurrentWriteDuration() >= fitness.StalledAfter || r.standstill() >= r.fitnessOf(raft.ServerID(r.cfg.ID)).StallLimit()
}

func (r *Replica) stalledFor() time.Duration {
	return max(r.standstill(), r.store.CurrentWriteDuration())
}

// standstill counts checks and not time, because a pause of the process says nothing about the Raft group.
func (r *Replica) standstill() time.Duration {
	return time.Duration(r.vitals.stillTicks.Load()) * watchTick
}

// position is how far a replica had come at one check.
type position struct{ term, last, committed, applying uint64 }

// checkProgress compares the replica with its position at the previous check, and returns the current one. An entry can get
// stuck in three places: before Raft's main loop, in replication, and in the state machine.
func (r *Replica) checkProgress(ctx context.Context, before position) position {
	now := position{term: r.raft.CurrentTerm(), last: r.raft.LastIndex(), committed: r.raft.CommitIndex(), applying: r.vitals.applying.Load()}
	still := now.applying != 0 && now.applying == before.applying
	if !still && r.raft.State() == raft.Leader && now.term == before.term && now.committed == before.committed {
		ctx, cancel := context.WithTimeout(ctx, watchTick/2)
		defer cancel()
		still = before.last > now.committed || !r.transport.PingRaft(ctx)
	}
	if still {
		r.vitals.stillTicks.Add(1)
	} else {
		r.vitals.stillTicks.Store(0)
	}
	return now
}
