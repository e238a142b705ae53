package transport

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// An entry is sent at once, with the deferred ones, if there are maxDeferredEntries of those or if none has been sent
	// at once for rankInterval.
	maxDeferredEntries = 15
	rankInterval       = 50 * time.Millisecond
	// deferralTimeout is the longest time for which a deferral can delay a commit.
	deferralTimeout = 20 * time.Millisecond
	// deferralPause is how long a pipeline defers nothing after it may have delayed a commit.
	deferralPause = 500 * time.Millisecond
)

// deferral collects entries for a follower that the quorum does not need, so that they share a request and an fsync. To
// Raft, this looks like a slow link. See "Spare followers" in cluster/replica/DESIGN.md.
type deferral struct {
	// acknowledged is the index of the last deferrable entry that the follower has acknowledged. It is guarded by
	// RaftTransport.mu.
	acknowledged uint64
	// spare is set if a quorum had acknowledged that entry before.
	spare atomic.Bool

	// The remaining fields are guarded by pipeline.sendMu. request has the deferred entries, if there are any.
	request raft.AppendEntriesRequest
	// sentAt is when a deferrable entry was last sent without a delay.
	sentAt time.Time
	// timer was last started for the entry at the index watched.
	timer       *time.Timer
	watched     uint64
	pausedUntil time.Time
}

func (r *RaftTransport) isUrgent(l *raft.Log) bool {
	return l.Type != raft.LogCommand || r.cfg.MayDefer == nil || !r.cfg.MayDefer(l.Data)
}

// rank records that the follower has acknowledged some entries, and decides whether it is spare.
func (p *pipeline) rank(entries []*raft.Log) {
	if len(entries) == 0 || p.owner.isUrgent(entries[len(entries)-1]) {
		return
	}
	p.owner.mu.Lock()
	defer p.owner.mu.Unlock()
	index := entries[len(entries)-1].Index
	var faster []raft.ServerID
	for _, other := range p.owner.pipelines {
		if other != p && other.deferral.acknowledged >= index {
			faster = append(faster, other.follower)
		}
	}
	p.deferral.acknowledged = index
	p.deferral.spare.Store(p.owner.cfg.IsQuorum(faster))
}

// deferOrExtend either defers a request and returns true, or prepends the deferred entries to it. The caller must hold
// sendMu.
func (p *pipeline) deferOrExtend(a *raft.AppendEntriesRequest) (deferred bool) {
	d, added := &p.deferral, a.Entries
	before := d.request
	d.request.Entries = nil
	if len(before.Entries) > 0 {
		// A deposed leader may have replaced the deferred entries in its log. Joining the requests would hide that from
		// the follower's consistency check.
		if end := summarize(&before); end.PrevLogEntry != a.PrevLogEntry || end.PrevLogTerm != a.PrevLogTerm {
			return false
		}
		a.PrevLogEntry, a.PrevLogTerm, a.Entries = before.PrevLogEntry, before.PrevLogTerm, slices.Concat(before.Entries, added)
	}
	if len(added) == 0 || slices.ContainsFunc(added, p.owner.isUrgent) {
		return false
	}
	if now := time.Now(); !d.spare.Load() || len(a.Entries) > maxDeferredEntries || now.Sub(d.sentAt) >= rankInterval || now.Before(d.pausedUntil) {
		d.sentAt = now
		return false
	}
	d.request = *a
	if d.timer == nil {
		d.timer = time.AfterFunc(deferralTimeout, p.sendDeferred)
	}
	if len(before.Entries) == 0 || p.owner.committedIndex() >= added[0].Index-1 { // No earlier entry depends on the timer.
		d.watched = added[0].Index
		d.timer.Reset(deferralTimeout)
	}
	return true
}

// sendDeferred ends a deferral because the group is idle, or because the other followers have not completed the quorum.
func (p *pipeline) sendDeferred() {
	p.sendMu.Lock()
	defer p.sendMu.Unlock()
	d := &p.deferral
	a := d.request
	if d.request.Entries = nil; len(a.Entries) == 0 {
		return
	}
	if p.owner.committedIndex() < d.watched {
		d.pausedUntil = time.Now().Add(deferralPause)
	}
	if _, err := p.sendInParts(a, new(raft.AppendEntriesResponse)); err != nil {
		_ = p.conn.Close() // Raft's next request fails, and Raft replaces the pipeline.
	}
}
