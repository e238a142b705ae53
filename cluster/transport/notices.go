package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// shardNoticeDelay is how long a shard's leader waits for another entry to carry its commit index, before it sends a
// notice. Without the delay, a producer with one record in flight would pay for twice as many RPCs. The metadata group
// has no delay, because requests wait until a follower has applied their change.
const shardNoticeDelay = 5 * time.Millisecond

// minIdleGap is the shortest pause after which a request counts as an idle leader's repetition. During a leader transfer,
// Raft repeats its request without a pause until the follower has caught up, and only a full pipeline makes it wait.
const minIdleGap = 5 * time.Millisecond

// AnnounceCommit tells the followers that an entry is committed. Raft would tell them only with the next entry or after
// its commit timeout. This replica must have applied the entry. The call does not block, and has no effect unless this
// replica leads in the entry's term.
func (r *RaftTransport) AnnounceCommit(index, term uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.announcedIndex, r.announcedTerm = index, term
	for _, p := range r.pipelines {
		p.scheduleNoticeLocked()
	}
}

// scheduleNoticeLocked starts the delay of a notice for the announced entry, unless that of an earlier one is running.
func (p *pipeline) scheduleNoticeLocked() {
	if p.noticeIndex == 0 {
		p.noticeIndex = p.owner.announcedIndex
		p.noticeDue.Reset(p.owner.noticeDelay())
	}
}

// raiseCommitIndex raises the commit index of a request to the announced entry, or to the request's last entry if that
// is lower.
//
// An entry of another term says nothing about the entries that this leader has sent. A deposed leader may apply its
// successor's entry while a pipeline is still open, and the follower would commit a different entry at that index.
func (r *RaftTransport) raiseCommitIndex(a *raft.AppendEntriesRequest) {
	if index, term := r.lastAnnounced(); term == a.Term {
		a.LeaderCommitIndex = max(a.LeaderCommitIndex, min(index, a.PrevLogEntry+uint64(len(a.Entries))))
	}
}

func (r *RaftTransport) lastAnnounced() (index, term uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.announcedIndex, r.announcedTerm
}

// sendNotices sends the commit notices of a pipeline until it is closed. It sleeps through their delays, instead of
// waking up for each commit.
func (p *pipeline) sendNotices() {
	r := p.owner
	for {
		select {
		case <-p.noticeDue.C:
		case <-p.closed:
			return
		}
		r.mu.Lock()
		index := p.noticeIndex
		if p.noticeIndex = 0; r.announcedIndex > index {
			p.scheduleNoticeLocked()
		}
		r.mu.Unlock()
		p.sendNotice(index)
	}
}

// noticeDelay returns how long a notice waits. A leader that holds back its entries also waits for its next two chances
// to propose one, because each of them would otherwise be followed by a notice.
func (r *RaftTransport) noticeDelay() time.Duration {
	switch {
	case r.cfg.Group == Metadata:
		return 0
	case r.commitDelay == nil:
		return shardNoticeDelay
	default:
		return shardNoticeDelay + 2*r.commitDelay()
	}
}

// sendNotice sends a request without entries, unless the follower has been told that the entry at index is committed.
func (p *pipeline) sendNotice(index uint64) {
	p.sendMu.Lock()
	defer p.sendMu.Unlock()
	notice := p.conn.told
	p.owner.raiseCommitIndex(&notice)
	if min(index, notice.LeaderCommitIndex) <= p.conn.told.LeaderCommitIndex {
		return
	}
	c := p.newCall(&notice, new(raft.AppendEntriesResponse))
	c.isNotice = true
	if p.send(c) != nil {
		_ = p.conn.Close() // Raft's next request fails, and Raft replaces the pipeline.
	}
}

// isRedundant reports whether a request only repeats what the follower was told within RepeatInterval. The caller must
// hold sendMu, and call it once for each of Raft's requests.
func (p *pipeline) isRedundant(a *raft.AppendEntriesRequest) bool {
	told, gap := &p.conn.told, time.Since(p.lastAskedAt)
	p.lastAskedAt = time.Now()
	return gap >= minIdleGap && len(a.Entries) == 0 && a.Term == told.Term && a.PrevLogEntry == told.PrevLogEntry &&
		a.LeaderCommitIndex <= told.LeaderCommitIndex &&
		time.Since(p.lastSentAt) < p.owner.cfg.RepeatInterval && !p.mustRepeat.Swap(false)
}

// repeatCommitIndex makes a follower's pipeline send its next request even if it is redundant. After a failed or late
// heartbeat, the follower may have restarted, become a candidate or moved on to a newer term. Raft handles these cases
// only through the pipeline.
func (r *RaftTransport) repeatCommitIndex(id raft.ServerID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.pipelines {
		if p.follower == id {
			p.mustRepeat.Store(true)
		}
	}
}
