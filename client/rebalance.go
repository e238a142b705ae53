package client

import (
	"context"
	"errors"
	"slices"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// rebalancePendingLocked reports whether Poll has a rebalance to carry out.
func (r *Consumer) rebalancePendingLocked() bool {
	m := r.member
	if len(m.lost) > 0 || len(m.assigned) != len(r.partitions) {
		return true
	}
	for tp, id := range m.assigned {
		if p := r.partitions[tp]; p == nil || p.isRecreated(id) {
			return true
		}
	}
	return false
}

// rebalance applies the group's assignment. It reports lost partitions, releases revoked partitions once their offsets
// are committed, and starts reading newly assigned partitions.
func (r *Consumer) rebalance(ctx context.Context) error {
	r.mu.Lock()
	closed := r.closed
	if r.member == nil || closed {
		r.mu.Unlock()
		if closed {
			return ErrClosed
		}
		return nil
	}
	m := r.member
	r.checkExpiredLocked()
	lost, pollExpired := m.lost, m.pollExpired
	due := m.rebalanceDue
	m.lost, m.expiryReported, m.rebalanceDue = nil, pollExpired, false
	r.mu.Unlock()
	r.runCallback(ctx, r.cfg.OnLost, lost)
	if pollExpired {
		return ErrMaxPollInterval
	}
	if due {
		r.releaseRevoked(ctx)
		r.addAssigned(ctx)
	}
	return nil
}

// handover is the offset commit that precedes the release of revoked partitions. It runs in the background, so that it
// completes even if each Poll is short.
type handover struct {
	parts map[*partition]bool
	done  bool // the commit has succeeded or was rejected; guarded by Consumer.mu
}

func (h *handover) covers(parts []*partition) bool {
	return h != nil && !slices.ContainsFunc(parts, func(p *partition) bool { return !h.parts[p] })
}

// releaseRevoked releases the partitions that are no longer assigned, once their offsets are committed. While the
// commit is in flight, Poll returns no records from these partitions, and releaseRevoked returns without waiting.
func (r *Consumer) releaseRevoked(ctx context.Context) {
	revoked, ready := r.revoke() //nolint:contextcheck // the commit outlives the Poll
	if len(revoked) == 0 || !ready {
		return
	}
	r.runCallback(ctx, r.cfg.OnRevoked, topicPartitionsOf(revoked))
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range revoked {
		if r.partitions[p.TopicPartition] == p { // skip partitions that were lost during the callback
			r.removeLocked(p)
		}
	}
	r.member.handover = nil
	r.member.notify()
}

// revoke returns the partitions that are no longer assigned, and reports whether they can be released now. With
// automatic commits, it starts the commit that must complete first.
func (r *Consumer) revoke() (revoked []*partition, ready bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.member
	for tp, p := range r.partitions {
		id, assigned := m.assigned[tp]
		wasRevoked := p.revoked
		p.revoked = !assigned || p.isRecreated(id)
		switch {
		case p.revoked:
			revoked = append(revoked, p)
			p.closeCursor()
		case wasRevoked: // the partition was assigned to this member again
			r.ready.add(p)
			r.fetchLocked(p)
		}
	}
	if len(revoked) == 0 {
		m.handover = nil
		return nil, true
	}
	if r.cfg.ManualCommit {
		return revoked, true
	}
	if !m.handover.covers(revoked) {
		h := &handover{parts: make(map[*partition]bool, len(revoked))}
		for _, p := range revoked {
			h.parts[p] = true
		}
		m.handover = h
		r.wg.Go(func() { r.commitHandover(h) })
	}
	return revoked, m.handover.done
}

// commitHandover retries committing the processed offsets until the commit succeeds, the group rejects it, or the
// consumer is closed.
func (r *Consumer) commitHandover(h *handover) {
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		h.done, r.member.rebalanceDue = true, true
		r.notify()
	}()
	for tries := 0; r.ctx.Err() == nil; tries++ {
		ctx, cancel := context.WithTimeout(r.ctx, r.c.cfg.RequestTimeout)
		err := r.commitProcessed(ctx)
		cancel()
		if err == nil {
			return
		}
		r.c.cfg.Logger.Warn("failed to commit offsets before releasing revoked partitions", "group", r.cfg.Group, "err", err)
		if !retryable(err, idempotent) && !errors.Is(err, context.DeadlineExceeded) {
			return
		}
		_ = pause.For(r.ctx, backoffAfter(tries)) // the loop condition checks ctx
	}
}

// runCallback runs a rebalance callback. Canceling ctx does not cancel the callback's context, so that the application
// can finish its work.
func (r *Consumer) runCallback(ctx context.Context, fn func(context.Context, []TopicPartition), tps []TopicPartition) {
	if fn == nil || len(tps) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.c.cfg.RequestTimeout)
	defer cancel()
	fn(ctx, tps)
}

// addAssigned adds the newly assigned partitions, calls OnAssigned, and starts fetching them.
func (r *Consumer) addAssigned(ctx context.Context) {
	r.mu.Lock()
	if len(r.member.lost) > 0 { // The session expired during a callback, and OnLost must come first.
		r.mu.Unlock()
		return
	}
	var added []*partition
	for tp, id := range r.member.assigned {
		if r.partitions[tp] == nil {
			p := r.addLocked(tp)
			p.id = id
			added = append(added, p)
		}
	}
	r.mu.Unlock()
	if len(added) == 0 {
		return
	}
	r.runCallback(ctx, r.cfg.OnAssigned, topicPartitionsOf(added))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.startAddedLocked()
}

func topicPartitionsOf(list []*partition) []TopicPartition {
	out := make([]TopicPartition, len(list))
	for i, p := range list {
		out[i] = p.TopicPartition
	}
	return sortPartitions(out)
}
