package shard

import (
	"context"
	"time"
)

// The weight of an entry is its number of requests, plus one for every recordsPerWeight records. A shard must earn its
// delay with the weight of its recent entries. If its producers all wait for their responses, a longer delay collects
// nothing more, and the node's CPU usage does not reveal that while other work keeps it high.
const (
	recordsPerWeight = 64
	// minBulkWeight is the average weight from which a shard's entries are bulk writes.
	minBulkWeight = 5
	// delayPerWeight limits the delay of a shard.
	delayPerWeight = time.Millisecond
	// maxUnsharedEntries is the number of consecutive entries with one request after which the delay ends. They come from a
	// producer with one batch in flight, which gains nothing however large the batch is.
	maxUnsharedEntries = 32
)

// isAppend reports whether a request only stores batches. Other requests end the delay, because a transaction, a
// queue or a move waits for several of them in turn.
func (r *request) isAppend() bool { return r.step == nil && r.entry == nil }

// weighLocked adds an entry to the moving average in p.weight. Its weight is limited, so that one large entry among small
// ones causes no delay.
func (p *proposer) weighLocked(requests int, batches []AppendBatch) {
	if p.entriesLeft--; requests > 1 {
		p.entriesLeft = maxUnsharedEntries
	}
	weight := float64(requests)
	for i := range batches {
		weight += float64(batches[i].Data.NumRecords()) / recordsPerWeight
	}
	p.weight += (min(weight, 4*max(p.weight, 1)) - p.weight) / 4
}

// awaitCommitDelay lets more requests join those in the queue. It returns early if they fill an entry, or if one of them
// must not wait. Only run calls it, and must call take next.
func (p *proposer) awaitCommitDelay(ctx context.Context) {
	if p.delay == nil || p.weight < minBulkWeight || p.entriesLeft <= 0 {
		return
	}
	if wait := p.delay.untilNextCommit(time.Duration(p.weight) * delayPerWeight); wait > 0 && p.holdBack() {
		select {
		case <-time.After(wait):
		case <-p.wake:
		case <-ctx.Done():
		}
	}
}

// holdBack reports whether the queued requests may wait for others. If so, it sets p.room.
func (p *proposer) holdBack() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queue) == 0 {
		return false
	}
	room := MaxEntryBytes
	for _, r := range p.queue {
		if room -= r.bytes; room <= 0 || !r.isAppend() {
			return false
		}
	}
	p.room = room
	select {
	case <-p.wake: // This signal is from a request that is already in the queue.
	default:
	}
	return true
}
