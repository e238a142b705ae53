package kafka

import (
	"sync"
	"time"
)

// gapTimeout is how long a producer is told to retry a batch whose predecessors do not arrive. It exceeds the default
// request timeouts of clients, and is below their delivery timeouts.
const gapTimeout = 90 * time.Second

// sequenceGaps tracks the producers of one connection whose first batches a partition lacks. The partition rejects their
// later batches with a retriable error, and the client normally fills the gap with its next retry. In two cases it never
// does, and must not retry forever:
//
//   - The first batches were rejected permanently, and the client does not renumber the later ones. Once it has retried
//     the next batch without sending an earlier one, that batch may create the producer's state, as in Kafka.
//   - The state was lost without a trace, for example because a new cluster has replaced the producer's own. After
//     gapTimeout, the client gets UNKNOWN_PRODUCER_ID, which makes it start a new sequence or report an error.
//
// The zero value is ready for use, and it is safe for concurrent use.
type sequenceGaps struct {
	mu    sync.Mutex
	byKey map[sequenceKey]sequenceGap // guarded by mu
}

type sequenceGap struct {
	// rejectedEnd is the sequence below which every batch was rejected permanently.
	rejectedEnd int32
	// waiting is the base sequence of the batch that the client is retrying, or 0. since is when it was first rejected.
	waiting int32
	since   time.Time
}

// isAbandoned reports whether the client knows that all predecessors of a batch have failed, and has given up on them.
func (g *sequenceGaps) isAbandoned(t trackedBatch) bool {
	if t.base == 0 {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	gap := g.byKey[t.key]
	return gap.rejectedEnd == t.base && gap.waiting == t.base
}

// noteWaiting records that a batch lacks its predecessors, and reports whether the client should still retry it.
func (g *sequenceGaps) noteWaiting(t trackedBatch) (retry bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	gap := g.byKey[t.key]
	if gap.waiting != t.base {
		gap.waiting, gap.since = t.base, time.Now()
		g.setLocked(t.key, gap)
	}
	return time.Since(gap.since) < gapTimeout
}

// noteOutcome records the error code with which any other batch was answered.
func (g *sequenceGaps) noteOutcome(t trackedBatch, code int16) {
	if !t.tracked {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	switch gap := g.byKey[t.key]; {
	case code != 0 && !producerRetries(code) && t.base <= gap.rejectedEnd:
		g.setLocked(t.key, sequenceGap{rejectedEnd: t.next})
	case code == 0 || t.base < gap.rejectedEnd: // the gap is closed, or the client is trying to close it
		delete(g.byKey, t.key)
	}
}

func (g *sequenceGaps) setLocked(key sequenceKey, gap sequenceGap) {
	if g.byKey == nil || len(g.byKey) >= maxUnresolved {
		g.byKey = make(map[sequenceKey]sequenceGap)
	}
	g.byKey[key] = gap
}
