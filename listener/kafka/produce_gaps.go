package kafka

import (
	"sync"
	"time"
)

// A producer that has been told to retry this often and for this long has given up on the batches that the partition
// lacks. One retry would prove that if leaders never changed. The margin is for retries that straddle another change.
const (
	gapRejections = 3
	gapTime       = 5 * time.Second
)

// maxGaps limits the size of a node's sequenceGaps.
const maxGaps = 64 << 10

// sequenceGaps tracks the producers whose first batches a partition lacks. The partition rejects their later batches with
// a retriable error, because the first ones may be in flight to a former leader. A client retries only after its earlier
// batches have an outcome, and starts with the oldest one that it still wants to store. That normally fills the gap.
//
// If the client instead keeps retrying the later batch, the earlier ones have failed permanently, and it does not
// renumber its batches. That batch may then create the producer's state, as in Kafka. Any leader can observe the retries,
// so the loss of an entry only restarts the wait. If this node has itself rejected all earlier batches, one retry suffices.
//
// The zero value is ready for use, and it is safe for concurrent use.
type sequenceGaps struct {
	mu    sync.Mutex
	byKey map[sequenceKey]sequenceGap // guarded by mu
}

type sequenceGap struct {
	// rejectedEnd is the sequence below which this node has rejected every batch permanently.
	rejectedEnd int32
	// waiting is the base sequence of the batch that the client was last told to retry, or 0.
	waiting int32
	// rejections counts those responses since the client last sent an earlier batch, and since is the time of the first.
	rejections int
	since      time.Time
	// abandoned is set once the client has shown that the batches before waiting will not arrive.
	abandoned bool
}

// isAbandoned reports whether a batch is a retry whose predecessors the client has given up on.
func (g *sequenceGaps) isAbandoned(t trackedBatch) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	gap := g.byKey[t.key]
	return gap.abandoned && gap.waiting == t.base
}

// noteWaiting records that a batch lacks its predecessors, and that the client is told to retry it.
func (g *sequenceGaps) noteWaiting(t trackedBatch) {
	g.mu.Lock()
	defer g.mu.Unlock()
	gap := g.byKey[t.key]
	// A later batch continues the wait, because a client with few retries spends less than gapTime on each batch.
	if gap.waiting == 0 || t.base < gap.waiting {
		gap.rejections, gap.since = 0, time.Now()
	}
	gap.waiting = t.base
	gap.rejections++
	gap.abandoned = t.base == gap.rejectedEnd || gap.rejections >= gapRejections && time.Since(gap.since) >= gapTime
	g.setLocked(t.key, gap)
}

// noteOutcome records the error code with which any other batch was answered.
func (g *sequenceGaps) noteOutcome(t trackedBatch, code int16) {
	// The connections of a node share the entries, so a caller that may not write must not affect them.
	if !t.tracked || code == codeTopicAuthorization || code == codeTransactionalIDAuthorization {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	switch gap := g.byKey[t.key]; {
	case code != 0 && !producerRetries(code) && t.base <= gap.rejectedEnd:
		g.setLocked(t.key, sequenceGap{rejectedEnd: t.next})
	case code == 0 || t.base < gap.rejectedEnd: // the gap is closed, or the client is trying to close it
		delete(g.byKey, t.key)
	case gap.waiting != 0 && t.base <= gap.waiting: // an earlier batch has arrived, or the leader may have changed
		g.byKey[t.key] = sequenceGap{rejectedEnd: gap.rejectedEnd}
	}
}

// setLocked stores an entry. At the limit, it evicts a random one, so that the other producers' waits continue.
func (g *sequenceGaps) setLocked(key sequenceKey, gap sequenceGap) {
	if g.byKey == nil {
		g.byKey = make(map[sequenceKey]sequenceGap)
	}
	if _, known := g.byKey[key]; !known && len(g.byKey) >= maxGaps {
		for victim := range g.byKey {
			delete(g.byKey, victim)
			break
		}
	}
	g.byKey[key] = gap
}
